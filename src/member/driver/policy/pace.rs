//! Adapts the leader's heartbeat interval: as short as the user permits while nothing is late, and
//! back to the configured one as soon as something is.
//!
//! A short interval detects a dead leader sooner, and shortens the lease grants that a successor
//! waits for. It also turns delays into elections. So each setback (a late heartbeat, a timeout or
//! a lapsed lease) doubles the stable period required before the next attempt, and an hour without
//! one halves it. That allows about one setback an hour. While the period is extended, the shortest
//! interval is longer by half. A successor to a fast leader waits less if it saw no setback.

use std::time::Duration;

use crate::raft::event::{Event, EventKind, Revocation, Trigger};
use crate::raft::message::RequestKind;
use crate::raft::node::{Input, Node};
use crate::raft::types::Time;

const STABLE_PERIOD_MIN: Duration = Duration::from_secs(10);
/// The stable period for a new leader whose predecessor had just used a shortened interval.
const SUCCESSOR_STABLE_PERIOD: Duration = Duration::from_secs(1);
const STABLE_PERIOD_MAX: Duration = Duration::from_hours(1);
/// The interval is at least this multiple of the longest observed delay.
const DELAY_FACTOR: u32 = 5;

#[derive(Debug)]
pub(crate) struct Pace {
    /// The shortest interval that the user permits.
    fastest: Duration,
    stable_period: StablePeriod,
    stable_since: Time,
    /// The longest delay of a heartbeat or its reply since `stable_since`.
    delay_max: Duration,
    /// When this leader last sent heartbeats to all followers (a *round*); `None` unless it leads.
    round: Option<Time>,
    is_shortened: bool,
    /// An input other than a tick has come since the last `change`. A tick has just sent a round,
    /// so the interval changes only after its replies.
    has_news: bool,
    /// The time of the latest step after which the interval was shorter than the configured one.
    shortened_at: Option<Time>,
}

/// The time without delays that is required before the interval is shortened.
#[derive(Debug)]
struct StablePeriod {
    length: Duration,
    since: Time,
}

impl Pace {
    /// Returns `None` if adaptive heartbeats are off.
    pub(crate) fn of(node: &Node) -> Option<Pace> {
        Some(Pace {
            fastest: node.config().fastest_heartbeat?,
            stable_period: StablePeriod { length: STABLE_PERIOD_MIN, since: Time::ZERO },
            stable_since: Time::ZERO,
            delay_max: Duration::ZERO,
            round: None,
            is_shortened: false,
            has_news: false,
            shortened_at: None,
        })
    }

    /// Records the delay of a reply. Call before the step.
    pub(crate) fn record_input(&mut self, now: Time, input: &Input) {
        self.has_news |= !matches!(input, Input::Tick);
        if let (Some(sent), Input::Reply(reply)) = (self.round, input)
            && reply.kind == RequestKind::AppendEntries
        {
            // Subtract the time that the follower waited for its disk.
            self.delay_max =
                self.delay_max.max(now.since(sent).saturating_sub(reply.processing_time));
        }
    }

    /// Records late rounds and setbacks. Call after the step.
    pub(crate) fn record_output(&mut self, now: Time, node: &Node, events: &[Event]) {
        let timing = node.timing();
        let sent = node.heartbeats_sent_at();
        let is_shortened = timing.heartbeat < node.config().timing.heartbeat;

        // A follower uses its leader's interval. If that is back at the configured one without any
        // event, such as an election, the leader has had a setback.
        let has_slowed = !is_shortened && sent.is_none() && events.is_empty();
        if self.is_shortened && (has_slowed || events.iter().any(is_setback)) {
            self.record_setback(now);
        }

        // A new round shows the delay of the one before. Without a quorum's answer, all of the time
        // between them counts.
        match (self.round, sent) {
            (Some(before), Some(sent)) if sent > before => {
                let pause = sent.since(before);
                let is_answered = node.quorum_contact() >= Some(before);
                let late = if is_answered { pause.saturating_sub(timing.heartbeat) } else { pause };
                self.delay_max = self.delay_max.max(late);
            }
            (None, Some(_)) => self.begin_to_lead(now),
            _ => {}
        }

        self.round = sent;
        self.is_shortened = is_shortened;
        if is_shortened {
            self.shortened_at = Some(now);
        }
    }

