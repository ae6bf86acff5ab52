//! Divides the duration of an agent request into time without a leader, working, queued and other.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::act::SpanKey;
use super::intervals::{Interval, covered};
use super::takeovers::takeovers;
use super::{Act, Ancestors, Kind, Request};
use crate::OrderBy;
use crate::moment::spoken;

/// The duration of one or more agent requests, split by what they were doing. Time that fits
/// several fields counts only in the first of `no_leader`, `working`, `queued` and `other`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Shares {
    /// A task waited for its first step, for its next step after a failover, or for a retry.
    pub queued: Duration,
    /// A task had no leader.
    pub no_leader: Duration,
    /// An agent, a model or a tool worked.
    pub working: Duration,
    /// Coordination, `wait` spans, and time that the trace does not explain.
    pub other: Duration,
    /// The part of `other` that `Kind::Waited` acts cover. `merge` does not add it up.
    pub(super) other_waits: Duration,
    /// The number of leader changes whose time without a leader was not recorded.
    unknown_gaps: usize,
}

/// The time of a request that the shares so far cover.
struct Coverage {
    bounds: Interval,
    intervals: Vec<Interval>,
    total: Duration,
}

impl Request {
    /// Splits the request's duration into time queued, without a leader, working, and other.
    #[must_use]
    pub fn shares(&self) -> Shares {
        let bounds = Interval { start: self.from.0, end: self.from.after(self.lasted).0 };
        let mut coverage = Coverage { bounds, intervals: Vec::new(), total: Duration::ZERO };

        // The order of these steps sets the priority of the shares.
        let no_leader = coverage.add(self.intervals_of(Act::is_leaderless));
        let working = coverage.add(self.work());
        let queued = coverage.add(queueing(&self.acts));
        let other_waits = coverage.add(self.intervals_of(|act| act.kind == Kind::Waited));

        Shares {
            queued,
            no_leader,
            working,
            other: self.lasted.saturating_sub(queued + no_leader + working),
            other_waits,
            unknown_gaps: self.unknown_gaps(),
        }
    }

    /// Whether this is a task that waits for a step when the input ends.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        self.task.is_some()
            && !self.is_reported()
            && queueing(&self.acts).last().is_some_and(|last| last.end == u64::MAX)
    }

    fn intervals_of(&self, is_wanted: fn(&Act) -> bool) -> impl Iterator<Item = Interval> {
        self.acts.iter().filter(move |act| is_wanted(act)).map(Act::interval)
    }

    /// Returns the intervals of work, without waits.
    fn work(&self) -> Vec<Interval> {
        let changes = leader_changes(&self.acts);
        if changes.is_empty() && !self.acts.iter().any(is_wait_of_agent) {
            return self.intervals_of(counts_as_working).collect();
        }

        // A wait is a hole in the work of every act above it.
        let ancestors = Ancestors::of(&self.acts);
        let mut holes: HashMap<SpanKey, Vec<&Act>> = HashMap::new();
        for wait in self.acts.iter().filter(|act| is_wait_of_agent(act)) {
            for act in ancestors.chain(wait) {
                holes.entry(act.key()).or_default().push(wait);
            }
        }

        let mut intervals = Vec::new();
        for act in self.acts.iter().filter(|act| counts_as_working(act)) {
            let end = end_of_work(act, &ancestors, &changes);
            let mut start = act.start;
            for hole in holes.get(&act.key()).into_iter().flatten() {
                intervals.push(Interval { start, end: end.min(hole.start) });
                start = start.max(hole.end);
            }
            intervals.push(Interval { start, end });
        }

        // A killed leader's step has no span.
        intervals.extend(self.repeated_steps().iter().filter_map(|step| step.lost_interval()));
        intervals
    }
}

impl Coverage {
    /// Adds `intervals`, and returns the time in them that was not covered before.
    fn add(&mut self, intervals: impl IntoIterator<Item = Interval>) -> Duration {
        self.intervals.extend(intervals.into_iter().map(|it| it.within(self.bounds)));
        let before = self.total;
        self.total = covered(&mut self.intervals);
        self.total - before
    }
}

fn counts_as_working(act: &Act) -> bool {
    // The time between a workflow's calls is coordination.
    matches!(act.kind, Kind::Worked | Kind::Model | Kind::Tool) && !act.is_workflow()
}

fn is_wait_of_agent(act: &Act) -> bool {
    act.kind == Kind::Waited && !act.is_stall()
}

/// Returns the times at which the leader was lost or replaced, in order.
fn leader_changes(acts: &[Act]) -> Vec<u64> {
    let mut elections = HashSet::new();
    let mut changes = Vec::new();
    for act in acts {
        let is_new = act.election.as_ref().is_some_and(|election| elections.insert(election));
        let is_successor = is_new && elections.len() > 1;
        if act.is_leaderless() || is_successor {
            changes.push(act.start);
        }
    }
    changes
}

