//! How often members dial over a broken link, and how soon they use it again. In virtual time.

mod distance;
mod followers;
mod names;
mod network;
mod replacement;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{BoxError, Elector, ElectorBuilder, LeadError, Leadership};
use hustings::internal::VolatileStorage;
use hustings::internal::sim::sockets::Machine;
use hustings::record::HardState;
use hustings::storage::{Storage, StorageError};
use hustings::types::{GroupId, Term};
use tokio::io::AsyncWriteExt as _;
use tokio::time::sleep;

use self::network::{Fault, Network, address};
use crate::support::authority::Authority;
use crate::support::bench::node;
use crate::support::relay::{ACCEPT, OFFER};
use crate::support::waiting::until;

/// The ports of the members, which also serve as their numbers.
const PORTS: [u16; 3] = [1, 2, 3];
const SECOND: Duration = Duration::from_secs(1);
const TOLERANCE: Duration = Duration::from_secs(2);
/// The first frame of an HTTP/2 server, which makes a member fall back to gRPC.
const HTTP2_SETTINGS: &[u8] = b"\0\0\0\x04\0\0\0\0\0";

const FAULTS: [Fault; 9] = [
    Fault::Refused,
    Fault::Dropped,
    Fault::Silent,
    Fault::Closed,
    Fault::RepliesLost,
    Fault::Answered(ACCEPT, Duration::ZERO),
    Fault::Answered(ACCEPT, ms(50)),
    Fault::Answered(ACCEPT, ms(60_000)),
    Fault::Answered(HTTP2_SETTINGS, ms(50)),
];

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn a_broken_link_is_dialled_about_once_a_second() {
    for fault in FAULTS {
        for is_one_way in [false, true] {
            let cluster = DialCluster::start(tolerant()).await;
            let (leader, _) = cluster.leader().expect("a leader");
            let follower = leader % 3 + 1;

            // In a one-way cut, each heartbeat tells the follower that its leader is alive.
            cluster.network.cut((follower, leader), fault);
            if !is_one_way {
                cluster.isolate(follower, fault);
            }
            sleep(5 * SECOND).await;
            let dials = cluster.network.count_dials(10 * SECOND).await;

            // Falling back to gRPC takes a second connection.
            let limit = if matches!(fault, Fault::Answered(HTTP2_SETTINGS, _)) { 26 } else { 13 };
            assert!(dials.values().all(|count| *count <= limit), "{fault:?}: {dials:?} in 10 s");
            cluster.stop().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_tls_handshake_is_repeated_about_once_a_second() {
    let network = Network::default();
    let mut members = Vec::new();
    for port in [1, 2] {
        let tls = Authority::new().tls(&[&format!("m{port}")]);
        members.push(start(builder(&network, port, &[1, 2]).tls(tls)).await);
    }

    sleep(2 * SECOND).await;
    let dials = network.count_dials(10 * SECOND).await;
    assert!((9..=13).contains(&dials[&(1, 2)]), "{dials:?} in 10 s");
}

#[tokio::test(start_paused = true)]
async fn an_older_member_that_dials_fast_is_not_dialled_fast_in_return() {
    let network = Network::default();
    let _member = start(builder(&network, 1, &PORTS)).await;
    let older = network.sockets(2);
    tokio::spawn(async move {
        while let Ok(mut stream) = older.connect(address(1)).await {
            stream.write_all(OFFER).await.expect("the member reads");
            sleep(ms(60)).await;
        }
    });

    sleep(3 * SECOND).await;
    let dials = network.count_dials(10 * SECOND).await;
    for port in [2, 3] {
        assert!((9..=13).contains(&dials[&(1, port)]), "{dials:?} in 10 s");
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn a_cut_does_not_overload_a_slow_proxy() {
    for fault in [Fault::Closed, Fault::Silent] {
        for (cost, recovery_time) in [(ms(20), 5 * SECOND), (ms(50), 18 * SECOND)] {
            let cluster = DialCluster::start(tolerant()).await;
            let (former, _) = cluster.leader().expect("a leader");
            cluster.network.set_connection_cost(cost);
            cluster.isolate(former, fault);

            // The proxy must first clear the backlog of connections that the isolated leader opens
            // while it tries to renew its lease.
            sleep(recovery_time).await;
            let successor = cluster.leader();
            assert!(successor.is_some(), "{fault:?}, {cost:?} for each connection");

            sleep(10 * SECOND).await;
            cluster.network.heal();
            sleep(3 * SECOND).await;
            assert_eq!(cluster.leader(), successor, "{fault:?}, {cost:?}");
            assert!(cluster.all_follow(), "{fault:?}, {cost:?}");
            cluster.stop().await;
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn backing_off_costs_no_lease_in_a_tolerated_pause() {
    for tolerance in [ms(450), TOLERANCE, 10 * SECOND] {
        let cluster = DialCluster::start(Timing::tolerating(tolerance).expect("in range")).await;
        let before = cluster.leader().expect("a leader");

        for fault in [Fault::Dropped, Fault::Silent].repeat(4) {
            cluster.isolate(before.0, fault);
            sleep(tolerance).await;
            cluster.network.heal();
            sleep(ms(1_530)).await;
            assert_eq!(cluster.leader(), Some(before), "{fault:?} for {tolerance:?}");
        }
        cluster.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_starts_is_dialled_at_once() {
    let network = Network::default();
    let _member = start(builder(&network, 1, &PORTS).timing(tolerant())).await;

    // After long absences, and then in a crash loop.
    for absence in [[ms(5_300); 4], [ms(300); 4], [ms(100); 4]].concat() {
        sleep(absence).await;
        let peer = start(builder(&network, 2, &PORTS).timing(tolerant())).await;
        sleep(ms(5)).await;

        let dials = network.count_dials(ms(900)).await;
        assert_eq!(dials.get(&(1, 2)), None, "not connected 5 ms after {absence:?} of absence");
        peer.shutdown().await;
    }
}

/// The founder's peer list lacks the added member, so only the added member can make contact.
#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn an_added_member_reaches_a_wiped_founder_before_it_bootstraps() {
    for timing in [Timing::default(), tolerant()] {
        let network = Network::default();
        let blank_founder = || start(builder(&network, 1, &[1]).timing(timing.clone()));
        let mut founder = blank_founder().await;
        let added = builder(&network, 2, &[1, 2]).timing(timing.clone()).join_existing();
        let _added = start(added).await;
        until("the founder leads", || founder.leadership().is_some()).await;
        founder.add_member(node("m2"), address(2).to_string()).await.expect("it is added");

        for _ in 0..4 {
            founder.shutdown().await;
            sleep(ms(5_300)).await;
            founder = blank_founder().await;
            sleep(4 * SECOND).await;
            assert_ne!(founder.members().len(), 1, "it has bootstrapped a second cluster");
        }
    }
}

struct DialCluster {
    network: Network,
    members: Vec<Elector>,
}

impl DialCluster {
    async fn start(timing: Timing) -> DialCluster {
        DialCluster::start_with(|builder| builder.timing(timing.clone())).await
    }

    async fn start_with(set_up: impl Fn(ElectorBuilder) -> ElectorBuilder) -> DialCluster {
        DialCluster::start_on(Network::default(), set_up).await
    }

    async fn start_on(
        network: Network,
        set_up: impl Fn(ElectorBuilder) -> ElectorBuilder,
    ) -> DialCluster {
        let mut members = Vec::new();
        for port in PORTS {
            members.push(start(set_up(builder(&network, port, &PORTS))).await);
        }

        let cluster = DialCluster { network, members };
        until("a leader", || cluster.leader().is_some() && cluster.all_follow()).await;
        cluster
    }

    /// Returns the port and the term of the member that holds the lease.
    fn leader(&self) -> Option<(u16, Term)> {
        let mut members = PORTS.into_iter().zip(&self.members);
        let (port, leader) = members.find(|(_, member)| member.leadership().is_some())?;
        Some((port, leader.view().term))
    }

    fn all_follow(&self) -> bool {
        self.members.iter().all(|member| member.view().leader.is_some())
    }

    fn isolate(&self, port: u16, fault: Fault) {
        for other in PORTS {
            self.network.cut((port, other), fault);
            self.network.cut((other, port), fault);
        }
    }

    async fn stop(self) {
        for member in self.members {
            member.shutdown().await;
        }
    }
}

/// A disk in memory that counts as durable, so that a member bootstraps as in production.
/// Clones share it.
#[derive(Debug, Clone, Default)]
struct BlankDisk(Arc<Mutex<VolatileStorage>>);

impl Storage for BlankDisk {
    fn load(&mut self, group: &GroupId) -> Result<Option<HardState>, StorageError> {
        self.0.lock().expect("no task has panicked").load(group)
    }

    fn save(&mut self, states: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        self.0.lock().expect("no task has panicked").save(states)
    }
}

fn builder(network: &Network, port: u16, peers: &[u16]) -> ElectorBuilder {
    machine(network, port)
        .node(format!("m{port}"))
        .peers(peers.iter().map(|peer| (format!("m{peer}"), address(*peer).to_string())))
        .storage(BlankDisk::default())
        .expect_members(peers.len())
}

fn machine(network: &Network, port: u16) -> ElectorBuilder {
    let builder =
        Elector::builder().cluster("planner").listen(address(port).to_string()).without_event_log();
    let sockets = network.sockets(port);
    Machine { seed: network.next_seed(), clock_ppm: 0, disk_takes: ms(1), sockets }.carry(builder)
}

async fn start(builder: ElectorBuilder) -> Elector {
    let member = builder.start().await.expect("it starts");
    let worker = member.clone();
    tokio::spawn(async move {
        while !matches!(worker.while_leader(work).await, Err(LeadError::Stopped)) {}
    });
    member
}

async fn work(lead: Leadership) -> Result<(), BoxError> {
    lead.token().cancelled().await;
    Ok(())
}

fn tolerant() -> Timing {
    Timing::tolerating(TOLERANCE).expect("in range")
}

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
