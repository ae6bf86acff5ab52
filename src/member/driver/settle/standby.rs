//! Moves the leadership away from a member on *standby*, which is drained or a witness and so runs
//! no work. `policy/maintenance.rs` times these transfers.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::policy::succession::{self, all_are_reachable, voters_in_rotation};
use crate::member::driver::step::GroupMut;
use crate::raft::event::Revocation;
use crate::raft::node::Input;
use crate::raft::types::{NodeId, Time};

/// After a cancelled transfer, a leader on standby waits this many maximum election timeouts. That
/// lets membership changes through, which a transfer blocks.
const RETRY_AFTER: u32 = 4;

/// Ends a provisional drain that is no longer repeated.
pub(super) struct ProvisionalDrain;

impl Policy for ProvisionalDrain {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        if now >= group.group.plans.maintenance.drained_until? {
            group.group.set_drained_until(None);
            group.note_standby();
        }
        None
    }

    fn due_at(&self, group: &Group, _: Time) -> Time {
        group.plans.maintenance.drained_until.unwrap_or(Time::NEVER)
    }

    fn heeds_heartbeats(&self, _: &Group) -> bool {
        false
    }
}

/// Hands over if there is a successor. Otherwise resigns if work is running, to end it.
pub(super) struct FromStandby;

impl Policy for FromStandby {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        let reason = group.group.plans.maintenance.standby()?.reason();
        if !group.group.may_hand_over() {
            return None;
        }

        // A second transfer in one term waits for the work to end, and for `RETRY_AFTER`.
        let Group { node, plans, .. } = &*group.group;
        let term = node.term();
        let works = node.working().is_some();
        let may_try = match plans.maintenance.handed_over {
            Some((tried_in, at)) if tried_in == term => {
                !works && now.since(at) >= node.timing().election_timeout_max * RETRY_AFTER
            }
            _ => true,
        };

        if may_try && let Some(to) = successor(group.group, now) {
            group.group.plans.maintenance.handed_over = Some((term, now));
            return Some(group.hand_over(to, reason));
        }
        works.then_some(Input::RevokeFor(Revocation::Resigning, reason))
    }

    fn due_at(&self, group: &Group, _: Time) -> Time {
        if group.plans.maintenance.standby().is_some() {
            group.replies_due_at()
        } else {
            Time::NEVER
        }
    }

    fn heeds_heartbeats(&self, group: &Group) -> bool {
        group.plans.maintenance.standby().is_some() && group.node.lease().is_some()
    }
}

/// Running work must end now. Without any, there is time to wait for a better successor.
fn successor(group: &mut Group, now: Time) -> Option<NodeId> {
    let node = &group.node;
    let best = succession::best(node, &group.peers);
    if node.working().is_some() {
        return best;
    }

    // A failed handover is not repeated at once: the remedy may be a change of members.
    let led_for = node.lease().map(|lease| now.since(lease.committed_at));
    let is_new = led_for < Some(node.timing().election_timeout_min);
    match best {
        Some(to) if is_new && node.has_failed_handover_to(&to) => None,
        Some(to) if group.is_final_choice(now, Some(&to)) => Some(to),
        _ => next_on_standby(group, now),
    }
}

/// Returns a successor, possibly on standby too, for a leader that reaches no member that can work.
/// A voter that it cannot reach might work, but gets no votes while the others follow this leader.
/// So leadership moves to a member that may reach that voter and hand over to it.
fn next_on_standby(group: &mut Group, now: Time) -> Option<NodeId> {
    let Group { node, peers, plans, .. } = group;
    if all_are_reachable(node) || node.is_changing_members() {
        return None;
    }

    // The `notifier` has reported that voter's campaign, so it is the first choice. There is none
    // without such a report, or before the wait between these transfers is over.
    let notifier = plans.maintenance.take_rotation(now, node)?;
    let mut choices = std::iter::once(&notifier).chain(voters_in_rotation(node));
    choices.find(|name| peers.can_lead(node, name)).cloned()
}
