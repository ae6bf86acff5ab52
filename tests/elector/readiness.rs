//! Rollouts over gRPC and real disks, paced by readiness alone.
#![cfg(feature = "grpc")]

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::support::electors::{first_to_lead, stop};
use crate::support::fakes::{Call, Fault, Faults};
use crate::support::site::condition;
use crate::support::waiting::{PATIENCE, patiently, until};
use crate::support::{ports, virtual_time};
use hustings::config::Timing;
use hustings::elector::{ConditionKind, Elector, ElectorBuilder, Health, Unready};
use hustings::event::{Event, EventKind, RecordCause};
use hustings::storage::file::FileStorage;
use hustings::transport::memory::MemoryNetwork;
use hustings::types::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

const NAMES: [&str; 3] = ["a", "b", "c"];

type Peers = Vec<(&'static str, String)>;

fn free_addresses() -> Peers {
    NAMES.into_iter().map(|name| (name, ports::free())).collect()
}

fn timing() -> Timing {
    Timing::of(Duration::from_millis(100))
}

struct Rollout {
    root: tempfile::TempDir,
    peers: Peers,
    place: fn(ElectorBuilder) -> ElectorBuilder,
    founded: Arc<Mutex<BTreeSet<u64>>>,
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
            place: virtual_time::apply,
            founded: Arc::default(),
            fences: Arc::default(),
            admissions: watch::Sender::new(()),
        }
    }

    fn disk(&self, at: usize) -> PathBuf {
        self.root.path().join(NAMES[at])
    }

    fn builder(&self, at: usize, list: &Peers) -> ElectorBuilder {
        let (founded, fences, admissions) =
            (self.founded.clone(), self.fences.clone(), self.admissions.clone());
        (self.place)(Elector::builder())
            .cluster("readiness")
            .node(NAMES[at])
            .listen(self.peers[at].1.clone())
            .peers(list.clone())
            .timing(timing())
            .data_dir(self.disk(at))
            .observer(move |event: &Event| match event.kind {
                EventKind::Bootstrapped { cluster_hash, .. } => {
                    founded.lock().unwrap().insert(cluster_hash.0);
                }
                EventKind::Established { .. } => drop(fences.lock().unwrap().insert(event.term.0)),
                EventKind::RecordAppended { cause: RecordCause::DiskAdmission, .. } => {
                    admissions.send_replace(());
                }
                _ => {}
            })
    }

    async fn start(&self, at: usize, list: &Peers) -> Elector {
        self.builder(at, list).start().await.expect("it starts")
    }

    async fn all(&self) -> Vec<Elector> {
        let mut electors = Vec::new();
        for at in 0..NAMES.len() {
            electors.push(self.start(at, &self.peers).await);
        }
        for elector in &electors {
            ready(elector).await;
        }
        electors
    }
}

/// The only gate of a rollout.
async fn ready(elector: &Elector) {
    becomes(elector, None).await;
}

