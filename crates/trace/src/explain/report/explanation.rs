//! Formats the explanation of one incident as text and JSON.

use std::fmt::{self, Write};
use std::time::Duration;

use serde_json::{Value, json};

use super::finding::Diagnosis;
use super::words::list;
use crate::explain::diagnosis::IncidentContext;
use crate::explain::timeline::{
    Campaign, DETECTION, Era, FORMER_LEASE, History, Moment, Outage, TOLERATE_PAUSES, campaigns,
    iso, phases, spoken, tolerated_since,
};
use crate::{Fact, Name, OrderBy, plain};

/// Of more failed campaigns than this, the timeline shows the first and a summary.
const LISTED_MAX: usize = 3;

/// Selects the incident to explain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wanted {
    /// An ongoing outage; else the loss of a voter that went missing in the last 15 minutes; else
    /// the newest fault. A planned change displaces no fault, and the smaller faults in the minute
    /// after an outage do not displace that outage.
    Newest,
    /// The incident that led to this term.
    Term(u64),
    /// The incident at this time, or the nearest one.
    At(Moment),
    /// The incident that this trace id belongs to.
    Trace(u128),
}

/// An incident's timeline, cause and advice. `Display` is the full text, `brief` the short one.
#[derive(Debug, Clone)]
pub struct Explanation {
    /// The cluster.
    pub cluster: Name,
    /// The group.
    pub group: Name,
    /// The start time.
    pub from: Moment,
    /// The end time; `None` if it is ongoing at the end of the trace.
    pub until: Option<Moment>,
    /// The cause of most of the time without a leader.
    pub cause: Diagnosis,
    /// The initial fault, if it differs from the cause.
    pub trigger: Option<Diagnosis>,
    /// The timeline of the incident.
    pub story: Vec<(Moment, String)>,
    /// Whether the group had no leader meanwhile.
    pub is_leaderless: bool,
    /// The time without a leader, by phase:
    ///
    /// - `detection`: from the leader's end until the first campaign, without the next phase.
    /// - `tolerate_pauses`: a member's wait for a leader that it could not reach.
    /// - `failed elections`: from the first campaign until the winner's `pre-vote` round.
    /// - `votes on disk`: the longest write that the winning votes waited for. `votes under way`
    ///   is the rest of that round.
    /// - `establishment`: until a quorum had stored the new leader's first log entry.
    /// - `former lease`: until the new leader was exclusive.
    pub phases: Vec<(&'static str, Duration)>,
    /// The time in which the work did not run, if any ran before.
    pub workless: Option<Duration>,
    /// Caveats about the input, such as missing records or corrected clocks.
    pub notes: Vec<String>,
    /// The trace of its last election, if that was exported.
    pub trace: Option<u128>,
}

impl IncidentContext<'_> {
    fn trace(&self) -> Option<u128> {
        let mut elections = self.events.iter().rev().filter(|event| {
            matches!(event.record.fact, Fact::Elected { .. } | Fact::ElectionEnded { .. })
        });
        let of_span = elections.find_map(|event| event.record.source.span).map(|(trace, _)| trace);

        let term = self.after.map(|era| era.term);
        of_span.or_else(|| {
            self.events.iter().find_map(|event| match &event.record.fact {
                Fact::LeaderKnown { trace_id: Some(id), .. } if event.record.term == term => {
                    Some(**id)
                }
                _ => None,
            })
        })
    }

