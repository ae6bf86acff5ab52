//! Builds the output of `hustings why`: the state, one incident, and the faults around it. A *gap*
//! is a time in which no leader-only work ran. *The evidence* is the records that were read.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::explanation::{Explanation, Wanted};
use super::finding::{Diagnosis, Finding};
use super::remedies::{application_advice, pause_advice};
use crate::trace::Name;
use crate::trace::explain::diagnosis::cause::Cause;
use crate::trace::explain::diagnosis::context::IncidentContext;
use crate::trace::explain::diagnosis::diagnose::Findings;
use crate::trace::explain::diagnosis::dropped::DroppedWork;
use crate::trace::explain::diagnosis::fault::{Check, Fault, Remedy};
use crate::trace::explain::diagnosis::health::{Health, Status};
use crate::trace::explain::diagnosis::member_faults::REPEATED;
use crate::trace::explain::diagnosis::pauses;
use crate::trace::explain::diagnosis::ranking::{self, NEAR};
use crate::trace::explain::diagnosis::sign::Sign;
use crate::trace::explain::diagnosis::subject::Subject;
use crate::trace::explain::timeline::codes::Problem;
use crate::trace::explain::timeline::history::History;
use crate::trace::explain::timeline::intervals::Outage;
use crate::trace::explain::timeline::members::Maintenance;
use crate::trace::explain::timeline::moment::{Moment, iso, spoken};
use crate::trace::explain::timeline::work::{Gap, Work};

const NEAR_MAX: usize = 8;

/// A group's health and a diagnosis of one incident. `Display` prints it as `hustings why` does.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Review {
    /// The cluster.
    pub cluster: Name,
    /// The group.
    pub group: Name,
    /// The state at the end of the evidence.
    pub state: Health,
    /// The incident; `None` if the evidence has none.
    pub explanation: Option<Explanation>,
    /// The time without a leader; `None` if the leader stayed.
    pub outage: Option<Outage>,
    /// Other faults during the incident, within a minute of it, or ongoing at the last record.
    pub also: Vec<Finding>,
    /// The faults behind `also`.
    others: Vec<Fault>,
    /// The cause, followed by the trigger if there is one.
    causes: Vec<Fault>,
    dropped: Vec<DroppedWork>,
    /// The longest stall that cost a lease, in this incident or one near it.
    pause: Option<Duration>,
    gap: Option<Gap>,
    maintenance: Vec<(Moment, String)>,
    is_newest: bool,
    /// The advice to add evidence, if the records cannot show that all was well.
    missing_evidence: Option<String>,
}

/// Diagnoses the incident that `wanted` selects, such as an election or a member's fault. To get
/// the group's health and nearby faults as well, call [`review`].
///
/// # Errors
/// The history has no incident, or lacks the requested term or trace.
pub fn explain(history: &History, wanted: Wanted) -> Result<Explanation, String> {
    review(history, wanted)?.explanation.ok_or_else(|| {
        let History { cluster, group, .. } = history;
        format!("{cluster}/{group}: no election or member fault begins in the evidence")
    })
}

/// Diagnoses the incident that `wanted` selects, and adds the group's health and nearby faults.
///
/// # Errors
/// The term or the trace that is asked for is not in the evidence.
pub fn review(history: &History, wanted: Wanted) -> Result<Review, String> {
    let (cluster, group, state) =
        (history.cluster.clone(), history.group.clone(), history.health());
    let absent = |what: String| format!("{cluster}/{group}: {what} in the evidence");
    let moment = match wanted {
        Wanted::Newest => None,
        Wanted::At(moment) => Some(moment),
        Wanted::Trace(id) => {
            Some(history.trace(id).ok_or_else(|| absent(format!("no trace {id:032x}")))?)
        }
        Wanted::Term(term) => {
            let era = history.eras().binary_search_by_key(&term, |era| era.term);
            Some(history.eras()[era.map_err(|_| absent(format!("no leader of T{term}")))?].since)
        }
    };
    let subject = moment.map_or_else(|| Subject::newest(history), |at| Subject::at(history, at));
    let mut review = Review {
        cluster,
        group,
        state,
        explanation: None,
        outage: None,
        also: Vec::new(),
        others: Vec::new(),
        causes: Vec::new(),
        dropped: Vec::new(),
        pause: None,
        gap: subject.gap.cloned(),
        maintenance: Vec::new(),
        is_newest: wanted == Wanted::Newest,
        missing_evidence: None,
    };
    let distance = subject.distance;
    review.explain(history, subject);
    review.missing_evidence = review.find_missing_evidence(history);
    let Some(explanation) = &mut review.explanation else { return Ok(review) };
    if let Some(moment) = moment.filter(|_| distance > NEAR && matches!(wanted, Wanted::At(_))) {
        let away = spoken(distance);
        let note =
            format!("there is no incident at {moment} UTC; this is the nearest, {away} away");
        explanation.notes.insert(0, note);
    }
    Ok(review)
}

