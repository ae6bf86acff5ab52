//! Finds killed or cancelled work in the members' spans, since it may have exported none itself.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use super::{Act, election_id};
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
    /// The losses whose election needs no correction.
    found: BTreeSet<Loss>,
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

/// The groups whose leaders ran agents, each as `cluster/group`.
#[derive(Default)]
struct AgentGroups<'a> {
    all: HashSet<&'a str>,
    /// The groups that ran agents outside scheduled jobs.
    always_working: HashSet<&'a str>,
}

impl Losses {
    /// Reads a span of a member.
    pub(super) fn add(&mut self, span: &Span<'_>, names: &mut Names) {
        let attributes = &span.attributes;
        let election = attributes.text("raft.election.id");
        let Some((group, term)) = election.and_then(election_id::parse) else { return };

        let job = attributes.text("raft.job.name").map(|job| names.get(job));
        if attributes.text("raft.job.due").is_some() {
            self.scheduled_jobs.extend(job.clone());
        }

        if attributes.text("raft.election.outcome") == Some("won") {
            self.add_election(span, names.get(group), term);
        } else if span.name.starts_with("raft.leadership") {
            self.leadership(names.get(group), term).has_ended = true;
        } else if reports_loss(span) {
            let term = attributes.number("raft.term.work").unwrap_or(term);
            let election = Some(names.get(&format!("{group}/{term}")));
            let loss = Loss { at: Moment(span.end), election, job };
            if lacks_outcome(span) {
                self.without_outcome.insert(loss);
            } else {
                self.found.insert(loss);
            }
        }
    }

    fn add_election(&mut self, span: &Span<'_>, group: Name, term: u64) {
        let attributes = &span.attributes;
        self.leadership(group.clone(), term).elected = Some(Moment(span.start));

        if let Some(previous) = attributes.number("raft.term.previous")
            && attributes.text("raft.leader.previous").is_some()
        {
            // A leader that hands over is alive, even if its last spans are not exported yet.
            let is_transfer = attributes.text("raft.election.trigger") == Some("transfer");
            self.leadership(group, previous).has_ended |= is_transfer;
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

        let groups = self.add_leaderships_of(acts);
        self.add_killed_leaders(&groups);

        // An attempt without an outcome is attributed to the leader before the one that found it.
        for loss in &self.without_outcome {
            let election = loss.election.as_ref().and_then(|finder| self.previous_election(finder));
            self.found.insert(Loss { election, ..loss.clone() });
        }

        self.found.into_iter().filter(|loss| groups.may_be_affected_by(loss)).collect()
    }

    /// Adds the leaderships that `acts` name, and returns their groups.
    fn add_leaderships_of<'a>(&mut self, acts: &'a [Act]) -> AgentGroups<'a> {
        let led: HashSet<_> =
            acts.iter().filter_map(|act| Some((act.election.as_ref()?, act.job()))).collect();

        let mut groups = AgentGroups::default();
        for (election, job) in led {
            let Some((group, term)) = election_id::parse(election) else { continue };
            self.leadership(group.into(), term);
            groups.all.insert(group);

            // A death between scheduled runs loses nothing, and one in a run is reported.
            if job.is_none_or(|job| !self.scheduled_jobs.contains(job)) {
                groups.always_working.insert(group);
            }
        }
        groups
    }

    /// A killed leader exports no span of its leadership. The loss is noticed at the next election.
    fn add_killed_leaders(&mut self, groups: &AgentGroups<'_>) {
        let mut next_elected: BTreeMap<&Name, Moment> = BTreeMap::new();
        for ((group, term), leadership) in self.leaderships.iter().rev() {
            if !leadership.has_ended
                && groups.always_working.contains(&**group)
                && let Some(&at) = next_elected.get(group)
            {
                let election = Some(election_id::of(group, *term));
                self.found.insert(Loss { at, election, job: None });
            }
            if let Some(at) = leadership.elected {
                next_elected.insert(group, at);
            }
        }
    }

    fn leadership(&mut self, group: Name, term: u64) -> &mut Leadership {
        self.leaderships.entry((group, term)).or_default()
    }

    /// Returns the election of the leader before that of `election`.
    fn previous_election(&self, election: &str) -> Option<Name> {
        let (group, term) = election_id::parse(election)?;
        let mut earlier = self.leaderships.range((group.into(), 0)..(group.into(), term));
        let previous = earlier.next_back().map(|((_, term), _)| *term);
        Some(election_id::of(group, previous.unwrap_or(term.saturating_sub(1))))
    }
}

impl AgentGroups<'_> {
    fn may_be_affected_by(&self, loss: &Loss) -> bool {
        // If no operation names its election, any group may have made the calls.
        let election = loss.election.as_deref().and_then(election_id::parse);
        self.all.is_empty() || election.is_none_or(|(group, _)| self.all.contains(group))
    }
}

/// Whether the failure in `span`, which has the text `error`, is the death of a process.
pub(super) fn has_died(span: &Span<'_>, error: &str) -> bool {
    span.attributes.flag("raft.work.died").unwrap_or_else(|| legacy::is_death(error))
}

/// Whether a member's span reports that work was killed or cancelled.
fn reports_loss(span: &Span<'_>) -> bool {
    let text = |key| span.attributes.text(key).unwrap_or_default();
    let was_interrupted = match span.name {
        "raft.work.dropped" | "raft.step.lost" => true,
        "raft.work.failed" => matches!(text("raft.work.failure"), "signal" | "stalled"),
        "raft.job.failed" => {
            matches!(text("raft.job.outcome"), "interrupted" | "timed_out" | "unknown")
        }
        _ => return false,
    };
    was_interrupted || has_died(span, text("raft.work.error"))
}

/// Whether a member's span reports an attempt that a former leader left without an outcome.
fn lacks_outcome(span: &Span<'_>) -> bool {
    span.name == "raft.step.lost" || span.attributes.text("raft.job.outcome") == Some("unknown")
}
