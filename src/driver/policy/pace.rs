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

const PATIENCE_MIN: Duration = Duration::from_secs(10);
/// For how long such a successor watches its own heartbeats.
const PATIENCE_OF_SUCCESSOR: Duration = Duration::from_secs(1);
const PATIENCE_MAX: Duration = Duration::from_secs(3600);
/// An interval is at least so many times as long as anything was late.
const ROOM: u32 = 5;

/// What one group has seen of its heartbeats.
#[derive(Debug)]
pub(crate) struct Pace {
    fastest: Duration,
    patience: Patience,
    even_since: Time,
    /// The latest that a heartbeat or its answer was since then.
    latest: Duration,
    /// When the newest round of this leadership was sent.
    round: Option<Time>,
    /// The leader goes faster than configured.
    is_hurried: bool,
    /// When that was so last.
    hurried_at: Option<Time>,
}

/// For how long nothing must have been late before heartbeats become faster.
#[derive(Debug)]
struct Patience {
    length: Duration,
    /// When it changed last.
    since: Time,
}

impl Pace {
    /// `None` if the user permits no other interval than the configured one.
    pub(crate) fn of(node: &Node) -> Option<Pace> {
        Some(Pace {
            fastest: node.config().fastest_heartbeat?,
            patience: Patience { length: PATIENCE_MIN, since: Time::ZERO },
            even_since: Time::ZERO,
            latest: Duration::ZERO,
            round: None,
            is_hurried: false,
            hurried_at: None,
        })
    }

    /// Before a step: how long an answer has been under way.
    pub(crate) fn record_input(&mut self, now: Time, input: &Input) {
        if let (Some(sent), Input::Reply(reply)) = (self.round, input)
            && reply.kind == RequestKind::AppendEntries
        {
            // The answer to a record waits for a disk.
            self.latest = self.latest.max(now.since(sent).saturating_sub(reply.processing_time));
        }
    }

    /// After a step: whether a round of heartbeats left in time, and what a short promise has cost.
    pub(crate) fn record_output(&mut self, now: Time, node: &Node, events: &[Event]) {
        let is_stumble = |event: &Event| {
            matches!(
                event.kind,
                EventKind::ElectionStarted { trigger: Trigger::ElectionTimeout, .. }
                    | EventKind::GuardRevoked { cause: Revocation::LeaseLapsed, .. }
            )
        };
        let (timing, sent) = (node.timing(), node.heartbeats_sent_at());
        let is_hurried = timing.heartbeat < node.config().timing.heartbeat;
        // Nothing has happened to a follower but a heartbeat: the same leader has stumbled.
        let has_slowed = !is_hurried && sent.is_none() && events.is_empty();
        if self.is_hurried && (has_slowed || events.iter().any(is_stumble)) {
            self.stumble(now);
        }
        match (self.round, sent) {
            (Some(before), Some(sent)) if sent > before => {
                let pause = sent.since(before);
                let is_answered = node.quorum_contact() >= Some(before);
                let late = if is_answered { pause.saturating_sub(timing.heartbeat) } else { pause };
                self.latest = self.latest.max(late);
            }
            (None, Some(_)) => self.begin_to_lead(now),
            _ => {}
        }
        self.round = sent;
        self.is_hurried = is_hurried;
        if is_hurried {
            self.hurried_at = Some(now);
        }
    }

    fn begin_to_lead(&mut self, now: Time) {
        let succeeds = self.hurried_at.is_some_and(|at| now.since(at) < PATIENCE_OF_SUCCESSOR);
        self.even_since = match succeeds && !self.patience.remembers_stumble() {
            true => now.before(PATIENCE_MIN - PATIENCE_OF_SUCCESSOR),
            false => now,
        };
        self.latest = Duration::ZERO;
    }

    fn stumble(&mut self, now: Time) {
        self.patience.grow(now);
        (self.even_since, self.latest) = (now, Duration::ZERO);
    }

    /// The interval that the leader should go to.
    pub(crate) fn change(&mut self, now: Time, node: &Node) -> Option<Input> {
        self.round?;
        let (configured, current) = (node.config().timing.heartbeat, node.timing().heartbeat);
        if self.is_hurried && self.latest > current / 2 {
            self.stumble(now);
            return Some(Input::Pace(configured));
        }
        self.patience.shrink(now);
        if now.since(self.even_since) < self.patience.length {
            return None;
        }
        let caution =
            if self.patience.remembers_stumble() { self.fastest / 2 } else { Duration::ZERO };
        let interval = (self.latest * ROOM).max(self.fastest + caution).min(configured);
        (self.even_since, self.latest) = (now, Duration::ZERO);
        let is_worth_it = interval < current * 3 / 4 || interval > current * 5 / 4;
        is_worth_it.then_some(Input::Pace(interval))
    }
}

impl Patience {
    fn remembers_stumble(&self) -> bool {
        self.length > PATIENCE_MIN
    }

    /// Something stumbled.
    fn grow(&mut self, now: Time) {
        *self = Patience { length: (self.length * 2).min(PATIENCE_MAX), since: now };
    }

    /// Does nothing unless all went well for an hour.
    fn shrink(&mut self, now: Time) {
        if now.since(self.since) >= PATIENCE_MAX {
            *self = Patience { length: (self.length / 2).max(PATIENCE_MIN), since: now };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn stumbles_come_once_an_hour_at_most_and_are_forgiven() {
        let mut patience = Patience { length: PATIENCE_MIN, since: Time::ZERO };
        let (mut now, mut stumbles) = (Time::ZERO, 0);
        // The worst machine stumbles whenever heartbeats have just become faster.
        while now.since(Time::ZERO) < 24 * HOUR {
            now = now + patience.length;
            patience.shrink(now);
            patience.grow(now);
            stumbles += 1;
        }
        assert!(stumbles <= 24 + 9, "{stumbles} in a day");
        assert_eq!(patience.length, HOUR);
        for _ in 0..9 {
            now = now + HOUR;
            patience.shrink(now);
        }
        assert_eq!(patience.length, PATIENCE_MIN);
    }
}
