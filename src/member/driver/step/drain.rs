//! Begins and ends this member's drain. `settle/standby.rs` then hands over.

use super::GroupMut;
use crate::member::work::run_gate::REQUEST_LIFETIME;

impl GroupMut<'_> {
    pub(in crate::member::driver) fn change_drained(&mut self, drained: bool) {
        self.group.set_drained(drained);
        self.note_standby();
    }

    /// Begins or prolongs a provisional drain. The other members see it as a drain, so neither their
    /// balancing nor their failback brings this group back.
    pub(super) fn drain_provisionally(&mut self) {
        let is_new = self.group.plans.maintenance.drained_until.is_none();
        self.group.set_drained_until(Some(self.io.clock.now() + REQUEST_LIFETIME));
        if is_new {
            self.note_standby();
        }
    }

    /// Call when a drain has begun or ended. A drained leader may then try a transfer at once.
    pub(in crate::member::driver) fn note_standby(&mut self) {
        self.group.plans.maintenance.handed_over = None;
        self.io.observers.push_status(self.io.clock.now(), &mut self.group.observed());
    }
}
