//! Carries out the [stay](crate::member::work::stay) of a member that was told to stop.
//!
//! The leadership in which the member was told ends at once, as in any shutdown. The member may be
//! elected again if nobody else wants to lead, since its answers need a leader for their last writes.
//! It then only admits requests, and hands over to the first member that can work.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::policy::succession;
use crate::member::driver::step::GroupMut;
use crate::observe::observer::HandoverReason;
use crate::raft::node::Input;
use crate::raft::types::Time;

pub(super) struct Stay;

impl Policy for Stay {
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input> {
        let until = group.group.shutdown.stay?.until;
        if now >= until || !group.group.work.link.running_work.stay.is_held() {
            return group.begin_leaving(now);
        }

        if !group.group.may_hand_over() {
            return None;
        }
        let Group { node, peers, .. } = &*group.group;
        let to = succession::best(node, peers).filter(|to| succession::wants_work(node, to))?;
        Some(group.hand_over(to, HandoverReason::Shutdown))
    }

    fn due_at(&self, group: &Group, _: Time) -> Time {
        group.shutdown.stay.map_or(Time::NEVER, |stay| stay.until)
    }

    fn heeds_heartbeats(&self, group: &Group) -> bool {
        group.shutdown.stay.is_some() && group.node.lease().is_some()
    }
}