    fn winner<'c>(&self, campaigns: &'c [Campaign]) -> Option<&'c Campaign> {
        let era = self.after?;
        campaigns.iter().rev().find(|campaign| {
            campaign.elected.is_some()
                && campaign.candidate == era.leader
                && campaign.at <= era.since
        })
    }

    /// Says how each voter answered in the election that was won.
    pub(super) fn winning_vote(&self) -> Option<String> {
        self.winner(&campaigns(self.events))?.describe_victory()
    }

    /// Returns the timeline: the beginning, the failed campaigns, the winning one and the end.
    fn story(&self) -> Vec<(Moment, String)> {
        let mut story = vec![(self.incident.from, self.beginning())];
        let campaigns = campaigns(self.events);
        let winner = self.winner(&campaigns);
        let in_time = |campaign: &&Campaign| {
            campaign.at <= self.until && winner.is_none_or(|winner| winner.at != campaign.at)
        };
        let unsuccessful: Vec<&Campaign> = campaigns.iter().filter(in_time).collect();
        let how = |campaign: &Campaign| match &campaign.outcome {
            Some(outcome) => format!("{}; {}", campaign.describe(), plain(outcome)),
            None => campaign.describe(),
        };

        let failed: u64 = self.failures().values().sum();
        let count = unsuccessful.len();
        let listed = if count.max(failed as usize) <= LISTED_MAX { count } else { 1 };
        story.extend(unsuccessful.iter().take(listed).map(|campaign| (campaign.at, how(campaign))));
        if let Some(next) = unsuccessful.get(listed) {
            story.push((next.at, self.describe_failures(count - listed)));
        }

        let has_peers = self.voters().len() > 1;
        story.extend(winner.filter(|_| has_peers).map(|winner| (winner.at, winner.describe())));
        story.push(self.ending());
        story[1..].order_by_key(|(at, _)| *at);
        // A hand-over begins while its leader still leads.
        story[0].0 = story.iter().map(|(at, _)| *at).min().unwrap_or(self.from);
        story
    }

    fn describe_failures(&self, more: usize) -> String {
        let failures = self.failures();
        let total: u64 = failures.values().sum();
        let ways: Vec<String> = failures
            .iter()
            .map(|(outcome, count)| format!("{count} {}", plain(outcome.code())))
            .collect();
        let bound = if self.history.has_spans() { "at least " } else { "" };
        match ways.is_empty() {
            true => format!("{bound}{more} more elections failed"),
            false => format!("{bound}{total} elections failed in total: {}", ways.join(", ")),
        }
    }

    fn beginning(&self) -> String {
        let Some(member) = self.incident.member() else {
            return self.before.map_or("no leader yet".to_owned(), |era| self.describe_loss(era));
        };
        let what = self.events.iter().find_map(|event| {
            let (by, is_own) = (event.node(), event.node() == member);
            let after = spoken(event.at.since(self.from));
            Some(match &event.record.fact {
                Fact::LeaderLost { leader, .. } if is_own => {
                    format!("{member} last heard from leader {leader}, and declared it lost {after} later")
                }
                Fact::PeerLost { peer, cause, .. } if peer == member => {
                    let cause = plain(cause); format!("last sign of {member}; leader {by} lost contact {after} later ({cause})")
                }
                Fact::Paused { lag } if is_own => format!("{member} stalled for {}", spoken(*lag)),
                Fact::Stopped { .. } if is_own => format!("{member} stopped"),
                Fact::Started { .. } if is_own => format!("{member} restarted {after} later"),
                _ => return None,
            })
        });
        what.unwrap_or_else(|| format!("the incident on {member} begins"))
    }

    fn describe_loss(&self, leader: &Era) -> String {
        let (name, led) = (&leader.leader, leader.tenure());
        let is_seen = leader.lasted().is_some() || leader.led_until() > leader.since;
        let led = if is_seen { format!(" (led for {led})") } else { String::new() };
        let who = format!("leader {name} of T{}{led}", leader.term);
        if let Some(end) = &leader.end {
            return format!("{who} stepped down ({})", plain(end));
        }
        let noticed = self.events.iter().find_map(|event| match &event.record.fact {
            Fact::LeaderLost { leader, cause, .. } if leader == name => {
                let found = tolerated_since(self.history, event);
                let found = found.map(|found| found.max(self.incident.from));
                let after = spoken(found.unwrap_or(event.at).since(self.incident.from));
                let waited = found.map(|found| {
                    format!(", and waited {} for `tolerate_pauses`", spoken(event.at.since(found)))
                });
                let (by, cause, waited) = (event.node(), plain(cause), waited.unwrap_or_default());
                Some(format!("; {by} noticed the loss {after} later ({cause}){waited}"))
            }
            _ => None,
        });
        let asked = leader.revoked.as_ref().filter(|_| leader.runs.is_open());
        let asked = asked.map(|(at, _)| {
            format!(", whose work was asked to stop at {}", at.shown(self.history.span().1))
        });
        format!("last sign of {who}{}{}", asked.unwrap_or_default(), noticed.unwrap_or_default())
    }

    fn ending(&self) -> (Moment, String) {
        if let Some(era) = self.after {
            let mut text = format!("{} leads T{}", era.leader, era.term);
            if !era.has_beginning {
                text += ", since an election that is not in the evidence";
            } else if let Some(exclusive) = era.exclusive {
                let after = spoken(exclusive.since(era.since));
                let _ = write!(text, ", exclusive {after} after its election");
            }
            if let Some(run) = era.runs.all.first().filter(|run| run.has_start) {
                let _ = write!(text, ", work began at {}", run.from.shown(self.history.span().1));
            }
            return (era.established.unwrap_or(era.since), text);
        }

        let voters = self.members.voters(self.history.span().1);
        let text = match (self.incident.member(), self.incident.until) {
            (Some(member), Some(_)) if !voters.contains(member) => {
                format!("{member} is no longer a voter when the evidence ends")
            }
            (Some(member), Some(_)) => format!("{member} is back"),
            (Some(member), None) => format!("{member} is not back when the evidence ends"),
            (None, _) if self.history.is_stopped() && voters.len() == 1 => {
                "the member has shut down".to_owned()
            }
            (None, _) if self.history.is_stopped() => "all members have shut down".to_owned(),
            (None, _) => "the evidence ends before the incident does".to_owned(),
        };
        (self.incident.until.unwrap_or(self.history.span().1), text)
    }
}

