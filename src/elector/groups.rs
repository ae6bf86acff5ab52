//! Scales the timing with the number of groups (independent elections), and balances their leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{CollectiveState, Elector, Willingness};
use crate::config::{Config, ConfigError, Timing};
use crate::driver::{Command, Obstacle, PeerHistory, target};
use crate::types::{NodeId, Time};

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
///
/// A group goes only to a member that [can run its work](crate::guide::work#planned-moves). A
/// member whose work has failed recently in any group gets none, unless that group's work has
/// failed here too.
pub async fn balance(electors: &[Elector]) -> usize {
    let mut groups = Vec::new();
    for elector in electors {
        groups.extend(Surveyed::of(elector).await);
    }

    let mut excluded = recently_failed(&groups);
    let mut handed_over: Vec<(&Elector, NodeId)> = Vec::new();
    while let Some((elector, to)) = next_to_hand_over(&groups, &excluded) {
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

/// One group's view of the members, at the start of [`balance`].
struct Surveyed<'a> {
    elector: &'a Elector,
    state: CollectiveState,
    histories: Vec<PeerHistory>,
}

impl Surveyed<'_> {
    /// Returns `None` if the group has stopped.
    async fn of(elector: &Elector) -> Option<Surveyed<'_>> {
        let state = elector.collective_state().await?;
        let histories = elector.shared.handle.ask(|caller| Command::PeerHistories { caller });
        Some(Surveyed { elector, state, histories: histories.await? })
    }

    fn reports_failure(&self, node: &NodeId) -> bool {
        let member = self.state.member(node);
        member.is_some_and(|member| member.willingness == Some(Willingness::WorkFailed))
    }
}

/// Returns the members whose work has failed recently in any group. Otherwise a broken member
/// would be tried with each group in turn.
fn recently_failed(groups: &[Surveyed<'_>]) -> BTreeSet<NodeId> {
    // Followers do not hear from each other, so only some groups see a restart.
    let mut restarts: BTreeMap<&NodeId, Option<Time>> = BTreeMap::new();
    for peer in groups.iter().flat_map(|group| &group.histories) {
        let latest = restarts.entry(&peer.node).or_default();
        *latest = peer.restarted_at.max(*latest);
    }

    // Work that fails here too says nothing about the other member.
    let mut failed = BTreeSet::new();
    for group in groups.iter().filter(|group| !group.reports_failure(&group.state.who.node)) {
        for peer in &group.histories {
            if group.reports_failure(&peer.node) || peer.failed_at > restarts[&peer.node] {
                failed.insert(peer.node.clone());
            }
        }
    }
    failed
}

fn next_to_hand_over<'a>(
    groups: &[Surveyed<'a>],
    excluded: &BTreeSet<NodeId>,
) -> Option<(&'a Elector, NodeId)> {
    let mut groups_led: BTreeMap<NodeId, usize> = BTreeMap::new();
    for leader in groups.iter().filter_map(|group| group.elector.view().leader) {
        *groups_led.entry(leader).or_default() += 1;
    }
    let load = |node: &NodeId| groups_led.get(node).copied().unwrap_or(0);

    groups.iter().find_map(|group| {
        let Surveyed { elector, state, .. } = group;
        let me = &state.who.node;
        if elector.view().leader.as_ref() != Some(me) {
            return None;
        }

        // The transfer waits for a member that is starting, and checks it then.
        let to = target::candidates(state, None)
            .filter(|member| matches!(Obstacle::of(state, member), None | Some(Obstacle::Starting)))
            .map(|member| member.node.clone())
            .filter(|node| !excluded.contains(node) && !group.reports_failure(node))
            .min_by_key(load)?;
        (load(me) > load(&to) + 1).then_some((*elector, to))
    })
}
