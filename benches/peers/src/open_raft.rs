//! The adapter for openraft, which has no public state machine. It runs with its tasks and channels
//! on one thread with a paused clock. Unlike the others' figures, its figures include a driver.

mod network;
mod store;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use openraft::rt::WatchReceiver;
use openraft::{Config, EmptyNode, RaftMetrics, SnapshotPolicy};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::system::{
    ELECTION_LIMIT, Failover, LINK_DELAY, Settings, System, TIMEOUT, bytes_per_replica, cpu_ns,
    random_phase,
};
use network::Network;
use store::{Log, Machine};

openraft::declare_raft_types!(Types: D = u8, R = (), Node = EmptyNode);

type Raft = openraft::Raft<Types, Machine>;
type Metrics = RaftMetrics<Types>;

pub struct OpenRaft;

impl System for OpenRaft {
    fn heartbeat_ns(&self, settings: Settings) -> f64 {
        const TIMES: u32 = 3000;
        let runtime = runtime();
        let (network, leader) = runtime.block_on(with_stable_leader(settings, 3, Duration::ZERO));
        let follower = network.node((leader.id + 1) % 3).clone();
        let vote = leader.vote;
        let last = leader.last_applied;

        let steps = async move {
            for _ in 0..TIMES {
                let heartbeat = AppendEntriesRequest {
                    vote,
                    prev_log_id: last,
                    entries: Vec::new(),
                    leader_commit: last,
                };
                let answer = follower.append_entries(heartbeat).await.expect("an answer");
                assert!(answer.is_ok(), "it is acknowledged");
            }
        };
        cpu_ns_of(&runtime, steps) / f64::from(TIMES)
    }

    fn round_ns(&self, settings: Settings) -> f64 {
        const TIMES: u32 = 500;
        let runtime = runtime();
        let (network, leader) = runtime.block_on(with_stable_leader(settings, 3, Duration::ZERO));

        let before = network.acknowledged();
        let time = interval(&config(settings)) * TIMES;
        let spent = cpu_ns_of(&runtime, async move { sleep(time).await });
        let rounds = (network.acknowledged() - before) / 2;
        assert!(rounds.abs_diff(TIMES) <= 1, "all are asked, and answer: {rounds} rounds");
        assert_eq!(runtime.block_on(elected(&network)).vote, leader.vote, "the leader stays");
        spent / f64::from(rounds)
    }

    fn change_ns(&self, settings: Settings) -> f64 {
        const TIMES: u32 = 200;
        let runtime = runtime();
        let (network, mut leader) =
            runtime.block_on(with_stable_leader(settings, 3, Duration::ZERO));
        network.running().for_each(stop_timers);
        let lease = Duration::from_millis(config(settings).election_timeout_max + 1);

        let mut spent = 0.0;
        for _ in 0..TIMES {
            // Members refuse to vote until the lease has expired. That wait is not measured.
            runtime.block_on(async { sleep(lease).await });

            let next = (leader.id + 1) % 3;
            let node = network.node(next).clone();
            spent += cpu_ns_of(&runtime, async move {
                node.trigger().elect(false).await.expect("it runs");
                // The paused clock advances only when all tasks are idle, so this awaits the
                // election.
                sleep(Duration::from_millis(1)).await;
            });

            let former = std::mem::replace(
                &mut leader,
                network.node(next).metrics().borrow_watched().clone(),
            );
            assert!(
                leads(&leader) && leader.current_term > former.current_term,
                "the next one leads"
            );
        }
        spent / f64::from(TIMES)
    }

    fn replica_bytes(&self, settings: Settings) -> f64 {
        let runtime = runtime();
        bytes_per_replica(|| {
            let (network, _) = runtime.block_on(with_stable_leader(settings, 3, Duration::ZERO));
            // Stop the timers, or this group would keep running while all later ones are set up.
            network.running().for_each(stop_timers);
            network
        })
    }

    fn failover(&self, settings: Settings, members: usize) -> Failover {
        runtime().block_on(async {
            let (network, leader) = with_stable_leader(settings, members as u64, LINK_DELAY).await;
            let silent_since = Instant::now();
            network.silence(leader.id);
            let terms = elected(&network).await.current_term - leader.current_term;
            Failover { took: silent_since.elapsed(), terms }
        })
    }
}

fn stop_timers(node: &Raft) {
    node.runtime_config().tick(false);
    node.runtime_config().elect(false);
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime")
}

/// Measures `work` as a spawned task, which is cheaper to wake than the future in `block_on`.
fn cpu_ns_of(runtime: &Runtime, work: impl Future<Output = ()> + Send + 'static) -> f64 {
    cpu_ns(|| runtime.block_on(runtime.spawn(work)).expect("it has happened"))
}

fn config(settings: Settings) -> Config {
    let defaults = Config { snapshot_policy: SnapshotPolicy::Never, ..Config::default() };
    let config = match settings {
        Settings::Defaults => defaults,
        // A follower waits for the lease, which is the longest timeout, and then for its timeout.
        _ => Config {
            heartbeat_interval: 50,
            election_timeout_min: 74,
            election_timeout_max: 76,
            ..defaults
        },
    };
    config.validate().expect("a sound configuration")
}

fn interval(config: &Config) -> Duration {
    Duration::from_millis(config.heartbeat_interval)
}

/// Elects a leader, and runs for ten timeouts plus a random part of a heartbeat interval.
async fn with_stable_leader(
    settings: Settings,
    members: u64,
    delay: Duration,
) -> (Network, Metrics) {
    let config = Arc::new(config(settings));
    let network = Network::new(delay);
    let mut nodes = Vec::new();
    for id in 0..members {
        sleep(random_phase(interval(&config))).await;
        let node = Raft::new(id, config.clone(), network.port(id), Log::default(), Machine);
        nodes.push(node.await.expect("it starts"));
    }

    network.connect(nodes);
    network.node(0).initialize(BTreeSet::from_iter(0..members)).await.expect("a new cluster");
    sleep(TIMEOUT * 10 + random_phase(interval(&config))).await;
    let leader = elected(&network).await;
    (network, leader)
}

/// Waits for an established leader among the members that are not silenced.
async fn elected(network: &Network) -> Metrics {
    let mut waits = JoinSet::new();
    for wait in network.running().map(|node| node.wait(Some(ELECTION_LIMIT))) {
        waits.spawn(async move { wait.metrics(leads, "it leads").await.ok() });
    }
    waits.join_next().await.and_then(Result::ok).flatten().expect("somebody is elected")
}

fn leads(node: &Metrics) -> bool {
    let established = node.last_applied.is_some_and(|last| last.leader_id == node.vote.leader_id);
    node.state.is_leader() && established
}
