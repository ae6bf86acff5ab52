//! Rollouts over gRPC and real disks, paced by readiness alone.
#![cfg(feature = "grpc")]

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::support::electors::{first_to_lead, shipped, stop};
use crate::support::fakes::{Call, Fault, Faults};
use crate::support::site::condition;
use crate::support::waiting::{PATIENCE, patiently, until};
use crate::support::{ports, virtual_time};
use hustings::config::Timing;
use hustings::elector::{ConditionKind, Elector, ElectorBuilder, Health, Unready};
use hustings::event::{Event, EventKind, RecordCause};
use hustings::storage::FileStorage;
use hustings::transport::memory::MemoryNetwork;
use hustings::types::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

const NAMES: [&str; 3] = ["a", "b", "c"];

type Peers = Vec<(&'static str, String)>;

fn free_addresses() -> Peers {
    NAMES.into_iter().map(|name| (name, ports::free())).collect()
}

/// The addresses and data directories of three members, and their events across restarts.
struct Rollout {
    root: tempfile::TempDir,
    peers: Peers,
    /// Selects virtual time, or real sockets and threads.
    environment: fn(ElectorBuilder) -> ElectorBuilder,
    /// One hash for each cluster that was bootstrapped.
    cluster_hashes: Arc<Mutex<BTreeSet<u64>>>,
    /// The fencing token of each established leader.
    fences: Arc<Mutex<BTreeSet<u64>>>,
    /// Changes when a record that admits a disk is appended.
    admissions: watch::Sender<()>,
}

impl Rollout {
    fn new() -> Rollout {
        let root = tempfile::tempdir().expect("a directory");
        Rollout {
            root,
            peers: free_addresses(),
            environment: virtual_time::apply,
            cluster_hashes: Arc::default(),
            fences: Arc::default(),
            admissions: watch::Sender::new(()),
        }
    }

    fn data_dir(&self, at: usize) -> PathBuf {
        self.root.path().join(NAMES[at])
    }

    fn builder(&self, at: usize, list: &Peers) -> ElectorBuilder {
        let cluster_hashes = self.cluster_hashes.clone();
        let fences = self.fences.clone();
        let admissions = self.admissions.clone();

        (self.environment)(Elector::builder())
            .cluster("readiness")
            .node(NAMES[at])
            .listen(self.peers[at].1.clone())
            .peers(list.clone())
            .timing(shipped())
            .data_dir(self.data_dir(at))
            .observer(move |event: &Event| match event.kind {
                EventKind::Bootstrapped { cluster_hash, .. } => {
                    cluster_hashes.lock().unwrap().insert(cluster_hash.0);
                }
                EventKind::Established { .. } => drop(fences.lock().unwrap().insert(event.term.0)),
                EventKind::RecordAppended { cause: RecordCause::DiskAdmission, .. } => {
                    admissions.send_replace(());
                }
                _ => {}
            })
    }

    async fn start(&self, at: usize, list: &Peers) -> Elector {
        self.builder(at, list).start().await.expect("the member starts")
    }

    async fn start_all(&self) -> Vec<Elector> {
        let mut electors = Vec::new();
        for at in 0..NAMES.len() {
            electors.push(self.start(at, &self.peers).await);
        }
        for elector in &electors {
            wait_until_ready(elector).await;
        }
        electors
    }
}

async fn wait_until_ready(elector: &Elector) {
    wait_for_reason(elector, None).await;
}

async fn wait_for_reason(elector: &Elector, wanted: Option<Unready>) {
    let end = Instant::now() + PATIENCE;
    while elector.readiness().reason != wanted {
        assert!(
            Instant::now() < end,
            "{}, not {wanted:?}: {:?}",
            elector.readiness().to_json(),
            elector.conditions()
        );
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Waits until `elector` knows a leader, and returns that leader's index in `NAMES`.
async fn leader_index(elector: &Elector) -> usize {
    let view =
        elector.watch().wait_for(|view| view.leader.is_some()).await.expect("the member runs");
    let leader = view.leader.expect("a leader");
    NAMES.iter().position(|name| *name == leader.as_str()).expect("a member")
}

/// Waits until a member leads, and returns its fencing token.
async fn wait_for_leadership(electors: &[Elector]) -> u64 {
    first_to_lead(electors).await.1.fence().get()
}

/// Three rolling restarts wipe each disk, and wait only for readiness between members. The cluster
/// must not bootstrap again, and its fencing token must not fall.
#[tokio::test]
async fn nine_emptied_disks_in_a_row_leave_one_cluster_with_a_leader() {
    // With real sockets and threads.
    let rollout = Rollout { environment: |builder| builder, ..Rollout::new() };
    let mut electors = rollout.start_all().await;

    for round in 0..3 {
        for (at, elector) in electors.iter_mut().enumerate() {
            elector.shutdown().await;
            std::fs::remove_dir_all(rollout.data_dir(at)).expect("its disk is emptied");
            *elector = rollout.start(at, &rollout.peers).await;
            assert!(!elector.readiness().is_ready(), "an empty disk has no vote, round {round}");
            wait_until_ready(elector).await;
        }
    }

    let before = rollout.fences.lock().unwrap().last().copied().expect("a leader was established");
    let fence = wait_for_leadership(&electors).await;
    assert!(fence >= before, "{fence} after {before}");
    assert_eq!(
        rollout.cluster_hashes.lock().unwrap().len(),
        1,
        "the cluster was bootstrapped once"
    );
    for elector in &electors {
        assert_eq!(elector.members().iter().filter(|member| member.voter).count(), 3);
        elector.shutdown().await;
    }
}

/// The member has wrong ports for its peers. It receives the leader's heartbeats, but its own
/// requests reach no member.
#[tokio::test]
async fn a_member_whose_list_is_wrong_is_never_ready() {
    let rollout = Rollout::new();
    let mut electors = rollout.start_all().await;

    let mut wrong = free_addresses();
    wrong[2].1 = rollout.peers[2].1.clone();
    electors[2].shutdown().await;
    electors[2] = rollout.start(2, &wrong).await;
    let misconfigured = &electors[2];
    wait_for_reason(misconfigured, Some(Unready::QuorumUnreached)).await;
    assert!(misconfigured.view().leader.is_some(), "it receives heartbeats");

    // A member with correct addresses would become ready many times over in this period.
    let end = Instant::now() + shipped().election_timeout_max * 2;
    while Instant::now() < end {
        assert!(!misconfigured.readiness().is_ready(), "{}", misconfigured.readiness().to_json());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(
        (misconfigured.health(), misconfigured.readiness().http_status()),
        (Health::Serving, 503),
        "no restart would help"
    );

    // Correcting the addresses is enough: the disk stays the same.
    electors[2].shutdown().await;
    electors[2] = rollout.start(2, &rollout.peers).await;
    wait_until_ready(&electors[2]).await;
    stop(&electors).await;
}

/// The member has its peers' addresses swapped, so each request is answered by the wrong peer.
#[tokio::test]
async fn a_member_that_reaches_the_wrong_members_is_not_ready() {
    let rollout = Rollout::new();
    let mut electors = rollout.start_all().await;

    let mut swapped = rollout.peers.clone();
    swapped[0].1 = rollout.peers[1].1.clone();
    swapped[1].1 = rollout.peers[0].1.clone();
    electors[2].shutdown().await;
    electors[2] = rollout.start(2, &swapped).await;
    wait_for_reason(&electors[2], Some(Unready::QuorumUnreached)).await;

    let text = until("the condition names who answers", || {
        let conditions: Vec<String> =
            electors[2].conditions().iter().map(ToString::to_string).collect();
        Some(conditions.join("\n"))
            .filter(|it| it.contains("that address is answered by b of this cluster"))
    })
    .await;
    assert!(text.contains(&format!("a ({}): that address", rollout.peers[1].1)), "{text}");
    assert!(!electors[2].readiness().is_ready());
    stop(&electors).await;
}

/// The other two members can elect a leader only if the wiped disk's admission completes.
#[tokio::test]
async fn a_leader_that_shuts_down_during_a_disk_admission_leaves_a_quorum() {
    let rollout = Rollout::new();
    let mut electors = rollout.start_all().await;

    for round in 0..3 {
        let leader = leader_index(&electors[0]).await;
        let wiped = (leader + 1) % 3;
        let mut admissions = rollout.admissions.subscribe();
        electors[wiped].shutdown().await;
        std::fs::remove_dir_all(rollout.data_dir(wiped)).expect("its disk is emptied");
        electors[wiped] = rollout.start(wiped, &rollout.peers).await;

        // Stop the leader once the admission is appended, before the new disk may vote.
        patiently(admissions.changed()).await.expect("the leader admits the disk");
        electors[leader].shutdown().await;
        let rest: Vec<Elector> =
            (0..3).filter(|at| *at != leader).map(|at| electors[at].clone()).collect();
        wait_for_leadership(&rest).await;

        electors[leader] = rollout.start(leader, &rollout.peers).await;
        for elector in &electors {
            wait_until_ready(elector).await;
        }
        assert_eq!(rollout.cluster_hashes.lock().unwrap().len(), 1, "round {round}");
    }
    stop(&electors).await;
}

/// The admission cannot be committed while the disk of the other follower hangs.
#[tokio::test]
async fn an_emptied_disk_is_not_ready_until_its_admission_is_committed() {
    let network = MemoryNetwork::new(3);
    let disks = <[Faults; 3]>::default();
    let root = tempfile::tempdir().expect("a directory");
    let start = async |at: usize, directory: &str| {
        let cluster = "naming".parse().expect("a name");
        let node = NodeId::new(NAMES[at]).expect("a name");
        let files = FileStorage::open(root.path().join(directory), &cluster, &node);
        let disk = disks[at].wrap(files.expect("a storage"));
        let transport = network.transport(&node);
        let builder =
            Elector::builder().cluster("naming").node(NAMES[at]).members(NAMES).timing(shipped());
        builder.storage(disk).transport(transport).start().await.expect("the member starts")
    };

    let mut electors = Vec::new();
    for (at, name) in NAMES.iter().enumerate() {
        electors.push(start(at, name).await);
    }
    for elector in &electors {
        wait_until_ready(elector).await;
    }

    let leader = leader_index(&electors[0]).await;
    let emptied = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    electors[emptied].shutdown().await;
    disks[other].set(&[Call::Save], Fault::Hangs);
    electors[emptied] = start(emptied, "empty").await;

    wait_for_reason(&electors[emptied], Some(Unready::DiskNotAdmitted)).await;
    let end = Instant::now() + shipped().election_timeout_max * 2;
    while Instant::now() < end {
        let readiness = electors[emptied].readiness();
        assert_eq!(readiness.reason, Some(Unready::DiskNotAdmitted), "{}", readiness.to_json());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }

    disks[other].clear();
    wait_until_ready(&electors[emptied]).await;
    stop(&electors).await;
}

/// Uses the in-memory transport, to show that the reasons do not depend on gRPC.
#[tokio::test]
async fn readiness_gives_the_reason_at_each_stage() {
    let network = MemoryNetwork::new(7);
    let builder = |name: &str, timing: Timing| {
        let transport = network.transport(&NodeId::new(name).expect("a name"));
        virtual_time::apply(Elector::builder())
            .cluster("reasons")
            .node(name)
            .members(NAMES)
            .volatile()
            .timing(timing)
            .transport(transport)
    };

    let a = builder("a", Timing::of(Duration::from_millis(100)))
        .start()
        .await
        .expect("the member starts");
    wait_for_reason(&a, Some(Unready::NoLeaderHeard)).await;

    let b = builder("b", Timing::of(Duration::from_millis(100)))
        .start()
        .await
        .expect("the member starts");
    wait_until_ready(&a).await;
    wait_until_ready(&b).await;
    let json = a.readiness().to_json();
    assert!(
        json.starts_with(
            r#"{"status":"serving","ready":true,"reason":null,"message":null,"node":"a","#
        ),
        "{json}"
    );

    let c = builder("c", Timing::of(Duration::from_millis(130)))
        .start()
        .await
        .expect("the member starts");
    wait_for_reason(&c, Some(Unready::OtherTiming)).await;
    let text = condition(&c, ConditionKind::OtherTiming).await;
    assert!(text.contains("has a heartbeat of 100ms, this node has 130ms"), "{text}");
    c.shutdown().await;
    assert_eq!((c.readiness().reason, c.readiness().http_status()), (Some(Unready::Stopped), 503));

    // A member stays ready without a leader, because taking it out of service would not help.
    a.shutdown().await;
    b.watch().wait_for(|view| view.leader.is_none()).await.expect("the member runs");
    assert!(b.readiness().is_ready());
    b.shutdown().await;
}
