//! How often a leader sends heartbeats: as often as the user permits while nothing is late, and at
//! the configured interval as soon as something is.
//!
//! Quick heartbeats have a dead leader noticed sooner, and shorten the promises that its successor
//! has to wait for. They also leave less room to a machine or a network that stumbles, and then cost
//! elections. So each stumble doubles the time without one that comes before the next attempt, and
//! an hour without any halves it again: over a long time, there is no more than about one an hour.
//! Until all are forgiven, the shortest interval is longer by half.
//!
//! Who has just followed a quick leader, and has seen no stumble, need not find all that out again.

use std::time::Duration;

use crate::event::{Event, EventKind, Revocation, Trigger};
use crate::message::RequestKind;
use crate::node::{Input, Node};
use crate::types::Time;

const STABLE_PERIOD_MIN: Duration = Duration::from_secs(10);
/// For how long such a successor watches its own heartbeats.
const SUCCESSOR_STABLE_PERIOD: Duration = Duration::from_secs(1);
const STABLE_PERIOD_MAX: Duration = Duration::from_secs(3600);
/// An interval is at least so many times as long as anything was late.
const DELAY_FACTOR: u32 = 5;

/// What one group has seen of its heartbeats.
#[derive(Debug)]
pub(crate) struct Pace {
    fastest: Duration,
    stable_period: StablePeriod,
    stable_since: Time,
    /// The latest that a heartbeat or its answer was since then.
    delay_max: Duration,
    /// When the newest round of this leadership was sent.
    round: Option<Time>,
    /// The leader goes faster than configured.
    is_shortened: bool,
    /// When that was so last.
    shortened_at: Option<Time>,
}

/// For how long nothing must have been late before heartbeats become faster.
#[derive(Debug)]
struct StablePeriod {
    length: Duration,
    /// When it changed last.
    since: Time,
}

impl Pace {
    /// `None` if the user permits no other interval than the configured one.
    pub(crate) fn of(node: &Node) -> Option<Pace> {
        Some(Pace {
            fastest: node.config().fastest_heartbeat?,
            stable_period: StablePeriod { length: STABLE_PERIOD_MIN, since: Time::ZERO },
            stable_since: Time::ZERO,
            delay_max: Duration::ZERO,
            round: None,
            is_shortened: false,
            shortened_at: None,
        })
    }

    /// Before a step: how long an answer has been under way.
    pub(crate) fn record_input(&mut self, now: Time, input: &Input) {
        if let (Some(sent), Input::Reply(reply)) = (self.round, input)
            && reply.kind == RequestKind::AppendEntries
        {
            // The answer to a record waits for a disk.
            self.delay_max =
                self.delay_max.max(now.since(sent).saturating_sub(reply.processing_time));
        }
    }

    /// After a step: whether a round of heartbeats left in time, and what a short promise has cost.
    pub(crate) fn record_output(&mut self, now: Time, node: &Node, events: &[Event]) {
        let is_setback = |event: &Event| {
            matches!(
                event.kind,
                EventKind::ElectionStarted { trigger: Trigger::ElectionTimeout, .. }
                    | EventKind::GuardRevoked { cause: Revocation::LeaseLapsed, .. }
            )
        };
        let (timing, sent) = (node.timing(), node.heartbeats_sent_at());
        let is_shortened = timing.heartbeat < node.config().timing.heartbeat;
        // Nothing has happened to a follower but a heartbeat: the same leader has stumbled.
        let has_slowed = !is_shortened && sent.is_none() && events.is_empty();
        if self.is_shortened && (has_slowed || events.iter().any(is_setback)) {
            self.record_setback(now);
        }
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
        let succeeds = self.shortened_at.is_some_and(|at| now.since(at) < SUCCESSOR_STABLE_PERIOD);
        self.stable_since = match succeeds && !self.stable_period.is_extended() {
            true => now.before(STABLE_PERIOD_MIN - SUCCESSOR_STABLE_PERIOD),
            false => now,
        };
        self.delay_max = Duration::ZERO;
    }

    fn record_setback(&mut self, now: Time) {
        self.stable_period.grow(now);
        (self.stable_since, self.delay_max) = (now, Duration::ZERO);
    }

    /// The interval that the leader should go to.
    pub(crate) fn change(&mut self, now: Time, node: &Node) -> Option<Input> {
        self.round?;
        let (configured, current) = (node.config().timing.heartbeat, node.timing().heartbeat);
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
        (self.stable_since, self.delay_max) = (now, Duration::ZERO);
        let is_worth_it = interval < current * 3 / 4 || interval > current * 5 / 4;
        is_worth_it.then_some(Input::Pace(interval))
    }
}

impl StablePeriod {
    fn is_extended(&self) -> bool {
        self.length > STABLE_PERIOD_MIN
    }

    /// Something stumbled.
    fn grow(&mut self, now: Time) {
        *self = StablePeriod { length: (self.length * 2).min(STABLE_PERIOD_MAX), since: now };
    }

    /// Does nothing unless all went well for an hour.
    fn shrink(&mut self, now: Time) {
        if now.since(self.since) >= STABLE_PERIOD_MAX {
            *self = StablePeriod { length: (self.length / 2).max(STABLE_PERIOD_MIN), since: now };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn the_stable_period_limits_setbacks_to_one_an_hour_and_recovers() {
        let mut stable_period = StablePeriod { length: STABLE_PERIOD_MIN, since: Time::ZERO };
        let (mut now, mut setbacks) = (Time::ZERO, 0);
        // The worst machine stumbles whenever heartbeats have just become faster.
        while now.since(Time::ZERO) < 24 * HOUR {
            now = now + stable_period.length;
            stable_period.shrink(now);
            stable_period.grow(now);
            setbacks += 1;
        }
        assert!(setbacks <= 24 + 9, "{setbacks} in a day");
        assert_eq!(stable_period.length, HOUR);
        for _ in 0..9 {
            now = now + HOUR;
            stable_period.shrink(now);
        }
        assert_eq!(stable_period.length, STABLE_PERIOD_MIN);
    }
}
