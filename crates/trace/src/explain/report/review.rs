//! Collects what `hustings why` reports: the state, the facts, one incident and the faults around it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::explanation::{Explanation, Wanted};
use super::facts::{Changes, Facts};
use super::finding::{Diagnosis, Finding};
use super::lines::{Form, as_sentences, as_text};
use super::period::Period;
use crate::advice::{Advice, Target};
use crate::explain::diagnosis::{
    Cause, Check, DroppedWork, Episode, Fault, Health, IdleJob, IncidentContext, NEAR, Remedy,
    Sign, Status, Surroundings, Verdict, episodes, just_met, nearest,
};
use crate::explain::timeline::history::History;
use crate::explain::timeline::{CLOCK_ERROR, Gap, Moment, Outage, SILENCE_MAX, Work, iso, spoken};
use crate::{Name, printable};

const NOTHING_TO_DO: &str = "Do: nothing.";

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
    pub(super) facts: Facts,
    /// The answers in the election that was won.
    winning_vote: Option<String>,
    /// The voters without records, and the note on them.
    pub(super) silence: Option<(Vec<Name>, String)>,
    /// A note that the text omits, because other notes say the same.
    repeated_note: Option<String>,
    pub(super) verdict: Verdict,
    pub(super) around: Surroundings,
    pub(crate) gap: Option<Gap>,
    pub(super) period: Period,
    pub(super) is_newest: bool,
    /// Whether the incident ended before a present problem began, or long before a recent change.
    pub(super) is_earlier: bool,
    /// The requested time, if the evidence does not reach it.
    pub(super) outside: Option<Moment>,
    /// When a newer cluster of the same name replaced this one.
    pub(super) replaced_at: Option<Moment>,
    /// Whether the evidence lacks the beginning or the end of a thinned loop that this is about.
    pub(super) cuts_loop: bool,
    /// The advice to add evidence, if the records cannot show that all was well.
    pub(super) missing_evidence: Option<String>,
    pub(super) target: Target,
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

/// Diagnoses the incident that `wanted` selects. Adds the group's health, nearby faults, and a list
/// of the other incidents. For a time outside the evidence, the cause and the status are unknown.
///
/// # Errors
/// The term or the trace that is asked for is not in the evidence.
pub fn review(history: &History, wanted: Wanted) -> Result<Review, String> {
    let reviewer = Reviewer::new(history);
    let moment = moment_of(history, wanted)?;
    let is_by_time = matches!(wanted, Wanted::At(_));
    let outside = moment.filter(|at| is_by_time && is_outside(history, *at));

    let episode = match moment {
        _ if outside.is_some() => None,
        Some(at) => nearest(&reviewer.episodes, at),
        None => just_met(history, &reviewer.episodes),
    };
    let mut review = reviewer.review(episode, moment);
    review.period.list_others(history, &reviewer.episodes, episode);

    // Without a given time, the reader also wants to know what has changed since the incident.
    let end = history.span().1;
    let from = episode.map_or(end, |it| it.from);
    let until = episode.filter(|_| moment.is_some()).map_or(end, |it| it.until.after(NEAR));
    if outside.is_none() {
        // A member can be absent for weeks, which would be near every change.
        let ended = episode.filter(|it| it.is_over || it.is_outage()).map_or(from, |it| it.until);
        let fault = episode.filter(|_| review.is_newest && !review.is_routine());
        let changes = Changes::until(history, until);
        let (state, verdict) = (&review.state, &review.verdict);
        let news = fault.and_then(|it| state.news_after(history, it, verdict, changes.newest()));

        review.is_earlier = news.is_some();
        let focus = news.map_or((from, ended), |began| (began, began));
        review.facts = Facts::of(history, &review.state, &changes, (from, until), focus);
    }

    if let Some(at) = outside {
        review.explain_outside(at);
    } else if let Some((at, episode)) = moment.zip(episode)
        && is_by_time
    {
        review.note_distance(history, at, episode.distance(at, at));
    }
    Ok(review)
}