async fn becomes(elector: &Elector, wanted: Option<Unready>) {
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

async fn somebody_works(electors: &[Elector]) -> u64 {
    first_to_lead(electors).await.1.fence().get()
}

/// A rolling restart on disks that are emptied with each restart, three times round, each step as
/// soon as the member before it is ready: it ends with a leader, one founding, and fences that only
/// rise.
#[tokio::test]
async fn nine_emptied_disks_in_a_row_leave_one_cluster_with_a_leader() {
    // With real sockets and threads.
    let rollout = Rollout { place: |builder| builder, ..Rollout::new() };
    let mut electors = rollout.all().await;
    for round in 0..3 {
        for (at, elector) in electors.iter_mut().enumerate() {
            elector.shutdown().await;
            std::fs::remove_dir_all(rollout.disk(at)).expect("its disk is emptied");
            *elector = rollout.start(at, &rollout.peers).await;
            assert!(!elector.readiness().is_ready(), "an empty disk has no vote, round {round}");
            ready(elector).await;
        }
    }
    let before = rollout.fences.lock().unwrap().last().copied().expect("somebody led");
    let fence = somebody_works(&electors).await;
    assert!(fence >= before, "{fence} after {before}");
    assert_eq!(rollout.founded.lock().unwrap().len(), 1, "one founding");
    for elector in &electors {
        assert_eq!(elector.members().iter().filter(|member| member.voter).count(), 3);
        elector.shutdown().await;
    }
}

/// A version whose list has the others' ports wrong: the others call it, so that it knows a leader,
/// and it reaches nobody.
#[tokio::test]
async fn a_member_whose_list_is_wrong_is_never_ready() {
    let rollout = Rollout::new();
    let mut electors = rollout.all().await;
    let mut wrong = free_addresses();
    wrong[2].1 = rollout.peers[2].1.clone();
    electors[2].shutdown().await;
    electors[2] = rollout.start(2, &wrong).await;
    let misled = &electors[2];
    becomes(misled, Some(Unready::QuorumUnreached)).await;
    assert!(misled.view().leader.is_some(), "it is called");
    // As long as a dozen of the rounds in which a right one becomes ready.
    let end = Instant::now() + timing().election_timeout_max * 4;
    while Instant::now() < end {
        assert!(!misled.readiness().is_ready(), "{}", misled.readiness().to_json());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(
        (misled.health(), misled.readiness().http_status()),
        (Health::Serving, 503),
        "no restart would help"
    );
    // The same disk with the right list.
    electors[2].shutdown().await;
    electors[2] = rollout.start(2, &rollout.peers).await;
    ready(&electors[2]).await;
    stop(&electors).await;
}

/// Addresses swapped between the other two: they answer, and not for whom they are asked.
#[tokio::test]
async fn a_member_that_reaches_the_wrong_members_is_not_ready() {
    let rollout = Rollout::new();
    let mut electors = rollout.all().await;
    let mut swapped = rollout.peers.clone();
    (swapped[0].1, swapped[1].1) = (rollout.peers[1].1.clone(), rollout.peers[0].1.clone());
    electors[2].shutdown().await;
    electors[2] = rollout.start(2, &swapped).await;
    becomes(&electors[2], Some(Unready::QuorumUnreached)).await;
    let text = until("the condition names who answers", || {
        let told: Vec<String> = electors[2].conditions().iter().map(ToString::to_string).collect();
        Some(told.join("\n"))
            .filter(|it| it.contains("that address is answered by b of this cluster"))
    })
    .await;
    assert!(text.contains(&format!("a ({}): that address", rollout.peers[1].1)), "{text}");
    assert!(!electors[2].readiness().is_ready());
    stop(&electors).await;
}

/// A leader that is told to leave while it names a disk leaves a cluster that goes on without it.
#[tokio::test]
async fn a_leader_that_shuts_down_during_a_disk_admission_leaves_a_quorum() {
    let rollout = Rollout::new();
    let mut electors = rollout.all().await;
    for round in 0..3 {
        let view =
            electors[0].watch().wait_for(|view| view.leader.is_some()).await.expect("it runs");
        let leader = view.leader.expect("asked for");
        let leader = NAMES.iter().position(|name| *name == leader.as_str()).expect("a member");
        let wiped = (leader + 1) % 3;
        let mut admissions = rollout.admissions.subscribe();
        electors[wiped].shutdown().await;
        std::fs::remove_dir_all(rollout.disk(wiped)).expect("its disk is emptied");
        electors[wiped] = rollout.start(wiped, &rollout.peers).await;
        // As soon as the leader has begun, and before the disk has its vote.
        patiently(admissions.changed()).await.expect("the leader admits the disk");
        electors[leader].shutdown().await;
        let rest: Vec<Elector> =
            (0..3).filter(|at| *at != leader).map(|at| electors[at].clone()).collect();
        somebody_works(&rest).await;
        electors[leader] = rollout.start(leader, &rollout.peers).await;
        for elector in &electors {
            ready(elector).await;
        }
        assert_eq!(rollout.founded.lock().unwrap().len(), 1, "round {round}");
    }
    stop(&electors).await;
}

/// While the record that names it cannot be committed, since the only other disk that remembers
/// writes nothing.
#[tokio::test]
async fn an_emptied_disk_is_not_ready_until_its_admission_is_committed() {
    let (network, disks) = (MemoryNetwork::new(3), <[Faults; 3]>::default());
    let root = tempfile::tempdir().expect("a directory");
    let start = async |at: usize, directory: &str| {
        let (cluster, node) = ("naming".parse().expect("a name"), NodeId::new(NAMES[at]));
        let files =
            FileStorage::open(root.path().join(directory), &cluster, &node.expect("a name"));
        let disk = disks[at].wrap(files.expect("a storage"));
        let transport = network.transport(&NodeId::new(NAMES[at]).expect("a name"));
        let builder =
            Elector::builder().cluster("naming").node(NAMES[at]).members(NAMES).timing(timing());
        builder.storage(disk).transport(transport).start().await.expect("it starts")
    };
    let mut electors = Vec::new();
    for (at, name) in NAMES.iter().enumerate() {
        electors.push(start(at, name).await);
    }
    for elector in &electors {
        ready(elector).await;
    }
    let view = electors[0].watch().wait_for(|view| view.leader.is_some()).await.expect("it runs");
    let leader = view.leader.expect("asked for");
    let leader = NAMES.iter().position(|name| *name == leader.as_str()).expect("a member");
    let [emptied, other] = [(leader + 1) % 3, (leader + 2) % 3];
    electors[emptied].shutdown().await;
    disks[other].set(&[Call::Save], Fault::Hangs);
    electors[emptied] = start(emptied, "empty").await;
    becomes(&electors[emptied], Some(Unready::DiskNotAdmitted)).await;
    let end = Instant::now() + timing().election_timeout_max * 4;
    while Instant::now() < end {
        let readiness = electors[emptied].readiness();
        assert_eq!(readiness.reason, Some(Unready::DiskNotAdmitted), "{}", readiness.to_json());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    disks[other].clear();
    ready(&electors[emptied]).await;
    stop(&electors).await;
}

/// What each step on the way lacks, over the network in memory: a transport that reports
/// connections to nobody who counts them.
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
    let a = builder("a", timing()).start().await.expect("it starts");
    becomes(&a, Some(Unready::NoLeaderHeard)).await;
    let b = builder("b", timing()).start().await.expect("it starts");
    ready(&a).await;
    ready(&b).await;
    let json = a.readiness().to_json();
    assert!(
        json.starts_with(
            r#"{"status":"serving","ready":true,"reason":null,"message":null,"node":"a","#
        ),
        "{json}"
    );

    let c = builder("c", Timing::of(Duration::from_millis(130))).start().await.expect("it starts");
    becomes(&c, Some(Unready::OtherTiming)).await;
    let text = condition(&c, ConditionKind::OtherTiming).await;
    assert!(text.contains("has a heartbeat of 100ms, this node has 130ms"), "{text}");
    c.shutdown().await;
    assert_eq!((c.readiness().reason, c.readiness().http_status()), (Some(Unready::Stopped), 503));

    // Ready once, it stays so: nothing is cured by taking it out of service.
    a.shutdown().await;
    b.watch().wait_for(|view| view.leader.is_none()).await.expect("it runs");
    assert!(b.readiness().is_ready());
    b.shutdown().await;
}
