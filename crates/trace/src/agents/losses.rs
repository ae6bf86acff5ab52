//! Finds killed or cancelled work in the members' spans, since it may have exported none itself.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::{Act, Kind};
use crate::legacy;
use crate::moment::Moment;
use crate::name::{Name, Names};
use crate::span::Span;

/// Work that was killed or cancelled, and may have made calls that no span records.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Loss {
    /// The time at which it was noticed.
    pub at: Moment,
    /// The election under which the work ran, if known: `planner/main/7`.
    pub election: Option<Name>,
    /// The job. `None` means that any work of that leader may be affected.
    pub job: Option<Name>,
}

#[derive(Debug, Default)]
pub(super) struct Losses {
    found: BTreeSet<Loss>, // The losses whose election needs no correction.
    /// Attempts without an outcome. Each has its reporter's election, until `finish` corrects it.
    without_outcome: BTreeSet<Loss>,
    /// By `cluster/group` and term.
    leaderships: BTreeMap<(Name, u64), Leadership>,
    scheduled_jobs: HashSet<Name>,
}

#[derive(Debug, Default)]
struct Leadership {
    /// The start of the election, if its span is in the input.
    elected: Option<Moment>,
    has_ended: bool,
}

impl Losses {
    /// Reads a span of a member.
    pub(super) fn add(&mut self, span: &Span<'_>, names: &mut Names) {
        let text = |key| span.attributes.text(key);
        let Some((group, term)) = text("raft.election.id").and_then(parse_election) else { return };
        let job = text("raft.job.name").map(|job| names.get(job));
        if text("raft.job.due").is_some() {
            self.scheduled_jobs.extend(job.clone());
        }

        if text("raft.election.outcome") == Some("won") {
            self.leadership(names.get(group), term).elected = Some(Moment(span.start));
            let previous = span.attributes.number("raft.term.previous");
            if let Some(previous) = previous.filter(|_| text("raft.leader.previous").is_some()) {
                // A leader that hands over is alive, even if its last spans are not exported yet.
                self.leadership(names.get(group), previous).has_ended |=
                    text("raft.election.trigger") == Some("transfer");
            }
        } else if span.name.starts_with("raft.leadership") {
            self.leadership(names.get(group), term).has_ended = true;
        } else if reports_loss(span) {
            let term = span.attributes.number("raft.term.work").unwrap_or(term);
            let election = Some(names.get(&format!("{group}/{term}")));
            let loss = Loss { at: Moment(span.end), election, job };
            if span.name == "raft.step.lost" || text("raft.job.outcome") == Some("unknown") {
                self.without_outcome.insert(loss);
            } else {
                self.found.insert(loss);
            }
        }
    }

    /// Adds cancelled work, whose trace may have no agent span.
    pub(super) fn add_cancelled(&mut self, work: &Act, job: Option<Name>) {
        self.found.insert(Loss { at: Moment(work.end), election: work.election.clone(), job });
    }

    /// Returns the losses in the groups whose leaders ran any of the agent operations `acts`.
    pub(super) fn finish(mut self, acts: &[Act]) -> Vec<Loss> {
        if self.found.is_empty() && self.without_outcome.is_empty() && self.leaderships.is_empty() {
            return Vec::new();
        }

        // Find the groups whose leaders ran agents, and those that did so outside scheduled jobs.
        let led = acts.iter().filter_map(|act| Some((act.election.as_ref()?, act.job())));
        let mut groups = HashSet::new();
        let mut always_working = HashSet::new();
        for (election, job) in led.collect::<HashSet<_>>() {
            let Some((group, term)) = parse_election(election) else { continue };
            self.leadership(group.into(), term);
            groups.insert(group);
            // A death between scheduled runs loses nothing, and one in a run is reported.
            if job.is_none_or(|job| !self.scheduled_jobs.contains(job)) {
                always_working.insert(group);
            }
        }

        // A killed leader exports no span of its leadership.
        let mut next_elected: BTreeMap<&Name, Moment> = BTreeMap::new();
        for ((group, term), leadership) in self.leaderships.iter().rev() {
            let was_working = !leadership.has_ended && always_working.contains(&**group);
            if let Some(at) = next_elected.get(group).filter(|_| was_working) {
                self.found.insert(Loss { at: *at, election: Some(join(group, *term)), job: None });
            }
            next_elected.extend(leadership.elected.map(|at| (group, at)));
        }

        // An attempt without an outcome is attributed to the leader before the one that found it.
        for loss in &self.without_outcome {
            let election = loss.election.as_ref().and_then(|finder| self.previous_election(finder));
            self.found.insert(Loss { election, ..loss.clone() });
        }

        // If no operation names its election, any group may have made the calls.
        let is_relevant = |loss: &Loss| {
            let election = loss.election.as_deref().and_then(parse_election);
            groups.is_empty() || election.is_none_or(|(group, _)| groups.contains(group))
        };
        self.found.into_iter().filter(is_relevant).collect()
    }