fn moment_of(history: &History, wanted: Wanted) -> Result<Option<Moment>, String> {
    let absent =
        |what: String| format!("{}/{}: {what} in the evidence", history.cluster, history.group);
    Ok(Some(match wanted {
        Wanted::Newest => return Ok(None),
        Wanted::At(moment) => moment,
        Wanted::Trace(id) => {
            history.trace(id).ok_or_else(|| absent(format!("no trace {id:032x}")))?
        }
        Wanted::Term(term) => {
            let era = history.eras().binary_search_by_key(&term, |era| era.term);
            history.eras()[era.map_err(|_| absent(format!("no leader of T{term}")))?].since
        }
    }))
}

/// Whether the evidence begins or ends, near `episode`, in a loop whose middle a journal omitted.
fn cuts_loop(history: &History, episode: Option<&Episode<'_>>) -> bool {
    let (first, last) = history.span();
    let mut cut = history.members.thinned.iter().filter(|it| it.from <= first || it.until >= last);
    cut.any(|it| episode.is_none_or(|episode| episode.distance(it.from, it.until) <= NEAR))
}

fn is_outside(history: &History, at: Moment) -> bool {
    let (first, last) = history.span();
    let silence_max = history.members.interval().map_or(SILENCE_MAX, |interval| 2 * interval);
    at.after(precision(at)) <= first || at > last.after(silence_max)
}

/// `08:18` means the whole minute.
fn precision(at: Moment) -> Duration {
    Duration::from_secs(if at.0.is_multiple_of(60_000_000_000) { 60 } else { 1 })
}

/// Reviews many incidents of one history, without the tables of facts and the list of the others.
pub(crate) struct Reviewer<'h> {
    history: &'h History,
    episodes: Vec<Episode<'h>>,
    state: Health,
    /// By the beginning and the end of the episode. One with many elections is asked for often.
    verdicts: RefCell<BTreeMap<(Moment, Moment), (Verdict, Surroundings)>>,
}

impl<'h> Reviewer<'h> {
    pub(crate) fn new(history: &'h History) -> Reviewer<'h> {
        Reviewer {
            history,
            episodes: episodes(history),
            state: history.health(),
            verdicts: RefCell::default(),
        }
    }

    pub(crate) fn at(&self, at: Moment) -> Review {
        self.review(nearest(&self.episodes, at), Some(at))
    }

    fn review(&self, episode: Option<&Episode<'_>>, moment: Option<Moment>) -> Review {
        let history = self.history;
        let mut review = Review {
            cluster: history.cluster.clone(),
            group: history.group.clone(),
            state: self.state.clone(),
            explanation: None,
            outage: None,
            also: Vec::new(),
            facts: Facts::default(),
            winning_vote: None,
            silence: history.silence_note().map(|note| (history.silent(), note)),
            repeated_note: None,
            verdict: Verdict::default(),
            around: Surroundings::default(),
            gap: episode.and_then(|episode| episode.gap).cloned(),
            period: Period::of(history),
            is_newest: moment.is_none(),
            is_earlier: false,
            outside: None,
            replaced_at: history.replaced_at,
            cuts_loop: cuts_loop(history, episode),
            missing_evidence: None,
            target: Target::default(),
        };

        if let Some(episode) = episode {
            let mut verdicts = self.verdicts.borrow_mut();
            let known = verdicts.entry((episode.from, episode.until)).or_insert_with(|| {
                let mut verdict = Verdict::of(history, episode);
                let around =
                    verdict.look_around(history, &self.episodes, episode, review.is_newest);
                verdict.look_at_leaders(history, episode);
                (verdict, around)
            });
            (review.verdict, review.around) = known.clone();
            review.explain(history, episode, moment);
        }
        review.missing_evidence = review.find_missing_evidence(history);
        review
    }
}

impl Review {
    /// Fills in the explanation, the outage and the other findings from the verdict.
    fn explain(&mut self, history: &History, episode: &Episode<'_>, moment: Option<Moment>) {
        // Of several elections, show the one that was asked for.
        let mut incidents = episode.incidents.iter().copied();
        let asked = moment.and_then(|at| incidents.find(|it| it.from <= at && at <= it.end()));
        let incident = asked.or(self.verdict.incident.as_ref());
        let context = incident.map(|incident| IncidentContext::new(history, incident));

        let now = self.state.at;
        let mut explanation = Explanation::of(
            history,
            context.as_ref(),
            Diagnosis::of(&self.verdict.causes[0], now),
            episode.from,
        );
        explanation.trigger = self.verdict.causes.get(1).map(|it| Diagnosis::of(it, now));
        let contested = context.as_ref().filter(|_| !self.state.is_alone);
        self.winning_vote = contested.and_then(IncidentContext::winning_vote);
        if let Some(gap) = episode.gap {
            explanation.workless = if gap.job.is_none() { gap.recorded_downtime() } else { None };
            let is_series = asked.is_none() && gap.losses.len() > 1;
            if self.verdict.causes[0].is_of_work() || is_series || incident.is_none() {
                explanation.from = gap.from;
                explanation.until = episode.is_over.then_some(gap.until);
            }
            explanation.notes.extend(gap.note_on_progress());
        }
        if episode.recorded.is_some() {
            explanation.until = episode.is_over.then_some(episode.until);
        }
        if history.members.thinned.iter().any(|it| it.overlaps(episode.from, episode.until)) {
            explanation.notes.push(
                "the journals have thinned the middle of this loop, so counts are too low"
                    .to_owned(),
            );
        }

        self.outage = incident.and_then(|incident| history.outage(incident));
        self.also = self.verdict.others.iter().map(|it| Finding::of(it, now)).collect();
        self.explanation = Some(explanation);
    }

