//! Disks that fail under running members and recover, with real files.

use std::time::Duration;

use crate::support::cluster::MemoryCluster;
use crate::support::electors::{leader_among, node};
use crate::support::fakes::{Call, Fault, Faults};
use crate::support::waiting::{PATIENCE, until, until_told};
use hustings::elector::{ConditionKind, DiskState, Elector, ElectorBuilder, Health};
use hustings::event::Role;
use hustings::storage::FileStorage;
use hustings::transport::memory::MemoryNetwork;
use hustings::types::ClusterId;

/// Three data directories, each with faults of its own.
struct Disks {
    folder: tempfile::TempDir,
    faults: [Faults; 3],
}

impl Disks {
    fn new() -> Disks {
        Disks { folder: tempfile::tempdir().expect("a folder"), faults: Default::default() }
    }

    fn attach(&self, at: usize, builder: ElectorBuilder) -> ElectorBuilder {
        let (folder, cluster) = (self.folder.path().join(at.to_string()), ClusterId::new("test"));
        let files = FileStorage::open(folder, &cluster.expect("a name"), &node(at));
        let storage = self.faults[at].wrap(files.expect("a storage"));
        builder.storage(storage).drain_limit(Duration::from_secs(1))
    }
}

fn reports_failed_storage(elector: &Elector) -> bool {
    elector.conditions().iter().any(|condition| condition.kind == ConditionKind::StorageFailed)
}

async fn wait_for_health(elector: &Elector, wanted: Health) {
    until(&format!("it is {wanted}"), || elector.health() == wanted).await;
}

async fn wait_for_disk_state(leader: &Elector, at: usize, wanted: DiskState) {
    until_told(&format!("the leader sees n{at} as {wanted:?}"), async || {
        (leader.collective_state().await?.member(&node(at))?.disk == wanted).then_some(())
    })
    .await;
}

/// A follower's storage fails and recovers without a restart. Then the leader dies, so that the
/// follower's vote is needed.
#[tokio::test]
async fn a_follower_votes_again_after_its_storage_recovers() {
    for call in [Call::Save, Call::Settle] {
        let disks = Disks::new();
        let cluster = MemoryCluster::start_with(3, |at, builder| disks.attach(at, builder)).await;
        let leader = cluster.leader().await;
        let [faulty, other] = [(leader + 1) % 3, (leader + 2) % 3];
        let lead = cluster.electors[leader].campaign().await.expect("it leads");

        disks.faults[faulty].set(&[call, Call::StartOver], Fault::Fails);
        cluster.electors[leader].proclaim("x").await.expect("the others hold it");
        wait_for_health(&cluster.electors[faulty], Health::StorageFailed).await;
        until("it says so", || reports_failed_storage(&cluster.electors[faulty])).await;
        wait_for_disk_state(&cluster.electors[leader], faulty, DiskState::Failed).await;
        assert_eq!(disks.faults[faulty].started_over(), 0);

        disks.faults[faulty].clear();
        wait_for_health(&cluster.electors[faulty], Health::Serving).await;
        until("that is over", || !reports_failed_storage(&cluster.electors[faulty])).await;
        assert!(disks.faults[faulty].started_over() >= 1, "by starting over, and in no other way");
        wait_for_disk_state(&cluster.electors[leader], faulty, DiskState::Good).await;

        // The two survivors include the member whose storage had failed.
        drop(lead);
        cluster.network.kill(&node(leader));
        let next = leader_among(&cluster.electors, &[faulty, other]).await;
        let lead = cluster.electors[next].campaign().await.expect("it leads with that vote");
        lead.verify().await.expect("a quorum answers");
    }
}

/// Rule V9.
#[tokio::test]
async fn a_leader_whose_storage_fails_steps_down_and_follows_after_recovery() {
    let disks = Disks::new();
    let cluster = MemoryCluster::start_with(3, |at, builder| disks.attach(at, builder)).await;
    let leader = cluster.leader().await;
    let lead = cluster.electors[leader].campaign().await.expect("it leads");

    disks.faults[leader].set(&[Call::Save], Fault::Fails);
    let _ = cluster.electors[leader].proclaim("x").await;
    lead.lost().await;
    drop(lead);
    leader_among(&cluster.electors, &cluster.others(leader)).await;

    disks.faults[leader].clear();
    wait_for_health(&cluster.electors[leader], Health::Serving).await;
    let follows = async || (cluster.electors[leader].view().role == Role::Follower).then_some(());
    until_told("it follows", follows).await;
}

/// The write stays blocked until the shutdown has returned.
#[tokio::test]
async fn a_hung_disk_does_not_hang_the_shutdown() {
    let disks = Disks::new();
    let cluster =
        MemoryCluster::start_in_real_time(&MemoryNetwork::new(1), 3, |at, it| disks.attach(at, it))
            .await;
    let leader = cluster.leader().await;
    let faulty = (leader + 1) % 3;
    let lead = cluster.electors[leader].campaign().await.expect("it leads");

    disks.faults[faulty].set(&[Call::Save], Fault::Hangs);
    cluster.electors[leader].proclaim("x").await.expect("the others hold it");
    until("its write hangs", || disks.faults[faulty].hung() > 0).await;

    tokio::time::timeout(PATIENCE, cluster.electors[faulty].shutdown()).await.expect("it gives up");
    assert_eq!(cluster.electors[faulty].health(), Health::Stopped);

    disks.faults[faulty].clear();
    drop(lead);
}