/// Returns the incidents near a time, and those whose members are still absent.
fn neighbours(history: &History, from: Moment, until: Moment, with_open: bool) -> BTreeSet<usize> {
    let all = history.incidents();
    let is_near = |at: &usize| {
        let (began, ended) = (all[*at].from, all[*at].until.unwrap_or(all[*at].from));
        began.since(until).max(from.since(ended)) <= NEAR && !all[*at].is_runoff(history)
    };
    let around = |moment: Moment| {
        let at = all.partition_point(|incident| incident.from < moment);
        at.saturating_sub(NEAR_MAX)..all.len().min(at + NEAR_MAX + 1)
    };
    let absent = history.absent.iter().filter(|_| with_open);
    let open = absent.filter_map(|(_, since)| ranking::nearest(history, *since));
    around(from).chain(around(until)).filter(is_near).chain(open.map(|(at, _)| at)).collect()
}

impl Review {
    fn explain(&mut self, history: &History, Subject { incident, gap, finding, .. }: Subject<'_>) {
        let context = incident.map(|at| IncidentContext::new(history, &history.incidents()[at]));
        let of_work = gap.filter(|_| finding.is_some());
        let (from, until) = match (of_work, &context) {
            (Some(gap), _) => (gap.from, gap.until),
            (None, Some(IncidentContext { incident, .. })) => {
                (incident.from, incident.until.unwrap_or(incident.from))
            }
            (None, None) => return,
        };
        if let Some(context) = &context {
            let Findings { cause, trigger, others } = context.diagnose();
            (self.causes, self.others) = ([cause].into_iter().chain(trigger).collect(), others);
            self.dropped.extend(DroppedWork::of(history, context.incident));
            self.outage = history.outage(context.incident);
        }
        // Failures may have preceded the idleness that is the gap's cause.
        let failures = gap.and_then(|gap| history.failure_finding(gap));
        let failures = failures.filter(|it| Some(it) != finding.as_ref());
        failures.into_iter().chain(finding).for_each(|it| self.put_first(it));
        for other in neighbours(history, from, until, self.is_newest) {
            if Some(other) != incident {
                let other = &history.incidents()[other];
                self.dropped.extend(DroppedWork::of(history, other));
                let Findings { cause, trigger, others } =
                    IncidentContext::new(history, other).diagnose();
                self.others.extend([cause].into_iter().chain(trigger).chain(others));
            }
        }
        let near = history.gaps_during(from.before(NEAR), until.after(NEAR)).iter();
        let others = near.filter(|other| gap.is_none_or(|gap| gap.from != other.from));
        self.others
            .splice(..0, others.filter_map(|other| history.work_finding(other)).take(NEAR_MAX));
        self.pause = pauses::costly(history, from.before(NEAR), until.after(NEAR)).max();
        self.consolidate();
        let end = if self.is_newest { history.span().1 } else { until.after(NEAR) };
        let changes = history.members.maintenance(from.before(NEAR), end).into_iter();
        self.maintenance = changes
            .map(|(at, node, change)| (at, format!("{node} {}", describe_maintenance(change))))
            .collect();
        self.maintenance.drain(..self.maintenance.len().saturating_sub(NEAR_MAX));
        self.settle_advice(history, context.as_ref());
        self.also = self.others.iter().map(Finding::of).collect();
        let (cause, trigger) = (Diagnosis::of(&self.causes[0]), self.causes.get(1));
        let mut explanation = Explanation::of(history, context.as_ref(), cause);
        explanation.trigger = trigger.map(Diagnosis::of);
        explanation.workless = gap.and_then(Gap::workless);
        if let Some(gap) = of_work {
            (explanation.from, explanation.until) = (from, gap.after.map(|_| until));
        }
        self.explanation = Some(explanation);
    }

