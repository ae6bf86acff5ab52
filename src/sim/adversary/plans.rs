//! The adversary's reactions to events: known ways to break a lease, and random faults.

use super::actions::{ACTIONS, Action, Target};
use crate::sim::cluster::triggers::Trigger;
use crate::sim::rng::Rng;

/// When `trigger` occurs on a node, the adversary applies `action` to `target` with this
/// probability. `Target::Itself` is that node.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reaction {
    pub(super) trigger: Trigger,
    pub(super) action: Action,
    pub(super) target: Target,
    pub(super) probability: f64,
    /// The maximum delay, in multiples of the length of a lease grant.
    pub(super) wait: f64,
}

const TRIGGERS: [Trigger; 14] = [
    Trigger::Started,
    Trigger::Campaigns,
    Trigger::Elected,
    Trigger::Established,
    Trigger::Exclusive,
    Trigger::PromiseGiven,
    Trigger::VoteGiven,
    Trigger::VoteGivenEarly,
    Trigger::EvidenceFound,
    Trigger::GuardRevoked,
    Trigger::TransferSent,
    Trigger::LeadershipEnded,
    Trigger::LeadershipEndedWorking,
    Trigger::DiskAdmitted,
];
const TARGETS: [Target; 5] =
    [Target::Itself, Target::Other, Target::Leader, Target::Follower, Target::Others];
const WAITS: [f64; 5] = [0.0, 0.05, 0.3, 1.0, 2.0];

/// A known attack. Each row is a [`Reaction`]: trigger, action, target, probability and wait.
type Plan = &'static [(Trigger, Action, Target, f64, f64)];

