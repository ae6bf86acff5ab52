//! Rule E12 in the simulator. While a reachable member is willing to work, an idle leader keeps its
//! role for at most two minimum election timeouts. If no member is willing, one still leads.

use std::time::Duration;

use hustings::config::Timing;
use hustings::event::Role;
use hustings::internal::sim::{Cluster, Death, Detail};
use hustings::message::Willingness::{self, Idle, Willing};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
/// The interval at which the test samples the cluster.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);

/// Whether each node's user wants to lead.
struct Users(Vec<Willingness>);

impl Users {
    fn set(&mut self, cluster: &mut Cluster, at: usize, willingness: Willingness) {
        self.0[at] = willingness;
        cluster.contend(at, willingness);
    }

    /// Whether the leader runs no work although another member is willing to.
    fn has_idle_leader(&self, cluster: &Cluster) -> bool {
        let leader = (0..self.0.len())
            .find(|at| cluster.node(*at).is_some_and(|node| node.role() == Role::Leader));
        leader.is_some_and(|leader| {
            self.0[leader] != Willing && !cluster.is_working(leader) && self.0.contains(&Willing)
        })
    }
}

/// Returns a seeded generator of random numbers below its argument.
fn seeded_random(seed: u64) -> impl FnMut(u64) -> u64 {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    move |end| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % end
    }
}

#[test]
fn no_leadership_without_work_outlasts_two_timeouts() {
    let timing = Timing::default();
    let limit = timing.election_timeout_min * 2;
    for seed in 0..if crate::DOSES == 1 { 2 } else { 96 } {
        let mut draw = seeded_random(seed);
        let size = if seed % 2 == 0 { 3 } else { 5 };
        let mut cluster = Cluster::new(seed, &NAMES[..size], &timing, Detail::Hash).expect("names");
        let mut users = Users(vec![Willing; size]);
        (0..size).for_each(|at| cluster.start(at));

        for _ in 0..20 {
            for at in 0..size {
                let willingness = if draw(3) == 0 { Willing } else { Idle };
                users.set(&mut cluster, at, willingness);
            }

            let mut idle = Duration::ZERO;
            for _ in 0..draw(300) {
                cluster.run_for(SAMPLE_INTERVAL);
                idle = if users.has_idle_leader(&cluster) {
                    idle + SAMPLE_INTERVAL
                } else {
                    Duration::ZERO
                };
                assert!(
                    idle <= limit + SAMPLE_INTERVAL,
                    "seed {seed}: idle for {idle:?} at {}",
                    cluster.now()
                );
            }
        }

        assert_eq!(cluster.violation(), None, "seed {seed}");
    }
}

#[test]
fn a_leader_is_elected_when_no_member_contends() {
    let timing = Timing::default();
    for seed in 0..50 {
        let mut cluster = Cluster::new(seed, &NAMES[..3], &timing, Detail::Hash).expect("names");
        let mut users = Users(vec![Willing; 3]);
        for at in 0..3 {
            cluster.start(at);
            users.set(&mut cluster, at, Idle);
        }

        let leads = |cluster: &Cluster| (0..3).any(|at| cluster.is_exclusive(at));
        assert!(
            cluster.run_until(timing.election_timeout_min * 4, leads),
            "seed {seed}: after a start"
        );

        let leader = (0..3).find(|at| cluster.is_exclusive(*at)).expect("one leads");
        cluster.crash(leader, Death::Vanished);
        assert!(!leads(&cluster));
        assert!(
            cluster.run_until(timing.election_timeout_min * 4, leads),
            "seed {seed}: after a silence"
        );
    }
}
