//! Scales the timing with the number of groups (independent elections), and balances their leaders.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Elector;
use crate::config::{Config, ConfigError, Timing};
use crate::types::NodeId;

/// The most groups that keep the default heartbeat interval. Their heartbeats cost three members a
/// seventh of a slow CPU core.
const GROUPS_AT_DEFAULT_HEARTBEAT: usize = 200;
/// The most groups that resend heartbeats. Resending can quadruple the traffic.
const REPEATING_GROUPS_MAX: usize = GROUPS_AT_DEFAULT_HEARTBEAT / 4;
/// The time that each group adds to simultaneous elections, on a slow core.
const ELECTION_COST: Duration = Duration::from_micros(200);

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
    let mut groups: Vec<_> = configs.iter().map(|config| config.group.clone()).collect();
    groups.sort();
    for config in configs {
        let mut members = config.members.clone();
        members.sort();
        let count = members.len();
        let me = members.iter().position(|member| *member == config.node).unwrap_or(0);
        let first = groups.binary_search(&config.group).unwrap_or(0) % count;
        let rank = (me + count - first) % count;
        let bonus = u8::try_from(count - 1 - rank).unwrap_or(u8::MAX);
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
pub async fn balance(electors: &[Elector]) -> usize {
    let mut handed_over = 0;
    let mut failed_targets: Vec<NodeId> = Vec::new();
    while let Some((elector, to)) = next_to_hand_over(electors, &failed_targets) {
        match elector.transfer_to(Some(to.clone())).await {
            Ok(_) => handed_over += 1,
            Err(_) => failed_targets.push(to),
        }
    }
    handed_over
}

fn next_to_hand_over<'a>(
    electors: &'a [Elector],
    failed_targets: &[NodeId],
) -> Option<(&'a Elector, NodeId)> {
    let mut groups_led: BTreeMap<NodeId, usize> = BTreeMap::new();
    for leader in electors.iter().filter_map(|elector| elector.view().leader) {
        *groups_led.entry(leader).or_default() += 1;
    }
    let load = |node: &NodeId| groups_led.get(node).copied().unwrap_or(0);
    electors.iter().find_map(|elector| {
        let me = &elector.shared.handle.node;
        if elector.view().leader.as_ref() != Some(me) {
            return None;
        }
        let others = elector.members().into_iter().filter(|member| member.voter);
        let to = others
            .map(|member| member.node)
            .filter(|node| node != me && !failed_targets.contains(node))
            .min_by_key(load)?;
        (load(me) > load(&to) + 1).then_some((elector, to))
    })
}