    /// Adds a note if the explained incident is not at the requested time `at`.
    fn note_distance(&mut self, history: &History, at: Moment, distance: Duration) {
        let Some(explanation) = &mut self.explanation else { return };
        let nearest = format!("this is the nearest, {} away", spoken(distance));
        let work = history.work_during(at, at.after(CLOCK_ERROR)).first();

        if !distance.is_zero() && work.is_some_and(|stretch| stretch.work == Work::Unrecorded) {
            explanation.notes.insert(0, format!("the leader's records of {at} UTC are missing, and any incident with them; {nearest}"));
            self.missing_evidence =
                Some("add the journal of the member that led at that time.".to_owned());
        } else if distance > precision(at) {
            explanation.notes.insert(0, format!("there is no incident at {at} UTC; {nearest}"));
        }
    }

    fn explain_outside(&mut self, at: Moment) {
        let sign = Sign::OutsideEvidence { at, first: self.period.from, last: self.period.until };
        self.explain_as_unknown(
            Fault::new(Cause::Unknown, &[], at, sign).with_remedy(Remedy::AddEvidence),
            Vec::new(),
        );
        self.state.status = Status::Unknown;
        self.outside = Some(at);
    }

    fn explain_as_unknown(&mut self, fault: Fault, story: Vec<(Moment, String)>) {
        self.winning_vote = None;
        self.explanation = Some(Explanation {
            cluster: self.cluster.clone(),
            group: self.group.clone(),
            from: fault.at,
            until: None,
            cause: Diagnosis::of(&fault, self.state.at),
            trigger: None,
            story,
            is_leaderless: false,
            phases: Vec::new(),
            workless: None,
            notes: self.explanation.take().map(|former| former.notes).unwrap_or_default(),
            trace: None,
        });
        self.verdict = Verdict::of_fault(fault);
        self.outage = None;
        self.gap = None;
    }

    /// Sets the arguments with which `hustings why` reads this evidence, quoted for a shell. The
    /// report prints them in the command for each of the other incidents.
    pub fn set_arguments(&mut self, arguments: &str) {
        self.target.evidence = Some(printable(arguments).into_owned());
    }

    /// Sets the member to which the commands of the remedies go.
    pub fn set_target(&mut self, target: Target) {
        self.target = Target { evidence: self.target.evidence.take(), ..target };
    }

    /// Adds a note for each member that sent no journal.
    pub fn note_missing_journals<'n>(
        &mut self,
        notes: impl Iterator<Item = (Option<&'n str>, String)>,
    ) {
        let Some(explanation) = &mut self.explanation else { return };
        let (named, notes): (Vec<_>, Vec<_>) = notes.unzip();
        explanation.notes.splice(..0, notes);

        if let Some((silent, note)) = &self.silence
            && silent.iter().all(|node| named.contains(&Some(&**node)))
        {
            self.repeated_note = Some(note.clone());
        }
    }

