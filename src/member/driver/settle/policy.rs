//! What `settle` asks of a policy.

use crate::member::driver::group::Group;
use crate::member::driver::step::GroupMut;
use crate::raft::node::Input;
use crate::raft::types::Time;

/// A rule that the driver adds to those of the core. Each group has its own value of it, so state
/// that only this policy needs goes in its fields.
pub(super) trait Policy: Send {
    /// Returns the input that the core should get now, if any. It may change the group's state, but
    /// never steps the core.
    ///
    /// It is asked after every event, so it should first rule out the usual case cheaply. It is asked
    /// again after each step, and must not repeat an input.
    fn next_input(&mut self, group: &mut GroupMut<'_>, now: Time) -> Option<Input>;

    /// Runs right after the step with this policy's input, before any other policy.
    fn after_step(&mut self, _group: &mut GroupMut<'_>, _now: Time) {}

    /// When to ask again even if nothing happens. A time that has passed counts as none. A steady
    /// group caches it, so a policy that moves it without an input sets `Group::steady` to `None`.
    fn due_at(&self, _group: &Group, _now: Time) -> Time {
        Time::NEVER
    }

    /// Whether a plain heartbeat or its reply could give it an input, in a group that stays as it is
    /// now. If not, the short step skips it, which matters with many groups.
    fn heeds_heartbeats(&self, _group: &Group) -> bool {
        true
    }
}
