//! V16: a disturbance within the tolerance changes no term and cancels no work.
//!
//! A seed draws a distance, and disturbances that follow each other in the same cluster. So each
//! meets the connections that the one before has left. `HUSTINGS_SEEDS=0..500` runs other seeds.

use std::ops::Range;
use std::time::Duration;

use hustings::internal::sim::run_parallel;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::ms;
use crate::cluster::{Plan, TurmoilCluster};

/// The default of `tolerate_pauses`.
const TOLERANCE: Duration = Duration::from_secs(2);
const DISTURBANCES_PER_SEED: usize = 6;

#[derive(Debug, Clone, Copy)]
enum Disturbance {
    /// Segments are held back for this time.
    Pause(Duration),
    /// The round trip is longer `by` some time.
    Delay { by: Duration, lasts: Duration },
    /// Segments are lost for this time.
    Blackout(Duration),
    /// The connections are reset, and then segments are lost for this time.
    Reset(Duration),
    /// The connections are reset, and their successors' handshakes are held back for this time.
    SlowReconnect(Duration),
}

impl Disturbance {
    /// Draws one within the limits of V16. Half of them are at the limit.
    fn draw(random: &mut StdRng, round_trip: Duration) -> Disturbance {
        let share = random.random_range(0.0..2.0_f64).min(1.0);
        let on_same_connection = (TOLERANCE - round_trip * 2).mul_f64(share);
        let on_new_connection = (TOLERANCE - round_trip * 4).mul_f64(share);

        match random.random_range(0..5) {
            0 => Disturbance::Pause(on_same_connection),
            1 => {
                let lasts = ms(random.random_range(100..5_000));
                Disturbance::Delay { by: on_same_connection, lasts }
            }
            2 => Disturbance::Blackout(on_new_connection),
            3 => Disturbance::Reset(on_new_connection),
            _ => Disturbance::SlowReconnect(on_new_connection),
        }
    }
}

/// A cluster with a leader whose work must go on.
struct Trial {
    cluster: TurmoilCluster,
    round_trip: Duration,
}

impl Trial {
    fn start(plan: Plan, tolerance: Duration) -> Trial {
        let plan = Plan { tolerance: Some(tolerance), spares: 0, ..plan };
        let mut cluster = TurmoilCluster::new(&plan);
        (0..plan.members).for_each(|at| cluster.start(at));
        cluster.settle(tolerance * 5).expect("a first leader");
        cluster.run(ms(1_000));
        Trial { cluster, round_trip: plan.round_trip }
    }

    /// Disturbs all links of the leader, and then leaves them `calm` for some time.
    fn bears(&mut self, disturbance: Disturbance, calm: Duration) -> bool {
        let before = self.cluster.leader().expect("a leader");
        let (leader, _) = before;
        let followers = (0..self.cluster.len()).filter(|at| *at != leader);

        let length = followers.clone().map(|at| self.begin(disturbance, leader, at)).max();
        self.cluster.run(length.expect("a follower"));

        self.cluster.network().release();
        followers.for_each(|at| self.cluster.set_round_trip(leader, at, self.round_trip));
        if let Disturbance::Delay { by, .. } = disturbance {
            // The last of the late segments are still on their way.
            self.cluster.run(by);
        }
        self.cluster.run(calm);

        self.cluster.leader() == Some(before) && self.cluster.history().begun() == 1
    }

    /// Begins the disturbance of one link, and returns its length.
    fn begin(&self, disturbance: Disturbance, leader: usize, follower: usize) -> Duration {
        let network = self.cluster.network();
        let [a, b] = [leader, follower].map(|at| self.cluster.address(at));
        if let Disturbance::Reset(_) | Disturbance::SlowReconnect(_) = disturbance {
            network.reset(a, b);
        }

        match disturbance {
            Disturbance::Pause(length) | Disturbance::SlowReconnect(length) => {
                self.cluster.hold(leader, follower, true);
                length
            }
            Disturbance::Blackout(length) | Disturbance::Reset(length) => {
                network.black_out(a, b);
                length
            }
            Disturbance::Delay { by, lasts } => {
                self.cluster.set_round_trip(leader, follower, self.round_trip + by);
                lasts
            }
        }
    }
}

fn play(seed: u64) -> Result<(), String> {
    let mut random = StdRng::seed_from_u64(seed);
    let round_trip = ms(*[4, 4, 20, 72, 152, 300].choose(&mut random).expect("not empty"));
    let members = *[3, 3, 5].choose(&mut random).expect("not empty");
    let mut trial = Trial::start(Plan { round_trip, ..Plan::of(seed, members) }, TOLERANCE);

    let mut drawn = Vec::new();
    for _ in 0..DISTURBANCES_PER_SEED {
        let disturbance = Disturbance::draw(&mut random, round_trip);
        drawn.push(disturbance);

        let calm = round_trip * 4 + ms(random.random_range(1_000..3_000));
        if !trial.bears(disturbance, calm) {
            return Err(format!("seed {seed}, at {round_trip:?}: the last of {drawn:.2?}"));
        }
    }
    Ok(())
}

fn seeds() -> Range<u64> {
    let Ok(range) = std::env::var("HUSTINGS_SEEDS") else { return 0..30 };
    let (from, to) = range.split_once("..").expect("HUSTINGS_SEEDS is a range: 0..500");
    let [from, to] = [from, to].map(|end| end.parse().expect("HUSTINGS_SEEDS has two numbers"));
    from..to
}

fn near() -> Plan {
    Plan { round_trip: ms(4), ..Plan::of(1, 3) }
}

#[test]
fn disturbances_within_the_tolerance_stop_no_work() {
    let mut stops = Vec::new();
    run_parallel(seeds(), 2, &play, &mut |_, outcome| {
        stops.extend(outcome.err());
        true
    });
    assert!(stops.is_empty(), "V16: the work stopped in {} seeds: {stops:#?}", stops.len());
}

#[test]
fn a_longer_tolerance_bears_a_longer_delay() {
    let mut trial = Trial::start(near(), ms(10_000));
    for by in [3_000, 9_000].map(ms) {
        assert!(trial.bears(Disturbance::Delay { by, lasts: ms(15_000) }, ms(1_000)), "{by:?}");
    }
}

#[test]
fn a_blackout_beyond_the_lease_stops_the_work() {
    let mut trial = Trial::start(near(), TOLERANCE);
    assert!(!trial.bears(Disturbance::Blackout(ms(2_700)), ms(1_000)));

    trial.cluster.settle(ms(3_000)).expect("a successor");
    super::check(&trial.cluster);
}