    fn leadership(&mut self, group: Name, term: u64) -> &mut Leadership {
        self.leaderships.entry((group, term)).or_default()
    }

    /// Returns the election of the leader before that of `election`.
    fn previous_election(&self, election: &str) -> Option<Name> {
        let (group, term) = parse_election(election)?;
        let mut earlier = self.leaderships.range((group.into(), 0)..(group.into(), term));
        let previous = earlier.next_back().map(|((_, term), _)| *term);
        Some(join(group, previous.unwrap_or(term.saturating_sub(1))))
    }
}

impl Act {
    /// Whether this operation ended early, so that a model call may be billed without a record.
    pub(super) fn is_cut_short(&self) -> bool {
        let Some(error) = &self.error else { return false };
        match self.kind {
            Kind::Model if self.tokens[0] > 0 => false, // Its input tokens were recorded.
            Kind::Model => !is_refusal(error),
            // It assigned a step to another agent, which goes on and exports its own spans.
            Kind::Asked if self.step().is_some() => false,
            _ => self.is_work() && (is_cancellation(error) || self.has_died()),
        }
    }
}

/// Whether an error type is one of hustings, Python or JavaScript for cancelled work.
pub(super) fn is_cancellation(error: &str) -> bool {
    const OWN: [&str; 5] = ["dropped", "work_dropped", "lease_lost", "timed_out", "interrupted"];
    const PARTS: [&str; 3] = ["cancelled", "canceled", "aborterror"];
    let error = error.to_lowercase();
    OWN.contains(&&*error) || PARTS.iter().any(|part| error.contains(part))
}

/// Whether the failure in `span`, which has the text `error`, is the death of a process.
pub(super) fn has_died(span: &Span<'_>, error: &str) -> bool {
    span.attributes.flag("raft.work.died").unwrap_or_else(|| legacy::is_death(error))
}

/// Whether the provider answered with an error, which it does not bill. After any other error, such
/// as a broken stream or an answer that fails validation, the model may have run.
fn is_refusal(error: &str) -> bool {
    const STATUSES: [&str; 10] =
        ["400", "401", "402", "403", "404", "422", "429", "500", "503", "529"];
    const PARTS: [&str; 10] = [
        "authentication",
        "badrequest",
        "httperror",
        "internalserver",
        "notfound",
        "overloaded",
        "permission",
        "ratelimit",
        "resourceexhausted",
        "unavailable",
    ];
    let error = error.to_lowercase().replace('_', "");
    let has_status = |status: &&str| error == *status || error.contains(&format!("code: {status}"));
    STATUSES.iter().any(has_status) || PARTS.iter().any(|part| error.contains(part))
}

fn reports_loss(span: &Span<'_>) -> bool {
    let text = |key| span.attributes.text(key).unwrap_or_default();
    let has_died = || has_died(span, text("raft.work.error"));
    match span.name {
        "raft.work.dropped" | "raft.step.lost" => true,
        "raft.work.failed" => {
            has_died() || matches!(text("raft.work.failure"), "signal" | "stalled")
        }
        "raft.job.failed" => {
            has_died()
                || matches!(text("raft.job.outcome"), "interrupted" | "timed_out" | "unknown")
        }
        _ => false,
    }
}

/// Splits an election id into `cluster/group` and the term.
fn parse_election(election: &str) -> Option<(&str, u64)> {
    let (group, term) = election.rsplit_once('/')?;
    Some((group, term.parse().ok()?))
}

fn join(group: &str, term: u64) -> Name {
    format!("{group}/{term}").as_str().into()
}
