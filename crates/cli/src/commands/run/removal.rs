//! Notices that this member was removed from the cluster. A node that has yet to join keeps waiting.

use std::sync::Arc;
use std::time::Duration;

use hustings::elector::{Elector, Unready};
use hustings::event::{Event, EventKind};
use hustings::observer::Observer;
use tokio::sync::Notify;

/// The polling interval for changes of membership that send no notification.
const MEMBERSHIP_TICK: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Removal {
    committed: Arc<Notify>,
}

impl Removal {
    /// Returns an observer that finds the removal of a new member, which may come before any poll
    /// has seen it as a member.
    pub(super) fn observer(&self) -> impl Observer {
        let committed = Arc::clone(&self.committed);
        let mut is_admitted = false;
        let mut record_without_me = None;

        move |event: &Event| match &event.kind {
            EventKind::DiskAdmitted { .. } => is_admitted = true,
            EventKind::MembersChanged { id, voters, non_voters } if is_admitted => {
                let is_member = voters.iter().chain(non_voters).any(|it| *it == event.who.node);
                record_without_me = (!is_member).then_some(*id);
            }
            EventKind::Committed { id } if record_without_me == Some(*id) => committed.notify_one(),
            _ => {}
        }
    }

    /// Waits until the member is removed.
    pub(super) async fn wait(&self, elector: &Elector) {
        tokio::select! {
            () = self.committed.notified() => {}
            () = until_no_longer_a_member(elector) => {}
        }
    }
}

/// Also covers a restarted member, and one that learns of its removal only from refusals.
async fn until_no_longer_a_member(elector: &Elector) {
    let mut health = elector.watch_health();
    let node = elector.status().await.node;

    while !elector.members().iter().any(|member| member.node == node)
        || health.unready() == Some(Unready::NotAMember)
    {
        tokio::time::sleep(MEMBERSHIP_TICK).await;
    }

    loop {
        match health.unready() {
            Some(Unready::NotAMember) => return,
            // A stall hides the other reasons, and its end sends no notification.
            Some(Unready::Stalled) => tokio::time::sleep(MEMBERSHIP_TICK).await,
            _ => _ = health.changed().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use hustings::transport::memory::MemoryNetwork;
    use hustings::types::NodeId;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_removal_before_the_first_poll_is_noticed_only_by_the_removed_member() {
        let network = MemoryNetwork::new(1);
        let directory = tempfile::tempdir().unwrap();
        let names = ["a", "b"];
        let mut members = Vec::new();
        for name in names {
            let removal = Removal::default();
            let builder = Elector::builder().cluster("test").node(name).members(names);
            let builder = builder.data_dir(directory.path().join(name));
            let builder = builder.tolerate_pauses(Duration::from_secs(2));
            let builder = builder.transport(network.transport(&NodeId::new(name).unwrap()));
            let elector = builder.observer(removal.observer()).start().await.unwrap();
            members.push((elector, removal));
        }
        let [(leader, no_removal), (removed, removal)] = &members[..] else { panic!() };

        let remove_and_wait = async {
            let _leadership = leader.campaign().await.unwrap();
            leader.remove_member(NodeId::new("b").unwrap()).await.unwrap();
            while removed.watch_health().unready() != Some(Unready::NotAMember) {
                tokio::time::sleep(MEMBERSHIP_TICK).await;
            }
            removal.wait(removed).await;
        };

        timeout(Duration::from_mins(1), remove_and_wait).await.expect("b notices");
        assert!(timeout(3 * MEMBERSHIP_TICK, no_removal.wait(leader)).await.is_err());
    }
}