    fn find_missing_evidence(&self, history: &History) -> Option<String> {
        let leader = self.state.leader.as_ref().map(|(leader, _)| leader);
        if let Some(leader) = leader.filter(|leader| history.silent().contains(leader)) {
            return Some(format!("add the journal of {leader}: only it shows whether work runs."));
        }
        let is_unexplained = self.causes.iter().all(|it| it.cause == Cause::ColdStart)
            && self.outage.is_none_or(|outage| !outage.has_beginning);
        let gap = history.gaps.first().filter(|gap| gap.before != Some(Work::Running))?;
        (is_unexplained && gap.at_least.as_secs() > 0).then(|| {
            let until = gap.until.clock();
            format!("read from an earlier time, to see why no work ran before {until}.")
        })
    }

    /// Puts a gap's cause first, unless an obstacle to the election followed a single failure.
    fn put_first(&mut self, finding: Fault) {
        let is_single = self.gap.as_ref().is_some_and(|gap| gap.failures.len() == 1);
        if is_single && self.causes.get(1).is_some_and(|first| first.cause == finding.cause) {
            return;
        }
        let is_covered = |other: &Fault| {
            matches!(other.cause, Cause::ColdStart | Cause::Planned) || other.cause == finding.cause
        };
        self.causes.retain(|other| !is_covered(other));
        // A later fault cannot be the trigger.
        if self.causes.iter().all(|other| other.at.since(finding.at).as_secs() > 0) {
            self.others.append(&mut self.causes);
        }
        self.causes.insert(0, finding);
        self.others.extend(self.causes.drain(self.causes.len().min(2)..));
    }