    fn find_missing_evidence(&self, history: &History) -> Option<String> {
        let leader = self.state.leader.as_ref().map(|(leader, _)| leader);
        if let Some(leader) = leader.filter(|leader| history.silent().contains(leader)) {
            return Some(format!("add the journal of {leader}: only it shows whether work runs."));
        }
        let is_unexplained = self.verdict.causes.iter().all(|it| it.cause == Cause::ColdStart)
            && self.outage.is_none_or(|outage| !outage.has_beginning);
        let gap = history.gaps.first().filter(|gap| gap.before != Some(Work::Running))?;
        (is_unexplained && !history.is_replacement && gap.downtime_min.as_secs() > 0).then(|| {
            let until = gap.until.shown(self.state.at);
            format!("read from an earlier time, to see why no work ran before {until}.")
        })
    }

    /// Declares that the records should reach up to `until`, usually now. If a running group's last
    /// record is over two status intervals older than that, the review reports the group as silent.
    pub fn observed_until(&mut self, until: Moment) {
        let (silent, state) = (until.since(self.state.at), &mut self.state);
        let is_overdue = state.interval.is_some_and(|interval| silent > 2 * interval);
        state.silent_for =
            (is_overdue && state.status != Status::Stopped && self.replaced_at.is_none())
                .then_some(silent);
        // A cold start does not explain the present silence.
        let is_uneventful = self.verdict.all().all(|finding| finding.cause == Cause::ColdStart);
        if self.state.silent_for.is_some() && self.is_newest && is_uneventful {
            let at = self.state.at;
            let fault = Fault::new(Cause::Unknown, &[], at, Sign::RecordsEnd)
                .one_of(&[Cause::Crash, Cause::Paused], Check::Status);
            self.explain_as_unknown(fault, vec![(at, "last record of any member".to_owned())]);
        }
    }

    /// Whether the group is healthy and no finding needs action.
    #[must_use]
    pub fn is_nothing_to_do(&self) -> bool {
        self.steps().is_empty()
    }

    /// Returns the remedies for the incident and the current state, in the order of their facts.
    #[must_use]
    pub fn advice(&self) -> String {
        as_sentences(&self.steps(), &self.target)
    }

    fn steps(&self) -> Vec<Advice> {
        self.lines(Form::Full).into_iter().filter_map(|line| line.remedy).collect()
    }

    /// Describes the incident's length, as a range if partly unobserved; `None` without incident.
    #[must_use]
    pub fn duration(&self) -> Option<String> {
        let explanation = self.explanation.as_ref()?;
        let election = (!explanation.story.is_empty()).then(|| explanation.duration(self.outage));
        Some(Vec::from_iter(self.gap_line().into_iter().chain(election)).join(" "))
    }

    pub(super) fn gap_line(&self) -> Option<String> {
        let is_start =
            self.verdict.causes.first().is_some_and(|first| first.cause == Cause::ColdStart);
        self.gap.as_ref().filter(|_| !is_start).map(|gap| format!("Gap: {}.", gap.length()))
    }

    /// Returns a short report: the [summary](Review::summary), and then the remedies.
    #[must_use]
    pub fn brief(&self) -> String {
        format!("{}\n{}", self.summary(), self.remedies()).trim_end().to_owned()
    }

    /// Returns the verdict, the present problems, the gap, the causes and the winning vote. Each
    /// list is summarized, with a count.
    #[must_use]
    pub fn summary(&self) -> String {
        let facts = self.lines(Form::Short).into_iter().map(|line| line.text);
        let mut rows = Vec::from_iter(facts.filter(|text| !text.is_empty()));
        if self.explanation.is_none() {
            return rows.join("\n");
        }

        // The vote says nothing about a fault of the work, or about a present problem.
        let is_of_work = self.verdict.causes.first().is_some_and(Fault::is_of_work);
        let is_past = self.is_earlier || (self.is_newest && self.has_present_remedy());
        if !is_of_work && !is_past {
            rows.extend(self.winning_vote.iter().map(|vote| format!("{vote}.")));
        }
        rows.extend(self.notes());
        rows.extend(self.period.summary(&self.target));
        rows.join("\n")
    }

    /// Returns a line `Do:` for each remedy of the summary, those for the present first.
    #[must_use]
    pub fn remedies(&self) -> String {
        if self.is_nothing_to_do() && self.replaced_at.is_none() {
            return NOTHING_TO_DO.to_owned();
        }

        let remedies = self.lines(Form::Short).into_iter().filter_map(|line| line.remedy);
        Vec::from_iter(remedies.map(|it| format!("Do: {}", it.text(&self.target)))).join("\n")
    }

