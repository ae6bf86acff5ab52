//! Follows the groups until each has a membership record.

use super::Driver;

impl Driver {
    /// While some group has no record, updates the members that it would bootstrap with.
    pub(super) fn review_bootstrap(&mut self) {
        let bootstrap = &mut self.io.bootstrap;
        if !bootstrap.is_open || !bootstrap.is_stale {
            return;
        }

        let groups = self.groups.iter().flatten();
        bootstrap
            .review(groups.map(|group| (&group.node, group.monitors.diagnosis.record_holders())));
        if bootstrap.is_open {
            return;
        }
        let Some(first) = self.groups.iter().flatten().next() else { return };
        let config = first.node.config();

        if self.groups.iter().flatten().all(|group| bootstrap.needs_join(&group.node)) {
            let node = config.node.clone();
            self.io.observers.log(move || {
                tracing::warn!(
                    target: "hustings::election", %node,
                    "this member started with an empty disk or an outdated peer list, and without join: if all \
                     listed members lose their disks, they bootstrap a second cluster whose fencing tokens start \
                     at 1. Set join (builder: .join_existing()) on every member"
                );
            });
        }

        // These nodes were probed before the bootstrap, and may not exist.
        let mut unlisted = self.io.addresses.all();
        unlisted.retain(|node, _| !config.members.contains(node));
        unlisted.keys().for_each(|node| self.forget(node));
    }
}
