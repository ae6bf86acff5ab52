//! Scales the timing with the number of groups (independent elections), and balances their leaders.

pub(super) mod balancer;
mod first_start;
mod plan;
mod receiver;
mod survey;

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Elector, Shared};
use crate::member::driver::{Handle, Obstacle, spread};
use crate::observe::codes::MoveCode;
use crate::raft::config::{Config, ConfigError, Timing};
use crate::raft::types::NodeId;
use plan::Loads;
use survey::Survey;

/// The most groups that keep the default heartbeat interval. Their heartbeats cost three members a
/// seventh of a slow CPU core.
const GROUPS_AT_DEFAULT_HEARTBEAT: usize = 200;
/// The most groups that resend heartbeats. Resending can quadruple the traffic.
const REPEATING_GROUPS_MAX: usize = GROUPS_AT_DEFAULT_HEARTBEAT / 4;
/// The time that each group adds to simultaneous elections, on a slow core.
const ELECTION_COST: Duration = Duration::from_micros(200);
const RUN_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the default heartbeat interval, scaled so that the total heartbeat rate stays bounded.
pub(super) fn default_heartbeat(groups: usize) -> Duration {
    let factor = u32::try_from(groups.div_ceil(GROUPS_AT_DEFAULT_HEARTBEAT)).unwrap_or(u32::MAX);
    Timing::default().heartbeat * factor
}

/// Returns [`Timing::tolerating`] for this many groups. Without resends, the first heartbeat after
/// a pause may be a whole interval away.
pub(super) fn tolerant_timing(pause: Duration, groups: usize) -> Result<Timing, ConfigError> {
    let timing = Timing::tolerating(pause)?;
    if groups <= REPEATING_GROUPS_MAX {
        return Ok(timing);
    }

    let heartbeat = timing.heartbeat.max(default_heartbeat(groups));
    Ok(Timing::for_pause(pause, heartbeat, heartbeat))
}

/// Turns heartbeat resends off for many groups. Their heartbeats are late rather than lost, and
/// resends add load: leases would lapse, and elections keep the members too busy to recover.
pub(super) fn limit_repeats(configs: &mut [Config]) {
    let are_few = configs.len() <= REPEATING_GROUPS_MAX;
    for config in configs {
        config.repeat_heartbeats = are_few;
    }
}

/// Gives the first successor time for the elections of all groups before the second campaigns.
pub(super) fn widen_succession_slots(configs: &mut [Config]) {
    let all = ELECTION_COST * u32::try_from(configs.len()).unwrap_or(u32::MAX);
    for config in configs {
        config.timing.succession_slot = config.timing.succession_slot.max(all);
    }
}

/// Rotates the priorities, identically on all members, so that the groups prefer different leaders.
pub(super) fn spread_priorities(configs: &mut [Config]) {
    for (place, config) in spread::places(configs).into_iter().zip(configs) {
        let bonus = u8::try_from(config.members.len() - 1 - place).unwrap_or(u8::MAX);
        config.priority = config.priority.saturating_add(bonus);
    }
}

/// Spreads the leadership of groups evenly: hands over, one at a time, the groups that this member
/// leads beyond its share, and returns how many it handed over. `electors` are this member's, one
/// per group, from [`start_groups`](super::ElectorBuilder::start_groups).
///
/// Each hand-over interrupts the work of its group like [`Elector::transfer_to`]. Call it on every
/// member, for example after a rolling restart, which leaves most groups with the member that
/// restarted first. It ends when no other member leads at least two groups fewer than this one, or
/// when those that do cannot take over.
///
/// A group goes only to a member that [can run its work](crate::guide::work#planned-moves). A
/// member whose work has failed recently in any group gets none, unless that group's work has
/// failed here too.
///
/// A group with a scheduled run in progress moves when that has ended, so this can take as long.
///
/// This acts once, and ignores priorities.
/// [`rebalance_after`](super::ElectorBuilder::rebalance_after) keeps the groups spread by itself.
///
/// # Cancel safety
/// Not cancel safe: if the future is dropped, the transfer in progress may go on. The other groups
/// stay where they are.
pub async fn balance(electors: &[Elector]) -> usize {
    let groups: Vec<_> =
        electors.iter().map(|elector| Handle::clone(&elector.shared.handle)).collect();
    let survey = Survey::of(&groups).await;

    let mut excluded = survey.recently_failed();
    let mut handed_over: Vec<(&Elector, NodeId)> = Vec::new();
    while let Some((elector, to)) = next_to_hand_over(electors, &survey, &excluded) {
        let Shared { handle, clock, .. } = &*elector.shared;
        if !handle.run_gate.may_move(MoveCode::Balance, clock.now()) {
            clock.sleep(RUN_POLL_INTERVAL).await;
            continue;
        }

        if elector.transfer_to(Some(to.clone())).await.is_ok() {
            handed_over.push((elector, to));
        } else {
            excluded.insert(to);
        }

        // A member that has not kept a group would not keep the next one either.
        for (elector, to) in &handed_over {
            if elector.view().leader.as_ref() != Some(to) {
                excluded.insert(to.clone());
            }
        }
    }
    handed_over.len()
}

/// Returns the first group led here whose move would even out the loads, and its least loaded
/// target.
fn next_to_hand_over<'a>(
    electors: &'a [Elector],
    survey: &Survey,
    excluded: &BTreeSet<NodeId>,
) -> Option<(&'a Elector, NodeId)> {
    let loads = Loads::count(electors.iter().filter_map(|elector| elector.view().leader));

    for (at, group) in survey.led() {
        let me = &group.state.who.node;
        // The survey predates the moves that were made since.
        if electors[at].view().leader.as_ref() != Some(me) {
            continue;
        }

        // The transfer waits for a member that is starting, and checks it then.
        let target = survey::obstacles(group)
            .filter(|(_, obstacle)| matches!(obstacle, None | Some(Obstacle::Starting)))
            .filter(|(node, _)| !excluded.contains(*node))
            .min_by_key(|(node, _)| loads.of(node));
        if let Some((to, _)) = target
            && loads.is_improved_by(me, to)
        {
            return Some((&electors[at], to.clone()));
        }
    }
    None
}