impl History {
    pub(super) fn silence_note(&self) -> Option<String> {
        let silent = self.silent();
        let note =
            format!("there are no records from {}: they could change the diagnosis", list(&silent));
        (!silent.is_empty()).then_some(note)
    }

    /// Returns the caveats about the evidence for an incident that began at `at`.
    fn notes(&self, at: Moment, outage: Option<Outage>) -> Vec<String> {
        let mut notes = Vec::new();
        if let Some(outage) = outage.filter(|outage| !outage.unobserved.is_zero()) {
            let oldest = self.members.nodes().flat_map(|node| self.members.processes(node).first());
            for process in oldest.filter(|process| !process.has_start && process.first > at) {
                let (node, begin) = (&process.node, process.first.shown(self.span().1));
                notes.push(format!("the records of {node} begin at {begin}: older ones were rotated away or not read"));
            }
            let signs = self.members.interval().map(spoken).map(|interval| {
                format!(", though a running member records a sign of life every {interval}")
            });
            let (unobserved, signs) = (spoken(outage.unobserved), signs.unwrap_or_default());
            let silence = match self.members.voters(at).len() {
                1 => "the member recorded nothing",
                _ => "too few members recorded anything",
            };
            notes.push(format!("{unobserved} unobserved: {silence} in that time{signs}"));
        }

        notes.extend(self.silence_note());

        if let Some((node, offset)) = self.offsets(at).largest()
            && offset.ahead.unsigned_abs() > 50_000_000
        {
            let off = spoken(Duration::from_nanos(offset.ahead.unsigned_abs()));
            let side = if offset.ahead > 0 { "ahead" } else { "behind" };
            notes.push(format!(
                "the clock of {node} is {off} {side}: its times are corrected in this report"
            ));
        }
        notes.extend(self.left_out_note());
        notes
    }
}

