//! The settings, size and geography of the cluster that a seed simulates. `sim.rs` lists the ranges
//! of seeds.

use std::fmt;
use std::time::Duration;

use super::member::MemberSettings;
use super::rng::Rng;
use super::story::command::micros;
use crate::raft::config::Timing;

/// The number of seeds in each range.
const RANGE: u64 = 10_000_000_000;

/// The timings that `docs/timing.md` offers beside the default.
const OTHER_SETTINGS: [&[(&str, &str)]; 12] = [
    &[("tolerate_pauses", "200ms")],
    &[("tolerate_pauses", "600ms")],
    &[("tolerate_pauses", "10s")],
    &[("tolerate_pauses", "off")],
    &[("early_election", "true")],
    &[("start_when", "elected")],
    &[("trust_connection_refused", "true")],
    &[("heartbeat", "200ms")],
    &[("fastest_heartbeat", "20ms")],
    &[("timing.promise", "1s")],
    &[("timing.succession_slot", "250ms")],
    &[("timing.round_trip_max", "100ms")],
];

/// The values of `tolerate_pauses` that an operator rolls out by mistake.
const WRONG_TOLERANCES: [&str; 3] = ["200ms", "600ms", "5s"];

/// The delay within a region, each way.
const NEAR: Duration = Duration::from_micros(500);
/// The delay of the range of seeds with a round trip of 150 ms.
const FAR: Duration = Duration::from_millis(75);

/// A cluster as users run it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Environment {
    pub(crate) settings: MemberSettings,
    /// The number of bootstrap members.
    pub(crate) members: usize,
    /// The indices of the members that only vote. They are a minority.
    pub(crate) witnesses: Vec<usize>,
    pub(crate) distances: Distances,
    /// Whether an operator makes mistakes, and undoes them.
    pub(crate) has_mistakes: bool,
}

impl Environment {
    /// `None` for a seed that simulates the core's own fast timing on a near network.
    pub(crate) fn of(seed: u64) -> Option<Environment> {
        let mut rng = Rng::stream(seed, "environment");
        let range = seed / RANGE;
        let given = match range {
            1 | 3 | 4 | 5 => &[],
            // In turn, so that a few seeds cover them all.
            2 => OTHER_SETTINGS[usize::try_from(seed % OTHER_SETTINGS.len() as u64).ok()?],
            _ => return None,
        };
        let Ok(settings) = MemberSettings::new(given) else {
            unreachable!("the settings are valid");
        };

        let members = [3, 3, 3, 3, 5, 5, 2, 4, 7, 9][rng.index(10)];
        let witness_count = if rng.chance(0.25) { (members - 1) / 2 } else { 0 };
        let first_witness = rng.index(members);
        let witnesses = (0..witness_count).map(|nth| (first_witness + nth) % members).collect();

        let distances = match range {
            3 => Distances::equal(NEAR),
            4 => Distances::equal(FAR),
            _ => Distances::draw(settings.timing(), &mut rng),
        };
        Some(Environment { settings, members, witnesses, distances, has_mistakes: range == 5 })
    }

    pub(crate) fn timing(&self) -> &Timing {
        self.settings.timing()
    }

    /// V15: the longest time from the loss of a leader to an exclusive successor, if a write takes
    /// up to `write`. Beside the lease and nine round trips, it allows for the clocks' drift, for
    /// the writes of two terms, and for the waits between near members.
    pub(crate) fn failover_max(&self, write: Duration) -> Duration {
        let timing = self.timing();
        let lease = timing.outlasting(timing.election_timeout_min);
        micros(lease + self.distances.round_trip_max() * 9 + write * 4 + timing.round_timeout())
    }
}

/// Returns settings whose timing differs from the default.
pub(crate) fn wrong_settings(rng: &mut Rng) -> MemberSettings {
    let tolerance = WRONG_TOLERANCES[rng.index(WRONG_TOLERANCES.len())];
    let Ok(settings) = MemberSettings::new(&[("tolerate_pauses", tolerance)]) else {
        unreachable!("the settings are valid");
    };
    settings
}

/// V17: the longest time until a voter can vote again. `lease` is the longest lease grant that its
/// settings have allowed, now or before.
pub(crate) fn healing_max(timing: &Timing, lease: Duration) -> Duration {
    micros(timing.election_timeout_max * 4 + lease.max(timing.promise_max))
}

impl fmt::Display for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let delays = &self.distances.delays;
        write!(f, "settings {:?}; between regions, messages take {delays:?}", self.settings.given)
    }
}

/// Steady delays between hosts, which are placed in regions in turn.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Distances {
    /// The longest delay from each region to each other one.
    delays: Vec<Vec<Duration>>,
    /// Whether every host is a region of its own, and all are equally far apart.
    is_equal: bool,
}

impl Distances {
    fn equal(delay: Duration) -> Distances {
        Distances { delays: vec![vec![delay]], is_equal: true }
    }

    /// Equal or uneven delays, up to the limit of V1.
    fn draw(timing: &Timing, rng: &mut Rng) -> Distances {
        let limit = timing.distance_max() / 2;
        let share = [0.0, 0.08, 0.14, 0.2, 0.3, 0.6, 1.0, 1.0][rng.index(8)];
        let longest = micros(limit.mul_f64(share)).max(NEAR);
        if rng.chance(0.5) {
            return Distances::equal(longest);
        }

        // Real routes need not obey the triangle inequality, so these do not.
        let regions = 2 + rng.index(3);
        let mut delays = vec![vec![NEAR; regions]; regions];
        let pairs = (0..regions).flat_map(|from| (0..from).map(move |to| (from, to)));
        for (from, to) in pairs {
            let delay = micros(rng.between((longest / 4, longest))).max(NEAR);
            (delays[from][to], delays[to][from]) = (delay, delay);
        }
        Distances { delays, is_equal: false }
    }

    /// The range of a message's delay between two hosts. Its jitter is 2 %.
    pub(crate) fn delay(&self, from: usize, to: usize) -> (Duration, Duration) {
        let regions = self.delays.len();
        let longest = self.delays[from % regions][to % regions];
        (micros(longest - longest / 50), longest)
    }

    pub(crate) fn is_equal(&self) -> bool {
        self.is_equal
    }

    pub(crate) fn round_trip_max(&self) -> Duration {
        self.delays.iter().flatten().max().copied().unwrap_or_default() * 2
    }
}