    fn begin_to_lead(&mut self, now: Time) {
        let follows_fast_leader =
            self.shortened_at.is_some_and(|at| now.since(at) < SUCCESSOR_STABLE_PERIOD);
        self.stable_since = if follows_fast_leader && !self.stable_period.is_extended() {
            // Backdated, so that only the successor's period remains.
            now.before(STABLE_PERIOD_MIN - SUCCESSOR_STABLE_PERIOD)
        } else {
            now
        };
        self.delay_max = Duration::ZERO;
    }

    fn record_setback(&mut self, now: Time) {
        self.stable_period.grow(now);
        self.stable_since = now;
        self.delay_max = Duration::ZERO;
    }

    /// Returns the input that changes the leader's interval, if it should change.
    pub(crate) fn change(&mut self, now: Time, node: &Node) -> Option<Input> {
        // Only a leader has a round.
        if !std::mem::take(&mut self.has_news) || self.round.is_none() {
            return None;
        }
        let configured = node.config().timing.heartbeat;
        let current = node.timing().heartbeat;

        if self.is_shortened && self.delay_max > current / 2 {
            self.record_setback(now);
            return Some(Input::Pace(configured));
        }

        self.stable_period.shrink(now);
        if now.since(self.stable_since) < self.stable_period.length {
            return None;
        }

        let penalty =
            if self.stable_period.is_extended() { self.fastest / 2 } else { Duration::ZERO };
        let interval = (self.delay_max * DELAY_FACTOR).max(self.fastest + penalty).min(configured);
        self.stable_since = now;
        self.delay_max = Duration::ZERO;

        // A change of up to a quarter is not made.
        let is_worth_it = interval < current * 3 / 4 || interval > current * 5 / 4;
        is_worth_it.then_some(Input::Pace(interval))
    }
}

impl StablePeriod {
    fn is_extended(&self) -> bool {
        self.length > STABLE_PERIOD_MIN
    }

    fn grow(&mut self, now: Time) {
        *self = StablePeriod { length: (self.length * 2).min(STABLE_PERIOD_MAX), since: now };
    }

    /// Halves the period after an hour without a change.
    fn shrink(&mut self, now: Time) {
        if now.since(self.since) >= STABLE_PERIOD_MAX {
            *self = StablePeriod { length: (self.length / 2).max(STABLE_PERIOD_MIN), since: now };
        }
    }
}

fn is_setback(event: &Event) -> bool {
    matches!(
        event.kind,
        EventKind::ElectionStarted { trigger: Trigger::ElectionTimeout, .. }
            | EventKind::GuardRevoked { cause: Revocation::LeaseLapsed, .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    #[test]
    fn the_stable_period_limits_setbacks_to_one_an_hour_and_recovers() {
        let mut stable_period = StablePeriod { length: STABLE_PERIOD_MIN, since: Time::ZERO };
        let mut now = Time::ZERO;
        let mut setbacks = 0;
        // The worst case: a setback each time that the interval has just been shortened.
        while now.since(Time::ZERO) < 24 * HOUR {
            now = now + stable_period.length;
            stable_period.shrink(now);
            stable_period.grow(now);
            setbacks += 1;
        }
        assert!(setbacks <= 24 + 9, "{setbacks} in a day"); // 9 doublings take 10 s to an hour.
        assert_eq!(stable_period.length, HOUR);
        for _ in 0..9 {
            now = now + HOUR;
            stable_period.shrink(now);
        }
        assert_eq!(stable_period.length, STABLE_PERIOD_MIN);
    }
}