/// Three leaders within one lease grant: each is isolated once elected, and the other links heal.
const THREE_LEADERS: Plan = &[
    (Trigger::Exclusive, Action::IsolateOnly, Target::Itself, 0.8, 0.5),
    (Trigger::Elected, Action::IsolateOnly, Target::Itself, 0.7, 0.1),
    (Trigger::Established, Action::IsolateOnly, Target::Itself, 0.5, 0.1),
    (Trigger::LeadershipEnded, Action::Campaign, Target::Other, 0.3, 0.2),
];
/// A leader resigns right after its election, and another campaigns at once.
const RESIGN_AT_ONCE: Plan = &[
    (Trigger::Elected, Action::Resign, Target::Itself, 0.5, 0.05),
    (Trigger::Established, Action::Resign, Target::Itself, 0.5, 0.05),
    (Trigger::LeadershipEnded, Action::Campaign, Target::Other, 0.7, 0.05),
    (Trigger::Exclusive, Action::Isolate, Target::Itself, 0.7, 0.3),
];
/// Voters restart right after granting a lease, while its holder is unreachable.
const RESTART_AFTER_GRANT: Plan = &[
    (Trigger::PromiseGiven, Action::Restart, Target::Itself, 0.1, 0.0),
    (Trigger::Exclusive, Action::Isolate, Target::Itself, 0.5, 0.5),
    (Trigger::Started, Action::Campaign, Target::Other, 0.5, 0.6),
    (Trigger::Started, Action::Campaign, Target::Itself, 0.5, 0.6),
];
/// One side of a transfer crashes or is isolated.
const BROKEN_TRANSFER: Plan = &[
    (Trigger::Exclusive, Action::Transfer, Target::Itself, 0.7, 0.3),
    (Trigger::Established, Action::Transfer, Target::Itself, 0.3, 0.1),
    (Trigger::TransferSent, Action::Isolate, Target::Itself, 0.4, 0.02),
    (Trigger::TransferSent, Action::Restart, Target::Itself, 0.3, 0.02),
    (Trigger::TransferSent, Action::Crash, Target::Other, 0.3, 0.02),
    (Trigger::Elected, Action::Isolate, Target::Itself, 0.3, 0.1),
];
/// A leader that a minority still follows is deposed, and its successor transfers at once. The
/// candidate then asks a voter that granted a lease to the first leader and never saw the second.
const TRANSFER_PAST_A_PROMISE: Plan = &[
    (Trigger::Exclusive, Action::IsolatePartly, Target::Itself, 0.8, 0.3),
    (Trigger::Campaigns, Action::CutOneLink, Target::Itself, 0.7, 0.0),
    (Trigger::Established, Action::Transfer, Target::Itself, 0.7, 0.02),
];
/// A leader is deposed while its work still runs, and is then asked for its vote.
const DEPOSED_WORKING: Plan = &[
    (Trigger::Exclusive, Action::IsolatePartly, Target::Itself, 0.7, 0.5),
    (Trigger::Elected, Action::Heal, Target::Itself, 0.6, 0.1),
    (Trigger::LeadershipEndedWorking, Action::IsolateOnly, Target::Leader, 0.5, 0.05),
    (Trigger::LeadershipEndedWorking, Action::Campaign, Target::Follower, 0.7, 0.2),
    (Trigger::LeadershipEndedWorking, Action::Resign, Target::Leader, 0.4, 0.1),
];
/// A candidate is isolated with its new term, and returns when another leads exclusively.
const ISOLATED_CANDIDATE: Plan = &[
    (Trigger::Campaigns, Action::IsolateOnly, Target::Itself, 0.4, 0.0),
    (Trigger::Exclusive, Action::Heal, Target::Itself, 0.8, 0.3),
    (Trigger::Exclusive, Action::Campaign, Target::Others, 0.3, 0.4),
    (Trigger::LeadershipEndedWorking, Action::Campaign, Target::Other, 0.7, 0.1),
];
/// Lease grants grow and shrink, and voters restart in between.
const ADAPTIVE: Plan = &[
    (Trigger::Established, Action::AskLong, Target::Itself, 0.7, 0.2),
    (Trigger::Exclusive, Action::AskShort, Target::Itself, 0.5, 0.5),
    (Trigger::Exclusive, Action::AskLong, Target::Itself, 0.5, 0.3),
    (Trigger::PromiseGiven, Action::Restart, Target::Itself, 0.05, 0.0),
    (Trigger::PromiseGiven, Action::Isolate, Target::Leader, 0.05, 0.1),
];
/// A long lease grant, and then a new leader that requests a short one.
const LONG_THEN_SHORT: Plan = &[
    (Trigger::Established, Action::AskLong, Target::Itself, 0.6, 0.05),
    (Trigger::Exclusive, Action::IsolateOnly, Target::Itself, 0.7, 1.0),
    (Trigger::Elected, Action::AskShort, Target::Itself, 0.5, 0.05),
    (Trigger::Elected, Action::Resign, Target::Itself, 0.3, 0.3),
    (Trigger::LeadershipEnded, Action::Campaign, Target::Other, 0.5, 0.1),
];
/// Disks are lost right after granting a lease, and elections follow once those nodes vote again.
const LOST_DISK: Plan = &[
    (Trigger::Established, Action::AskLong, Target::Itself, 0.5, 0.05),
    (Trigger::PromiseGiven, Action::Wipe, Target::Itself, 0.03, 0.1),
    (Trigger::Exclusive, Action::AskShort, Target::Itself, 0.5, 0.5),
    (Trigger::DiskAdmitted, Action::Isolate, Target::Leader, 0.6, 0.3),
    (Trigger::DiskAdmitted, Action::Campaign, Target::Follower, 0.6, 1.0),
];
/// Clocks change their rates, and processes pause, where a lease depends on them.
const CLOCKS: Plan = &[
    (Trigger::Exclusive, Action::SkewAgainst, Target::Itself, 0.5, 0.1),
    (Trigger::Exclusive, Action::Isolate, Target::Itself, 0.5, 0.5),
    (Trigger::Exclusive, Action::Pause, Target::Itself, 0.4, 0.5),
    (Trigger::VoteGiven, Action::Pause, Target::Itself, 0.1, 0.0),
    (Trigger::VoteGivenEarly, Action::SkewAgainst, Target::Leader, 0.3, 0.1),
    (Trigger::LeadershipEndedWorking, Action::SkewClocks, Target::Itself, 0.5, 0.1),
];
/// Acknowledgements reach the leader late or never, and must not extend its lease.
const LATE_REPLIES: Plan = &[
    (Trigger::Exclusive, Action::Delay, Target::Itself, 0.6, 0.2),
    (Trigger::Elected, Action::Delay, Target::Itself, 0.3, 0.0),
    (Trigger::Elected, Action::CutInbound, Target::Itself, 0.3, 0.1),
    (Trigger::Exclusive, Action::CutOutbound, Target::Itself, 0.3, 0.3),
    (Trigger::Exclusive, Action::Heartbeat, Target::Itself, 0.5, 0.5),
];
/// A firewall refuses connections to a live leader, so that followers take it for crashed.
const FALSE_EVIDENCE: Plan = &[
    (Trigger::Exclusive, Action::RefuseFalsely, Target::Itself, 0.7, 0.5),
    (Trigger::Elected, Action::RefuseFalsely, Target::Itself, 0.4, 0.1),
    (Trigger::EvidenceFound, Action::Campaign, Target::Itself, 0.5, 0.0),
    (Trigger::LeadershipEndedWorking, Action::RefuseFalsely, Target::Leader, 0.5, 0.1),
];
const PLANS: [Plan; 13] = [
    THREE_LEADERS,
    RESIGN_AT_ONCE,
    RESTART_AFTER_GRANT,
    BROKEN_TRANSFER,
    TRANSFER_PAST_A_PROMISE,
    DEPOSED_WORKING,
    ISOLATED_CANDIDATE,
    ADAPTIVE,
    LONG_THEN_SHORT,
    LOST_DISK,
    CLOCKS,
    LATE_REPLIES,
    FALSE_EVIDENCE,
];

/// Picks up to three known plans, and up to five random reactions.
pub(super) fn draw(rng: &mut Rng) -> Vec<Reaction> {
    let mut drawn = Vec::new();
    for _ in 0..[0, 1, 1, 2, 2, 3][rng.index(6)] {
        let plan = PLANS[rng.index(PLANS.len())];
        let scale = [0.5, 1.0, 1.4][rng.index(3)];
        let reactions = plan.iter().map(|(trigger, action, target, probability, wait)| Reaction {
            trigger: *trigger,
            action: *action,
            target: *target,
            probability: probability * scale,
            wait: *wait,
        });
        drawn.extend(reactions);
    }

    for _ in 0..rng.below(6) {
        let trigger = TRIGGERS[rng.index(TRIGGERS.len())];
        // This trigger fires at every heartbeat, far more often than the others.
        let weight = if trigger == Trigger::PromiseGiven { 0.1 } else { 1.0 };
        drawn.push(Reaction {
            trigger,
            action: ACTIONS[rng.index(ACTIONS.len())],
            target: TARGETS[rng.index(TARGETS.len())],
            probability: rng.fraction() * weight,
            wait: WAITS[rng.index(WAITS.len())],
        });
    }
    drawn
}
