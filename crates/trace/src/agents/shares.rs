//! Divides the duration of an agent request into time without a leader, working, queued and other.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use serde_json::{Value, json};

use super::request::takeovers;
use super::{Act, Ancestors, Kind, Request, covered};
use crate::OrderBy;
use crate::moment::spoken;

type Interval = (u64, u64);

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

impl Request {
    /// Splits the request's duration into time queued, without a leader, working, and other.
    #[must_use]
    pub fn shares(&self) -> Shares {
        let (from, until) = (self.from.0, self.from.after(self.lasted).0);
        let intervals_of = |wanted: fn(&Act) -> bool| {
            self.acts.iter().filter(|act| wanted(act)).map(|act| (act.start, act.end)).collect()
        };

        // `add` returns only the time that no earlier call covered, so the order sets the priority.
        let (mut all, mut counted) = (Vec::new(), 0);
        let mut add = |intervals: Vec<Interval>| {
            all.extend(intervals.into_iter().map(|(start, end)| (start.max(from), end.min(until))));
            let total = covered(&mut all);
            Duration::from_nanos(total - std::mem::replace(&mut counted, total))
        };
        let no_leader = add(intervals_of(Act::is_leaderless));
        let working = add(self.work());
        let queued = add(queueing(&self.acts));
        Shares {
            queued,
            no_leader,
            working,
            other: self.lasted.saturating_sub(queued + no_leader + working),
            other_waits: add(intervals_of(|act| act.kind == Kind::Waited)),
            unknown_gaps: self.unknown_gaps(),
        }
    }

    /// Whether this is a task that waits for a step when the input ends.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        self.task.is_some()
            && !self.acts.iter().any(|act| act.kind == Kind::Reported)
            && queueing(&self.acts).last().is_some_and(|(_, end)| *end == u64::MAX)
    }

    /// Returns the intervals of work, without waits. A leader's own step counts only until the
    /// leadership is lost, because a paused leader closes the step's span late.
    fn work(&self) -> Vec<Interval> {
        let is_work = |act: &&Act| matches!(act.kind, Kind::Worked | Kind::Model | Kind::Tool);
        // The time between a workflow's calls is coordination.
        let works = self.acts.iter().filter(is_work).filter(|act| !act.is_workflow());

        // The times at which the leader was lost or replaced.
        let mut elections = HashSet::new();
        let changes = self.acts.iter().filter(|act| {
            let is_new = act.election.as_ref().is_some_and(|election| elections.insert(election));
            act.is_leaderless() || is_new && elections.len() > 1
        });
        let changes: Vec<u64> = changes.map(|act| act.start).collect();
        let waits = self.acts.iter().filter(|act| act.kind == Kind::Waited && !act.is_stall());
        if changes.is_empty() && waits.clone().next().is_none() {
            return works.map(|act| (act.start, act.end)).collect();
        }

        // A wait is a hole in the work of every act above it.
        let ancestors = Ancestors::of(&self.acts);
        let mut holes: HashMap<(u128, u64), Vec<&Act>> = HashMap::new();
        for wait in waits {
            ancestors.chain(wait).for_each(|act| holes.entry(act.key()).or_default().push(wait));
        }

        let mut intervals = Vec::new();
        for act in works {
            let step = ancestors.find(act, |act| act.is_local_step().then_some(act.start));
            let change = step.and_then(|at| changes.get(changes.partition_point(|it| *it <= at)));
            let (mut start, end) = (act.start, change.map_or(act.end, |at| act.end.min(*at)));
            for hole in holes.get(&act.key()).into_iter().flatten() {
                intervals.push((start, end.min(hole.start)));
                start = start.max(hole.end);
            }
            intervals.push((start, end));
        }
        // A killed leader's step has no span.
        intervals.extend(self.repeated_steps().iter().filter_map(|step| step.lost_interval()));
        intervals
    }
}

/// Returns the times in the queue. The last ends at `u64::MAX` if the task still waits.
fn queueing(acts: &[Act]) -> Vec<Interval> {
    let unknown = takeovers(acts).filter(|(before, _)| !before.iter().any(Act::is_stall));
    let unknown: HashSet<_> = unknown.map(|(_, act)| act.key()).collect();

    // `since` is the time from which the task has been ready for its next step.
    let (mut intervals, mut since) = (Vec::new(), None::<u64>);
    for act in acts {
        match act.kind {
            // No span records a stall, so the former leader may have worked on it until then.
            Kind::Resumed if unknown.contains(&act.key()) => since = Some(act.start),
            Kind::Announced | Kind::Resumed => since = since.or(Some(act.start)),
            Kind::Waited if act.is_leaderless() => {
                since = Some(since.map_or(act.end, |since| since.min(act.end)));
            }
            Kind::Reported => since = None,
            _ => {
                let ready = since.take_if(|since| *since <= act.start);
                intervals.extend(ready.map(|since| (since, act.start)));
                if act.task.is_some() && act.step().is_some() && act.has_own_error() {
                    since = Some(act.end);
                }
            }
        }
    }
    intervals.extend(since.map(|since| (since, u64::MAX)));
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
        let [queued, no_leader, working, other] = self.parts().map(|part| part.as_secs_f64());
        json!({ "queued_s": queued, "no_leader_s": no_leader, "working_s": working, "other_s": other })
    }

    fn parts(&self) -> [Duration; 4] {
        [self.queued, self.no_leader, self.working, self.other]
    }

    /// Rounds by the largest remainder, so that the sum is 100.
    fn percentages(&self) -> Option<[u128; 4]> {
        let parts = self.parts().map(|part| part.as_nanos());
        let whole = Some(parts.iter().sum::<u128>()).filter(|whole| *whole > 0)?;
        let (mut percentages, mut order) = (parts.map(|part| part * 100 / whole), [0, 1, 2, 3]);
        order.order_by_key(|at| std::cmp::Reverse(parts[*at] * 100 % whole));
        let missing = 100 - percentages.iter().sum::<u128>();
        order.into_iter().zip(0..missing).for_each(|(at, _)| percentages[at] += 1);
        Some(percentages)
    }
}

/// `queued 6.90 s (69 %), working 3.00 s (30 %), other 100 ms (1 %)`. Empty parts are left out.
impl fmt::Display for Shares {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(percentages) = self.percentages() else { return f.write_str("no time recorded") };
        let parts = ["queued", "no leader", "working", "other"].into_iter().zip(self.parts());
        let parts = parts.zip(percentages).filter(|((_, part), _)| !part.is_zero());
        let text = |((name, part), share)| format!("{name} {} ({share} %)", spoken(part));
        f.write_str(&parts.map(text).collect::<Vec<_>>().join(", "))?;
        match self.unknown_gaps {
            0 => Ok(()),
            _ => f.write_str(", which includes an unknown time without a leader"),
        }
    }
}