impl Explanation {
    /// `context` is `None` for a gap in the work under a single leader.
    pub(crate) fn of(
        history: &History,
        context: Option<&IncidentContext<'_>>,
        cause: Diagnosis,
        began: Moment,
    ) -> Explanation {
        let from = context.map_or(began, |context| context.incident.from);
        Explanation {
            cluster: history.cluster.clone(),
            group: history.group.clone(),
            from,
            until: context.and_then(|context| context.incident.until),
            story: context.map(IncidentContext::story).unwrap_or_default(),
            cause,
            trigger: None,
            is_leaderless: context.is_some_and(IncidentContext::is_change),
            phases: context.map(|context| phases(history, context.incident)).unwrap_or_default(),
            workless: None,
            notes: history
                .notes(from, context.and_then(|context| history.outage(context.incident))),
            trace: context.and_then(IncidentContext::trace),
        }
    }

    /// Returns the incident's duration (for an outage, an upper bound); `None` if it is ongoing.
    #[must_use]
    pub fn lasted(&self) -> Option<Duration> {
        self.until.map(|until| until.since(self.from))
    }

    /// Returns a short report of the gap in the application's work, the cause, advice and timeline.
    #[must_use]
    pub fn brief(&self) -> String {
        self.text(false)
    }

    fn text(&self, in_full: bool) -> String {
        let gap =
            self.workless.map(|workless| format!("Gap: no work for up to {}.\n", spoken(workless)));
        let line = |label, it: &Diagnosis| {
            it.cause.is_finding().then(|| format!("{label}: {}.", it.summary()))
        };
        let mut lines = Vec::from_iter(line("Cause", &self.cause));
        lines.push(format!("  Do: {}", self.cause.advice()));
        lines.extend(self.trigger.iter().filter_map(|trigger| line("Also", trigger)));
        lines.extend(self.note_lines());
        let election = self.election(in_full, None, self.from);
        format!("{}{}\n\n{election}", gap.unwrap_or_default(), lines.join("\n"))
    }

    /// Formats the timeline and duration.
    pub(crate) fn election(&self, in_full: bool, outage: Option<Outage>, now: Moment) -> String {
        self.timeline(in_full, now) + &self.duration(outage)
    }

    /// With `in_full`, adds a bar per phase.
    pub(super) fn timeline(&self, in_full: bool, now: Moment) -> String {
        let mut text = if in_full { "What happened\n".to_owned() } else { String::new() };
        for (when, what) in &self.story {
            if in_full {
                let after = spoken(when.since(self.from));
                let _ = writeln!(text, "  {}  +{after:<10} {what}.", when.shown(now));
            } else {
                let _ = writeln!(text, "{}  {what}.", when.shown(now));
            }
        }

        let total: u128 = self.phases.iter().map(|(_, took)| took.as_nanos()).sum();
        if in_full && total > 0 {
            text += "\nWhere the time went\n";
            for (phase, took) in &self.phases {
                let width = usize::try_from((took.as_nanos() * 40).div_ceil(total));
                let bar = "#".repeat(width.unwrap_or_default());
                let _ = writeln!(text, "  {phase:<16} {:>9}  {bar}", spoken(*took));
            }
            text += "\n";
        }
        text
    }

    fn note_lines(&self) -> impl Iterator<Item = String> {
        self.notes.iter().map(|note| format!("Note: {note}."))
    }

    /// Returns a sentence on how long the incident lasted, and its phases.
    pub(crate) fn duration(&self, outage: Option<Outage>) -> String {
        self.length(outage) + &self.describe_phases(outage) + "."
    }

