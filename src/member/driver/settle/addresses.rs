//! Tells a new leader of the addresses that it has missed. Only requests carry addresses, so this
//! sends it a probe.
//!
//! For example, `a` moves `c` while `b` is cut off, and then fails. `b` adopts the record from a
//! vote of `a`, and leads without the new address. If `c` cannot campaign, as with a new disk, `b`
//! would never learn it.

use super::policy::Policy;
use crate::member::driver::group::Group;
use crate::member::driver::step::GroupMut;
use crate::raft::node::Input;
use crate::raft::types::{Term, Time};

#[derive(Default)]
pub(super) struct MissedAddresses {
    /// The last term whose leader was compared. One probe is enough: a leader whose list overrides
    /// an address would seem to miss it for ever.
    compared: Option<Term>,
}

impl Policy for MissedAddresses {
    fn next_input(&mut self, group: &mut GroupMut<'_>, _: Time) -> Option<Input> {
        let term = Some(group.group.node.term());
        if self.compared == term {
            return None;
        }

        let leader = group.group.other_leader()?;
        self.compared = term;
        if group.io.addresses.has_newer_than(&leader) {
            group.probe(&leader);
        }
        None
    }

    fn heeds_heartbeats(&self, _: &Group) -> bool {
        false
    }
}