    fn settle_advice(&mut self, history: &History, context: Option<&IncidentContext<'_>>) {
        let voters = history.members.voters(history.span().1);
        let is_open = self.gap.as_ref().is_some_and(|gap| gap.after.is_none());
        for (at, finding) in self.causes.iter_mut().chain(&mut self.others).enumerate() {
            let is_removed = !finding.members.is_empty()
                && finding.members.iter().all(|node| !voters.contains(node));
            if finding.cause == Cause::Unknown && is_removed {
                finding.remedy = Remedy::AlreadyRemoved;
            } else if matches!(
                finding.cause,
                Cause::Drained | Cause::NoWorker | Cause::WorkFinished
            ) && !(at == 0 && is_open)
            {
                finding.is_past = true;
            }
        }
        let is_lost = |context: &IncidentContext<'_>| {
            context.after.is_none()
                && context.alarms().any(|(_, alarm, _)| alarm == Problem::DiskAdmissionImpossible)
        };
        if context.is_some_and(is_lost) {
            self.causes[0].remedy = Remedy::RecoverDisks;
        }
    }

    /// Merges repeated cuts into one flapping link, and drops duplicate findings.
    fn consolidate(&mut self) {
        let is_cut = |finding: &Fault| {
            matches!(finding.cause, Cause::Cut | Cause::OneWayCut | Cause::FlappingLink)
        };
        if let Some(first) = self.causes.iter_mut().find(|finding| is_cut(finding)) {
            let (mut common, mut count) = (first.members.clone(), 1);
            for other in self.others.iter().filter(|other| is_cut(other)) {
                if common.iter().any(|node| other.members.contains(node)) {
                    common.retain(|node| other.members.contains(node));
                    count += 1;
                }
            }
            if count >= REPEATED {
                let text = Sign::Flapped { nodes: common.clone(), count };
                *first = Fault::new(Cause::FlappingLink, &Vec::from_iter(&common), first.at, text);
                self.others.retain(|other| {
                    !is_cut(other) || !common.iter().any(|node| other.members.contains(node))
                });
            }
        }
        // A link that flaps accounts for the brief losses of contact around it.
        if self.causes.iter().any(|finding| finding.cause == Cause::FlappingLink) {
            self.others.retain(|other| !other.candidates().contains(&Cause::FlappingLink));
        }
        let mut known: Vec<Fault> = Vec::new();
        for finding in std::mem::take(&mut self.others) {
            let repeats = |other: &Fault| {
                let says_less = match finding.cause {
                    Cause::Unknown => !finding.members.is_empty(),
                    Cause::Cut => is_cut(other),
                    _ => false,
                };
                (other.cause == finding.cause || says_less)
                    && finding.members.iter().all(|node| other.members.contains(node))
            };
            if finding.cause != Cause::ColdStart && !self.causes.iter().chain(&known).any(repeats) {
                known.push(finding);
            }
        }
        self.others = known;
    }

    /// Declares that the records should reach up to `until`, usually now. If a running group's last
    /// record is over two status intervals older than that, the review reports the group as silent.
    pub fn observed_until(&mut self, until: Moment) {
        let (silent, state) = (until.since(self.state.at), &mut self.state);
        let is_overdue = state.interval.is_some_and(|interval| silent > 2 * interval);
        state.silent_for = (is_overdue && state.status != Status::Stopped).then_some(silent);
        // A cold start does not explain the present silence.
        let is_uneventful =
            self.causes.iter().chain(&self.others).all(|finding| finding.cause == Cause::ColdStart);
        if self.state.silent_for.is_some() && self.is_newest && is_uneventful {
            self.explain_silence();
        }
    }

    fn explain_silence(&mut self) {
        let at = self.state.at;

        let check = Check::Status;
        let finding = Fault::new(Cause::Unknown, &[], at, Sign::RecordsEnd)
            .one_of(&[Cause::Crash, Cause::Paused], check);
        self.explanation = Some(Explanation {
            cluster: self.cluster.clone(),
            group: self.group.clone(),
            from: at,
            until: None,
            cause: Diagnosis::of(&finding),
            trigger: None,
            story: vec![(at, "last record of any member".to_owned())],
            is_leaderless: false,
            phases: Vec::new(),
            workless: None,
            notes: self.explanation.take().map(|former| former.notes).unwrap_or_default(),
            trace: None,
        });

        (self.causes, self.outage, self.gap) = (vec![finding], None, None);
    }

    /// Whether the group is healthy and no finding needs action.
    #[must_use]
    pub fn is_nothing_to_do(&self) -> bool {
        self.actions().is_empty()
    }

    /// Returns the recommended actions for the incident and the current state.
    #[must_use]
    pub fn advice(&self) -> String {
        match &*self.actions() {
            [] => "nothing.".to_owned(),
            actions => actions.join(" Then "),
        }
    }

    fn actions(&self) -> Vec<String> {
        let is_over =
            self.explanation.as_ref().is_some_and(|explanation| explanation.until.is_some());
        let is_due = |finding: &&Fault| match finding.cause {
            Cause::NoQuorum => !is_over,
            // The advice for the state covers it.
            _ if finding.signs == [Sign::RecordsEnd] => false,
            _ => !finding.is_routine(),
        };
        let due = self.causes.iter().chain(&self.others).filter(is_due);
        let mut actions: Vec<String> = due.map(|fault| Finding::of(fault).advice).take(2).collect();
        if !self.state.down.nodes().is_empty() {
            let advice = application_advice(&self.state.down.nodes());
            // A rollout that is still under way makes this the most urgent action.
            actions.retain(|action| *action != advice);
            actions.insert(0, advice);
        }
        actions.extend(self.pause.map(|pause| pause_advice(pause) + "."));
        let is_vague = self.state.status == Status::Unknown && self.state.silent_for.is_none();
        actions.extend(self.state.advice().filter(|_| actions.is_empty() || !is_vague));
        actions.extend(self.state.jobs.advice().map(str::to_owned));
        actions.dedup();

        // A measured pause has already given the advice for a lost lease, with a value.
        let dropped =
            self.dropped.iter().filter(|work| self.pause.is_none() || !work.has_lost_lease());
        for advice in dropped.map(|work| work.advice().to_owned()) {
            if !actions.contains(&advice) {
                actions.push(advice);
            }
        }
        if actions.is_empty() && self.state.status == Status::Degraded {
            actions.extend(self.state.work.advice());
        }
        if actions.is_empty() && self.state.status != Status::Healthy {
            actions.push("check `hustings status`. If a member is down, start it.".to_owned());
        }
        if actions.is_empty() {
            actions.extend(self.missing_evidence.clone());
        }
        actions
    }

    /// Describes the incident's length, as a range if partly unobserved; `None` without incident.
    #[must_use]
    pub fn duration(&self) -> Option<String> {
        let explanation = self.explanation.as_ref()?;
        let election = (!explanation.story.is_empty()).then(|| explanation.duration(self.outage));
        Some(Vec::from_iter(self.gap_line().into_iter().chain(election)).join(" "))
    }

    fn gap_line(&self) -> Option<String> {
        let is_start = self.causes.first().is_some_and(|first| first.cause == Cause::ColdStart);
        self.gap.as_ref().filter(|_| !is_start).map(|gap| format!("Gap: {}.", gap.length()))
    }

    /// Returns a short report: the group's health, and the incident's cause, advice and timeline.
    #[must_use]
    pub fn brief(&self) -> String {
        self.text(false)
    }

    /// Whether it found only starts and planned changes.
    pub(crate) fn is_routine(&self) -> bool {
        self.causes.iter().chain(&self.others).all(Fault::is_routine) && self.dropped.is_empty()
    }

    fn text(&self, in_full: bool) -> String {
        let Review { cluster, group, state, .. } = self;
        let head = format!(
            "{cluster}/{group} at the end of the evidence, {} UTC\n{state}{}\n",
            state.at, state.jobs
        );
        let Some(explanation) = &self.explanation else {
            let advice = self.advice();
            return format!(
                "{head}No election or member fault begins in the evidence.\nDo: {advice}"
            );
        };
        let is_routine = self.is_routine();
        let title = match explanation.cause.cause {
            Cause::ColdStart if is_routine && state.jobs.need_action() => {
                "No member fault since the start"
            }
            _ if is_routine && state.jobs.need_action() => "Planned change",
            Cause::ColdStart if is_routine => "No incident since the start",
            _ if is_routine => "No incident. Planned change",
            _ => "Incident",
        };
        let mut lines = vec![format!("{head}\n{title} at {} UTC", explanation.from)];
        lines.extend(self.gap_line());
        lines.push(explanation.causes(in_full));
        lines.extend(self.dropped.iter().map(DroppedWork::to_string));
        let also = self.also.iter().map(|other| (other.at, other.diagnosis.summary()));
        let mut also: Vec<_> = also.chain(self.maintenance.iter().cloned()).collect();
        also.sort_by_key(|(at, _)| *at);
        lines.extend(also.iter().map(|(at, what)| format!("Also at {}: {what}.", at.clock())));
        lines.push(explanation.closing(&self.advice()));
        if !explanation.story.is_empty() {
            lines.push(format!("\n{}", explanation.election(in_full, self.outage)));
        }
        lines.join("\n")
    }

    /// Returns the fields of [`Explanation::to_json`], plus the state and the other findings.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let none = || json!({ "cluster": &*self.cluster, "group": &*self.group, "cause": null });
        let mut json = self.explanation.as_ref().map_or_else(none, Explanation::to_json);
        let seconds =
            |of: fn(Outage) -> Duration| json!(self.outage.map(|outage| of(outage).as_secs_f64()));
        json["leaderless_s"] = seconds(|outage| outage.at_most);
        json["leaderless_min_s"] = seconds(|outage| outage.at_least);
        json["unobserved_s"] = seconds(|outage| outage.unobserved);
        for (key, finding) in
            ["cause", "trigger"].into_iter().zip(self.causes.iter().map(Finding::of))
        {
            json[key] = finding.to_json();
            json[key]["advice"] =
                if key == "cause" { self.advice() } else { finding.advice.clone() }.into();
        }
        json["also"] = self.also.iter().map(Finding::to_json).collect();
        json["dropped_work"] = self.dropped.iter().map(DroppedWork::to_json).collect();
        json["gap"] = self.gap.as_ref().map(Gap::to_json).into();
        let maintenance =
            self.maintenance.iter().map(|(at, what)| json!({ "at": iso(*at), "what": what }));
        json["maintenance"] = maintenance.collect();
        json["state"] = self.state.to_json();
        json["advice"] = self.advice().into();
        json["nothing_to_do"] = self.is_nothing_to_do().into();
        json
    }
}

impl fmt::Display for Review {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text(true))
    }
}

fn describe_maintenance(change: Maintenance) -> &'static str {
    match change {
        Maintenance::Added => "became a voter",
        Maintenance::Removed => "was removed",
        Maintenance::Drained => "was drained",
        Maintenance::Undrained => "was undrained",
    }
}