    pub(super) fn length(&self, outage: Option<Outage>) -> String {
        let is_partial = self.phases.iter().any(|(phase, _)| *phase == "unobserved");
        match (outage, self.lasted()) {
            (Some(Outage { at_least, at_most, unobserved, has_beginning, is_over }), _) => {
                let rest = match (has_beginning, is_over) {
                    (true, true) => "",
                    (true, false) => " by the end of the evidence",
                    (false, true) => " from the beginning of the evidence",
                    (false, false) => ", which is all the time that the evidence covers",
                };
                match (at_least == at_most, unobserved.is_zero()) {
                    (true, _) => format!("No leader for {}{rest}", spoken(at_most)),
                    (_, true) => format!("No leader for up to {}{rest}", spoken(at_most)),
                    _ => format!(
                        "No leader for up to {}{rest}, and for at least {}",
                        spoken(at_most),
                        spoken(at_least)
                    ),
                }
            }
            (None, Some(lasted)) if self.is_leaderless => {
                let bound = if is_partial { "up to " } else { "" };
                format!("No leader for {bound}{}", spoken(lasted))
            }
            (None, Some(Duration::ZERO)) => "The leader did not change".to_owned(),
            (None, Some(lasted)) => {
                format!("It lasted {}; the leader did not change", spoken(lasted))
            }
            (None, None) => match self.story.last().map(|(end, _)| end.since(self.from)) {
                None | Some(Duration::ZERO) => "The evidence shows no recovery".to_owned(),
                Some(lasted) => format!("Still ongoing after {}", spoken(lasted)),
            },
        }
    }

    fn describe_phases(&self, outage: Option<Outage>) -> String {
        let mut text = String::new();
        // The wait for the former lease comes after the outage.
        let (lease, leaderless): (Vec<_>, Vec<_>) =
            self.phases.iter().partition(|(phase, _)| *phase == FORMER_LEASE);
        // Detection counts from the last heartbeat, which precedes the fault.
        let is_bound = outage.is_none_or(|outage| outage.at_least < outage.at_most);
        let part = |(phase, took): &&(&str, Duration)| match *phase {
            DETECTION if is_bound => format!("detection up to {}", spoken(*took)),
            TOLERATE_PAUSES => format!("wait for `tolerate_pauses` {}", spoken(*took)),
            _ => format!("{phase} {}", spoken(*took)),
        };
        let parts: Vec<String> = leaderless.iter().map(part).collect();
        if !parts.is_empty() {
            let _ = write!(text, " ({})", parts.join(", "));
        }
        if let [(_, took)] = &*lease {
            let _ = write!(text, "; the former leader's lease ran for another {}", spoken(*took));
        }
        text
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let story = self.story.iter().map(|(at, what)| json!({ "at": iso(*at), "what": what }));
        let tolerated = self.phases.iter().find(|(phase, _)| *phase == TOLERATE_PAUSES);
        json!({
            "cluster": &*self.cluster,
            "group": &*self.group,
            "from": iso(self.from),
            "to": self.until.map(iso),
            "leaderless_s": self.lasted().filter(|_| self.is_leaderless).map(|d| d.as_secs_f64()),
            "workless_s": self.workless.map(|workless| workless.as_secs_f64()),
            "cause": self.cause.to_json(),
            "trigger": self.trigger.as_ref().map(Diagnosis::to_json),
            "story": story.collect::<Vec<_>>(),
            "phases_s": self.phases_json(),
            "tolerate_pauses_wait_s": tolerated.map(|(_, took)| took.as_secs_f64()),
            "notes": self.notes,
            "trace": self.trace.map(|trace| format!("{trace:032x}")),
        })
    }

    /// In JSON, `detection` lasts until the first campaign, and so includes `tolerate_pauses`.
    fn phases_json(&self) -> Value {
        let mut phases: Vec<(&str, Duration)> = Vec::new();
        for &(phase, took) in &self.phases {
            let phase = if phase == TOLERATE_PAUSES { DETECTION } else { phase };
            match phases.last_mut() {
                Some((last, total)) if *last == phase => *total += took,
                _ => phases.push((phase, took)),
            }
        }
        phases.iter().map(|(phase, took)| json!([phase, took.as_secs_f64()])).collect()
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}/{}, {} UTC", self.cluster, self.group, self.from)?;
        f.write_str(&self.text(true))
    }
}