    /// Returns the line with the group's status, without its details.
    #[must_use]
    pub fn verdict_line(&self) -> String {
        let Review { cluster, group, state, .. } = self;
        let status =
            if self.replaced_at.is_some() { "REPLACED".to_owned() } else { state.rating() };
        let silence = if state.silent_for.is_some() { "NO SIGN OF LIFE; last known: " } else { "" };
        let codes = Vec::from_iter(state.conditions.keys().map(Name::to_string)).join(", ");
        let separator = if codes.is_empty() { "" } else { ": " };
        format!("{cluster}/{group}: {silence}{status}{separator}{codes}")
    }

    /// Whether it found only starts and planned changes.
    pub(crate) fn is_routine(&self) -> bool {
        self.verdict.all().all(Fault::is_routine) && self.around.dropped.is_empty()
    }

    fn notes(&self) -> impl Iterator<Item = String> {
        let notes = self.explanation.iter().flat_map(|explanation| &explanation.notes);
        let new = notes.filter(|note| Some(*note) != self.repeated_note.as_ref());
        new.map(|note| format!("Note: {note}."))
    }

    /// Prints each line with its remedy, and adds the notes, the other incidents and the timeline.
    fn in_full(&self) -> String {
        let mut rows = vec![as_text(&self.lines(Form::Full), &self.target)];
        if self.is_nothing_to_do() && self.replaced_at.is_none() {
            rows.push(NOTHING_TO_DO.to_owned());
        }

        if let Some(explanation) = &self.explanation {
            rows.extend(self.notes().chain(self.period.lines(&self.target)));
            if !explanation.story.is_empty() {
                rows.push(format!("\n{}", self.timeline(explanation)));
            }
        }
        rows.join("\n")
    }

    fn timeline(&self, explanation: &Explanation) -> String {
        // A single voter detects no lost leader and collects no votes.
        let mut explanation = explanation.clone();
        if self.state.is_alone {
            explanation.phases.clear();
        }

        match self.ends_in_shutdown() {
            true => explanation.timeline(true, self.state.at).trim_end().to_owned(),
            false => explanation.election(true, self.outage, self.state.at),
        }
    }

    /// Returns what `hustings why --json` prints: the fields of [`Explanation::to_json`], plus the
    /// state and the other findings. `docs/incidents.md` lists the main ones.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let none = || json!({ "cluster": &*self.cluster, "group": &*self.group, "cause": null });
        let mut json = self.explanation.as_ref().map_or_else(none, Explanation::to_json);
        let seconds =
            |of: fn(Outage) -> Duration| json!(self.outage.map(|outage| of(outage).as_secs_f64()));
        json["leaderless_s"] = seconds(|outage| outage.at_most);
        json["leaderless_min_s"] = seconds(|outage| outage.at_least);
        json["unobserved_s"] = seconds(|outage| outage.unobserved);

        for (key, fault) in ["cause", "trigger"].into_iter().zip(&self.verdict.causes) {
            json[key] = Finding::of(fault, self.state.at).to_json();
            if key == "cause" {
                json[key]["advice"] = self.advice().into();
            }
        }

        json["also"] = self.also.iter().map(Finding::to_json).collect();
        json["dropped_work"] = self.around.dropped.iter().map(DroppedWork::to_json).collect();
        json["idle_jobs"] = self.around.idle_jobs.iter().map(IdleJob::to_json).collect();
        json["gap"] = self.gap.as_ref().map(Gap::to_json).into();
        let maintenance = self.around.maintenance.iter().map(|(at, node, change)| {
            json!({ "at": iso(*at), "what": format!("{node} {}", change.describe()) })
        });
        json["maintenance"] = maintenance.collect();
        json["state"] = self.state.to_json();
        json["replaced_at"] = self.replaced_at.map(iso).into();
        json["facts"] = self.facts.to_json();
        json["advice"] = self.advice().into();
        json["steps"] = self.steps().iter().map(|step| step.text(&self.target)).collect();
        self.verdict.add_stretches_to(&mut json, self.state.at);
        self.period.add_to(&mut json, &self.target);
        json["nothing_to_do"] = self.is_nothing_to_do().into();
        json
    }
}

impl fmt::Display for Review {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.in_full())
    }
}