/// A leader's own step, and the work within it, counts only until the leadership is lost, because a
/// paused leader closes the step's span late.
fn end_of_work<'a>(act: &'a Act, ancestors: &Ancestors<'a>, leader_changes: &[u64]) -> u64 {
    let local_step = ancestors.find(act, |act| act.is_local_step().then_some(act));
    let Some(step) = local_step else { return act.end };

    let next = leader_changes.partition_point(|change| *change <= step.start);
    leader_changes.get(next).map_or(act.end, |change| act.end.min(*change))
}

/// Returns the times in the queue. The last ends at `u64::MAX` if the task still waits.
fn queueing(acts: &[Act]) -> Vec<Interval> {
    let after_unknown_gap: HashSet<SpanKey> = takeovers(acts)
        .filter(|takeover| takeover.stall().is_none())
        .map(|takeover| takeover.resumption.key())
        .collect();

    // The time from which the task has been ready for its next step.
    let mut ready_since: Option<u64> = None;
    let mut intervals = Vec::new();
    for act in acts {
        match act.kind {
            // No span records a stall, so the former leader may have worked on it until then.
            Kind::Resumed if after_unknown_gap.contains(&act.key()) => {
                ready_since = Some(act.start);
            }
            Kind::Announced | Kind::Resumed => ready_since = ready_since.or(Some(act.start)),
            Kind::Waited if act.is_leaderless() => {
                ready_since = Some(ready_since.map_or(act.end, |since| since.min(act.end)));
            }
            Kind::Reported => ready_since = None,
            _ => {
                if let Some(start) = ready_since.take_if(|since| *since <= act.start) {
                    intervals.push(Interval { start, end: act.start });
                }

                // A failed step waits for its retry.
                if act.task.is_some() && act.step().is_some() && act.has_own_error() {
                    ready_since = Some(act.end);
                }
            }
        }
    }

    if let Some(start) = ready_since {
        intervals.push(Interval { start, end: u64::MAX });
    }
    intervals
}

impl Shares {
    /// Adds each duration in `more`, the time breakdown of another request, to this breakdown.
    pub fn merge(&mut self, more: &Shares) {
        self.queued = self.queued.saturating_add(more.queued);
        self.no_leader = self.no_leader.saturating_add(more.no_leader);
        self.working = self.working.saturating_add(more.working);
        self.other = self.other.saturating_add(more.other);
        self.unknown_gaps += more.unknown_gaps;
    }

    /// Returns a JSON object of seconds: `queued_s`, `no_leader_s`, `working_s` and `other_s`.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "queued_s": self.queued.as_secs_f64(),
            "no_leader_s": self.no_leader.as_secs_f64(),
            "working_s": self.working.as_secs_f64(),
            "other_s": self.other.as_secs_f64(),
        })
    }

    /// Returns each share with its name in text.
    fn parts(&self) -> [(&'static str, Duration); 4] {
        [
            ("queued", self.queued),
            ("no leader", self.no_leader),
            ("working", self.working),
            ("other", self.other),
        ]
    }

    /// Returns the percentage of each of the `parts`, or `None` if all are zero.
    fn percentages(&self) -> Option<[u128; 4]> {
        let nanos = self.parts().map(|(_, part)| part.as_nanos());
        let whole: u128 = nanos.iter().sum();
        if whole == 0 {
            return None;
        }

        // Round down, and then round up those with the largest remainders until the sum is 100.
        let mut percentages = nanos.map(|part| part * 100 / whole);
        let missing = 100 - percentages.iter().sum::<u128>();
        let mut by_remainder = [0, 1, 2, 3];
        by_remainder.order_by_key(|at| Reverse(nanos[*at] * 100 % whole));
        for at in by_remainder.into_iter().take(missing as usize) {
            percentages[at] += 1;
        }
        Some(percentages)
    }
}

/// `queued 6.90 s (69 %), working 3.00 s (30 %), other 100 ms (1 %)`. Empty parts are left out.
impl fmt::Display for Shares {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(percentages) = self.percentages() else { return f.write_str("no time recorded") };

        let mut texts = Vec::new();
        for ((name, part), percent) in self.parts().into_iter().zip(percentages) {
            if !part.is_zero() {
                texts.push(format!("{name} {} ({percent} %)", spoken(part)));
            }
        }
        f.write_str(&texts.join(", "))?;

        if self.unknown_gaps > 0 {
            f.write_str(", which includes an unknown time without a leader")?;
        }
        Ok(())
    }
}
