//! Tests how a cluster detects and recovers from lost or failing disks. Uses real files and drivers
//! on an in-memory network.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::support::electors::{self, shipped, stop};
use crate::support::fakes::{Call, Fault, Faults};
use crate::support::virtual_time;
use crate::support::waiting::{patiently, until};
use hustings::config::FENCE_FLOOR_MAX;
use hustings::elector::{Condition, Elector, ElectorBuilder, Health};
use hustings::event::EventKind;
use hustings::internal::VolatileStorage;
use hustings::internal::recovery::recover;
use hustings::record::HardState;
use hustings::storage::FileStorage;
use hustings::storage::{Storage, StorageError};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::{ClusterId, GroupId};
use tokio::time::Instant;

use crate::support::bench::node;

/// Three machines on one in-memory network, each with its own data directory.
struct Machines {
    network: MemoryNetwork,
    folder: tempfile::TempDir,
    place: fn(ElectorBuilder) -> ElectorBuilder,
}

impl Machines {
    fn new() -> Machines {
        let folder = tempfile::tempdir().expect("a folder");
        Machines { network: MemoryNetwork::new(1), folder, place: virtual_time::apply }
    }

    fn disk(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    async fn start(
        &self,
        name: &str,
        change: impl FnOnce(ElectorBuilder) -> ElectorBuilder,
    ) -> Elector {
        let builder = Elector::builder().cluster("test").node(name).members(["a", "b", "c"]);
        let builder =
            builder.data_dir(self.disk(name)).transport(self.network.transport(&node(name)));
        let builder = (self.place)(builder).timing(shipped()).drain_limit(Duration::from_secs(1));
        change(builder).start().await.expect("it starts")
    }

    async fn start_all(&self, fence_floor: u64) -> [Elector; 3] {
        let floored = |builder: ElectorBuilder| builder.fence_floor(fence_floor);
        [
            self.start("a", floored).await,
            self.start("b", floored).await,
            self.start("c", floored).await,
        ]
    }

    /// Starts a member of several groups, with the default timing.
    async fn start_groups(&self, name: &str, directory: &str, groups: usize) -> Vec<Elector> {
        let builder = Elector::builder().cluster("test").node(name).members(["a", "b", "c"]);
        let builder =
            builder.data_dir(self.disk(directory)).transport(self.network.transport(&node(name)));
        let groups = (0..groups).map(|group| format!("g{group}"));
        (self.place)(builder).start_groups(groups).await.expect("it starts")
    }

    fn lose(&self, name: &str) {
        std::fs::remove_dir_all(self.disk(name)).expect("it was there");
    }
}

/// E3: a fence floor means that a former cluster's leader may still have a lease.
#[tokio::test(start_paused = true)]
async fn a_sole_volatile_member_waits_one_lease_only_if_it_has_a_floor() {
    for (floor, waits) in [(0, false), (1_000_000, true)] {
        let transport = MemoryNetwork::new(1).transport(&node("a"));
        let builder = Elector::builder().cluster("planner").node("a").members(["a"]);
        let builder = builder.expect_members(1).transport(transport).volatile().fence_floor(floor);
        let builder = virtual_time::apply(builder.timing(shipped()));

        let began = Instant::now();
        let groups = builder.start_groups(["mail", "reports"]).await.expect("it starts");
        let _lead = groups[0].campaign().await.expect("it leads");

        assert_eq!(began.elapsed() > Duration::from_secs(2), waits, "{:?}", began.elapsed());
    }
}

/// F1: a cluster that is bootstrapped again issues fencing tokens above `fence_floor`. The floor of
/// a member that joins a running cluster changes neither the leader nor the term.
#[tokio::test]
async fn a_new_bootstrap_issues_fences_above_the_fence_floor() {
    let machines = Machines::new();
    let members = machines.start_all(0).await;
    let highest = members[0].campaign().await.expect("it leads").fence().get();
    for (member, name) in members.iter().zip(["a", "b", "c"]) {
        member.shutdown().await;
        machines.lose(name);
    }

    let members = machines.start_all(highest + 10).await;
    let lead = members[1].campaign().await.expect("it leads");
    assert!(lead.fence().get() > highest + 10, "{} after {highest}", lead.fence());

    members[2].shutdown().await;
    machines.lose("c");
    let joiner = machines.start("c", |builder| builder.fence_floor(1_000_000)).await;
    until("the new disk is named", || joiner.readiness().is_ready()).await;
    assert!(lead.is_valid(), "its leader is the same");
    assert_eq!(joiner.view().term, lead.fence().term());
}

/// Two of three disks are lost permanently. After `recover`, the third member leads alone with a
/// higher fencing token than any before, and adds the other two again.
#[tokio::test]
async fn a_recovered_member_leads_alone_with_higher_fences_and_adds_members() {
    recover_and_add_members(0, 1).await;
}

#[tokio::test]
async fn members_can_be_added_after_repeated_recoveries_above_the_highest_floor() {
    recover_and_add_members(FENCE_FLOOR_MAX, 40).await;
}

async fn recover_and_add_members(floor: u64, recoveries: usize) {
    let machines = Machines::new();
    let members = machines.start_all(0).await;
    let lead = members[1].campaign().await.expect("it leads");
    let highest = lead.fence().get();
    drop(lead);
    stop(&members).await;
    machines.lose("b");
    machines.lose("c");

    for _ in 0..recoveries {
        recover(&machines.disk("a"), highest.max(floor)).expect("it is stopped");
    }
    let last = machines.start("a", |builder| builder).await;
    let lead = last.campaign().await.expect("it leads alone");
    assert!(lead.fence().get() > highest + 1_000_000, "{} after {highest}", lead.fence());

    let mut joined = Vec::new();
    for name in ["b", "c"] {
        let joiner = machines.start(name, ElectorBuilder::join_existing).await;
        last.add_member(node(name), "in memory").await.expect("it answers");
        until("it takes part", || joiner.readiness().is_ready()).await;
        joined.push(joiner);
    }
    assert_eq!(last.members().iter().filter(|member| member.voter).count(), 3);
    assert!(lead.is_valid());
}

/// A running member's data directory is deleted. The member reports the failed write, and stores
/// its state again.
#[cfg(unix)]
#[tokio::test]
async fn a_member_whose_directory_is_deleted_rewrites_it() {
    use hustings::event::Event;
    use hustings::internal::recovery::read;
    use tokio::sync::mpsc;

    let machines = Machines::new();
    let (told, mut news) = mpsc::unbounded_channel();
    let observer = move |event: &Event| match &event.kind {
        EventKind::PersistFailed { error, .. } => drop(told.send(error.clone())),
        EventKind::StorageHealed { .. } => drop(told.send("healed".to_owned())),
        _ => {}
    };
    let members = [
        machines.start("a", |builder| builder).await,
        machines.start("b", |builder| builder.observer(observer)).await,
        machines.start("c", |builder| builder).await,
    ];
    let lead = members[0].campaign().await.expect("it leads");
    until("all take part", || members.iter().all(|member| member.readiness().is_ready())).await;
    machines.lose("b");
    members[0].proclaim("after it").await.expect("a quorum holds it");
    let error = patiently(news.recv()).await.expect("it is noticed");
    assert!(
        error.contains("was deleted, renamed or replaced while this node was running"),
        "{error}"
    );
    assert_eq!(patiently(news.recv()).await.expect("it heals"), "healed");
    until("it takes part again", || members[1].health() == Health::Serving).await;
    drop(lead);
    stop(&members).await;
    let state = read(&machines.disk("b")).expect("readable").states.swap_remove(0).state;
    assert_eq!(&state.record.expect("a record").proclaimed[..], b"after it");
}

/// Saves succeed, so that only the periodic check can find the fault.
async fn idle_disk(machines: Machines, fault: Fault, of: usize, words: &str) {
    let faults: [Faults; 3] = Default::default();
    let mut members = Vec::new();
    for (at, name) in ["a", "b", "c"].into_iter().enumerate() {
        let cluster = ClusterId::new("test").expect("a name");
        let files = FileStorage::open(machines.disk(name), &cluster, &node(name)).expect("a disk");
        members.push(machines.start(name, |it| it.storage(faults[at].wrap(files))).await);
    }
    let _lead = members[0].campaign().await.expect("it leads");
    until("all take part", || members.iter().all(|member| member.readiness().is_ready())).await;
    faults[of].set(&[Call::Verify, Call::StartOver], fault);
    let began = Instant::now();
    let names_it = |condition: &Condition| format!("{condition:?}").contains(words);
    until("it is noticed", || members[of].conditions().iter().any(names_it)).await;
    assert!(began.elapsed() < Duration::from_secs(30), "{fault:?}: {:?}", began.elapsed());
    assert_eq!(members[of].health(), Health::StorageFailed);
    faults[of].clear();
    until("it has healed", || members[of].readiness().is_ready()).await;
}

#[tokio::test]
async fn an_idle_disk_that_fails_is_noticed_on_leader_and_follower() {
    for of in [0, 1] {
        idle_disk(Machines::new(), Fault::Fails, of, "input/output error").await;
    }
}

/// Runs in real time, because the hung storage call blocks its thread.
#[tokio::test]
#[ignore = "slow: .ci/simulate runs it"]
async fn an_idle_disk_that_hangs_is_noticed_on_leader_and_follower() {
    let real = || Machines { place: |builder| builder, ..Machines::new() };
    let hangs = |of| idle_disk(real(), Fault::Hangs, of, "has not answered");
    tokio::join!(hangs(0), hangs(1));
}

/// Runs in real time, because the hung storage call blocks its thread.
#[tokio::test]
#[ignore = "slow: .ci/simulate runs it"]
async fn a_leader_whose_idle_disk_hangs_yields_only_to_healthy_members() {
    tokio::join!(leader_hangs(false), leader_hangs(true));
}

async fn leader_hangs(others_hang: bool) {
    let disks: [Faults; 3] = Default::default();
    let members = electors::members_with(&MemoryNetwork::new(1), 3, |at, builder| {
        builder.storage(disks[at].wrap(VolatileStorage::new()))
    })
    .await;
    let lead = patiently(members[0].campaign()).await.expect("it leads");
    electors::offer_successor(&members[0], &members[1]).await;

    let mut events = members[0].events();
    disks[0].set(&[Call::Verify], Fault::Hangs);
    if others_hang {
        disks[1..].iter().for_each(|disk| disk.set(&[Call::Save], Fault::Hangs));
    }
    while let Some(event) = patiently(events.next()).await {
        if matches!(event.kind, EventKind::PersistStalled { .. }) {
            break;
        }
    }

    if others_hang {
        assert_eq!(lead.verify().await, Ok(()));
    } else {
        patiently(lead.lost()).await;
        assert!(lead.holds_lease(), "the job may finish");
    }
    disks.iter().for_each(Faults::clear);
}

/// V17: each group admits a returned directory, whether it has a file of its own or shares one.
#[tokio::test]
async fn a_returned_directory_votes_again_in_every_group() {
    let all_ready = |groups: &[Elector]| groups.iter().all(|it| it.readiness().is_ready());
    for groups in [2, 9] {
        let machines = Machines::new();
        let a = machines.start_groups("a", "a", groups).await;
        let b = machines.start_groups("b", "b", groups).await;
        let mut c = machines.start_groups("c", "c", groups).await;
        until("the first start", || all_ready(&a) && all_ready(&b) && all_ready(&c)).await;

        // The last start shows that the new ids were stored.
        for directory in ["wrong", "c", "c"] {
            stop(&c).await;
            c = machines.start_groups("c", directory, groups).await;
            until("c can vote", || all_ready(&c)).await;
        }

        stop(&a).await;
        let has_leader = |group: &Elector| group.view().leader.is_some_and(|it| it != node("a"));
        until("b and c elect leaders", || b.iter().all(has_leader)).await;
        stop(b.iter().chain(&c)).await;
    }
}

/// A storage with only the required methods.
#[derive(Debug, Clone, Default)]
struct PlainStorage(Arc<Mutex<BTreeMap<GroupId, HardState>>>);

impl Storage for PlainStorage {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        Ok(self.0.lock().unwrap().get(group).cloned())
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.0.lock().unwrap().extend(states.iter().cloned());
        Ok(())
    }
}

/// V17: a new disk id needs no `start_over`, since no write has failed.
#[tokio::test]
async fn a_returned_storage_that_cannot_start_over_votes_again() {
    let machines = Machines::new();
    let start = async |storage: &PlainStorage| {
        let builder = Elector::builder().cluster("test").node("c").members(["a", "b", "c"]);
        let builder = builder.transport(machines.network.transport(&node("c")));
        let builder = (machines.place)(builder).timing(shipped()).storage(storage.clone());

        let c = builder.start().await.expect("it starts");
        until("c can vote", || c.readiness().is_ready()).await;
        c
    };
    let others = [machines.start("a", |it| it).await, machines.start("b", |it| it).await];

    let own = PlainStorage::default();
    for storage in [&own, &PlainStorage::default(), &own] {
        let c = start(storage).await;
        until("all are ready", || others.iter().all(|it| it.readiness().is_ready())).await;
        c.shutdown().await;
    }
    stop(&others).await;
}
