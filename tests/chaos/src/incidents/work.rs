//! Derives leaderships and outages from the work's histories.

use std::collections::BTreeMap;
use std::time::Duration;

use super::truth::Outage;
use super::{HEARTBEAT, SIGN_OF_LIFE};
use crate::checker::Life;
use crate::history::Entry;
use crate::member::EXPORT_DELAY;
use crate::monotonic::nanos;
use crate::work::TICK;

/// A leader whose work has not asked its guard for this long at the end has stopped working.
const IDLE_MAX: Duration = Duration::from_millis(300);

/// The work under one fence. Times are [`crate::monotonic::now`].
#[derive(Debug, Clone)]
pub struct Leadership {
    pub member: String,
    pub fence: u64,
    pub first: u64,
    pub last: u64,
    /// When its process no longer took itself for the leader, was paused, or had ended.
    ended: u64,
}

/// All lives of an incident, from its first start to its end.
pub struct Work<'a> {
    lives: &'a [Life],
    origin: u64,
    end: u64,
    pub leaderships: Vec<Leadership>,
}

/// Returns the member of a life, which is one process: `a.2` is the second of `a`.
pub fn member(life: &Life) -> &str {
    life.name.split('.').next().unwrap_or_default()
}

impl<'a> Work<'a> {
    pub fn new(lives: &'a [Life], origin: u64, end: u64) -> Work<'a> {
        // Find the first and the last successful lease check under each fence.
        let mut by_fence = BTreeMap::new();
        for life in lives {
            for entry in life.entries.iter().filter(|entry| entry.at() <= end) {
                let Entry::Yes { fence, after, .. } = *entry else { continue };
                let (_life, _first, last) = by_fence.entry(fence).or_insert((life, after, after));
                *last = after;
            }
        }

        // After that check, a leadership lasts until its process learns of a change of leader, exits
        // or is paused. The work records once in a `TICK`, so the end may be that much later.
        let leadership = |(fence, (life, first, last)): (u64, (&Life, u64, u64))| {
            let knows = life.entries.iter().filter(|entry| matches!(entry, Entry::Knows { .. }));
            let changes = knows.chain(life.entries.last()).map(Entry::at);
            let ends = changes.chain(life.stops.iter().map(|stop| stop.from));
            let ended = ends.filter(|at| *at >= last).min().unwrap_or(last) + nanos(TICK);
            Leadership { member: member(life).to_owned(), fence, first, last, ended }
        };
        Work { lives, origin, end, leaderships: by_fence.into_iter().map(leadership).collect() }
    }

    /// Seconds since the first start.
    pub fn seconds(&self, at: u64) -> f64 {
        between(self.origin, at)
    }

    /// Returns the leadership whose work ran at the end.
    pub fn leader(&self) -> Option<&Leadership> {
        self.leaderships.last().filter(|it| it.last + nanos(IDLE_MAX) > self.end)
    }

    /// Returns the outage before the first leader. Its lower bound counts from when all first lives
    /// had written an entry.
    pub fn bootstrap(&self) -> Outage {
        let first_lives = self.lives.iter().filter(|life| life.name.ends_with(".1"));
        let started = first_lives.filter_map(|life| life.entries.first()).map(Entry::at).max();
        self.outage(self.origin, started.unwrap_or(self.origin), 0, self.leaderships.first())
    }

    /// The time after each leadership that has ended.
    pub fn outages(&self, has_leader_at_end: bool) -> Vec<Outage> {
        let ended = self.leaderships.len().saturating_sub(usize::from(has_leader_at_end));
        let after = |(at, it): (usize, &Leadership)| {
            self.outage(it.last, it.ended, it.fence, self.leaderships.get(at + 1))
        };
        self.leaderships[..ended].iter().enumerate().map(after).collect()
    }

    /// Bounds the outage after the leader with `fence`. It lasted at least until a member knew a
    /// later leader, and at most until the next work began.
    fn outage(
        &self,
        earliest_start: u64,
        latest_start: u64,
        fence: u64,
        next: Option<&Leadership>,
    ) -> Outage {
        let (min_s, max_s) = match next {
            Some(next) => {
                let entries = self.lives.iter().flat_map(|life| &life.entries);
                let known = entries.filter_map(|entry| match *entry {
                    Entry::Knows { term, at } if term > fence => Some(at),
                    _ => None,
                });
                (
                    between(latest_start, known.fold(next.first, u64::min)),
                    between(earliest_start, next.first),
                )
            }
            // The evidence may end one sign of life before it was copied.
            None => {
                let recorded = self.end.saturating_sub(nanos(SIGN_OF_LIFE + EXPORT_DELAY));
                (between(latest_start, recorded), between(earliest_start, self.end))
            }
        };
        Outage { from_s: self.seconds(earliest_start), min_s, max_s, is_over: next.is_some() }
    }

    /// Whether a heartbeat reached this member shortly before the end.
    pub fn hears(&self, name: &str) -> bool {
        let recent = self.end.saturating_sub(nanos(HEARTBEAT * 5))..=self.end;
        let lives = self.lives.iter().filter(|life| member(life) == name);
        let mut entries = lives.flat_map(|life| &life.entries);
        entries.any(|entry| matches!(entry, Entry::Heard { at } if recent.contains(at)))
    }

    /// Describes each stall longer than a heartbeat that the harness did not inject.
    pub fn stalls(&self) -> Vec<String> {
        let of_life = |life: &'a Life| {
            life.entries.iter().filter_map(move |entry| {
                let Entry::Gap { from, to } = *entry else { return None };
                let overlaps =
                    life.stops.iter().map(|it| it.to.min(to).saturating_sub(it.from.max(from)));
                let unasked = (to - from).saturating_sub(overlaps.sum());
                let name = &life.name;
                let length = between(0, unasked);
                let at = self.seconds(from);
                (to < self.end && unasked > nanos(HEARTBEAT))
                    .then(|| format!("{name} stalled for {length:.2} s at {at:.1} s"))
            })
        };
        self.lives.iter().flat_map(of_life).collect()
    }
}

/// Seconds from one moment to another, and 0 if that is earlier.
pub fn between(from: u64, to: u64) -> f64 {
    Duration::from_nanos(to.saturating_sub(from)).as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::Span;

    const S: u64 = 1_000_000_000;

    fn life(name: &str, entries: Vec<Entry>, stops: Vec<Span>) -> Life {
        Life { name: name.to_owned(), clock: None, entries, stops }
    }

    fn yes(fence: u64, at: u64) -> Entry {
        Entry::Yes { fence, before: at, after: at }
    }

    #[test]
    fn an_outage_lies_between_the_time_without_a_leader_and_that_without_work() {
        let paused = vec![Span { from: 5 * S, to: 9 * S }];
        let lives = [
            life(
                "a.1",
                vec![yes(1, S), yes(1, 5 * S), Entry::Knows { term: 2, at: 9 * S }],
                paused,
            ),
            life(
                "b.1",
                vec![Entry::Knows { term: 2, at: 7 * S }, yes(2, 8 * S), yes(2, 10 * S)],
                vec![],
            ),
        ];
        let led = Work::new(&lives, 0, 10 * S);
        assert_eq!(led.leader().map(|it| it.member.as_str()), Some("b"));
        assert_eq!(
            led.outages(true),
            [Outage { from_s: 5.0, min_s: 1.98, max_s: 3.0, is_over: true }]
        );
        let later = Work::new(&lives, 0, 30 * S);
        assert!(later.leader().is_none());
        assert_eq!(later.outages(false)[1].to_string(), "14.78 to 20.00 s, not over");
    }

    #[test]
    fn only_a_stall_that_was_not_injected_is_a_disturbance() {
        let gaps = vec![Entry::Gap { from: S, to: 3 * S }, Entry::Gap { from: 5 * S, to: 6 * S }];
        let lives = [life("a.1", gaps, vec![Span { from: S, to: 3 * S }])];
        assert_eq!(Work::new(&lives, 0, 9 * S).stalls(), ["a.1 stalled for 1.00 s at 5.0 s"]);
    }
}
