//! How long a failover takes between distant members with the shipped defaults (V15).
//!
//! `cargo test -p hustings-mutants long::distance -- --nocapture` prints the table of
//! `docs/internals/performance.md`.

use std::sync::mpsc;

use hustings::event::{Event, EventKind};
use hustings::internal::sim::story::Story;
use hustings::message::RequestId;
use hustings::observer::{Observer, Propagator};
use hustings::types::{GroupId, Term, Time, TraceContext};

use crate::DOSES;

const NAMES: [&str; 9] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
/// The lease of the default tolerance, in milliseconds.
const LEASE: f64 = 2635.0;

/// The round trips between members, in milliseconds.
#[derive(Debug, Clone, Copy)]
enum Network {
    Equal(u64),
    /// Three regions that are 70, 150 and 220 ms apart.
    Regions,
}

impl Network {
    fn round_trip_max(self) -> f64 {
        match self {
            Network::Equal(round_trip) => round_trip as f64,
            Network::Regions => 220.0,
        }
    }

    /// The lines that delay the links. `turn` decides which members share a region.
    fn links(self, members: usize, turn: usize) -> String {
        let delay = |round_trip: u64| {
            let longest = round_trip as f64 / 2.0;
            format!("delay={:.3}ms..{longest}ms", longest * 0.98)
        };
        let region = |at: usize| (at + turn) % 3;
        let link = |(a, b): (usize, usize)| {
            let is_near = region(a) == region(b);
            let round_trip = if is_near { 1 } else { [70, 150, 220][region(a) + region(b) - 1] };
            format!("link {} - {} {}\n", NAMES[a], NAMES[b], delay(round_trip))
        };

        match self {
            Network::Equal(round_trip) => format!("link all {}\n", delay(round_trip)),
            Network::Regions => {
                (0..members).flat_map(|a| (0..a).map(move |b| (a, b))).map(link).collect()
            }
        }
    }
}

#[derive(Debug, Clone, Copy)]
struct Failover {
    /// The time until a successor is exclusive, in milliseconds.
    took: f64,
    terms: u64,
}

/// Starts the members side by side and moves them apart. After `known_for` milliseconds and a part
/// of a heartbeat interval, the leader suffers `death`.
fn fail_over(network: Network, members: usize, death: &str, known_for: u64, seed: u64) -> Failover {
    let nodes = NAMES[..members].join(" ");
    let links = network.links(members, seed as usize);
    let wait = known_for + seed * 97 % 250;
    let script = format!(
        "nodes {nodes}\nseed {seed}\nsettings\nshow nothing\nstart {nodes}\nrun 3s\n{links}\
         run {wait}ms\nexpect exclusive a\nexpect term = 1\n{death} a\n\
         run until term >= 2\nrun 4s\n"
    );

    let (sender, exclusive) = mpsc::channel();
    let story = Story::parse("distance", &script).expect("a valid story");
    let told = story.tell_to(move |_| Exclusive(sender.clone()));
    assert_eq!(told.failures, [], "{script}");

    // The story's clocks are exact, and start at 0.
    let (at, term) =
        exclusive.try_iter().nth(1).unwrap_or_else(|| panic!("no successor: {script}"));
    Failover { took: at.0 as f64 / 1e6 - (3000 + wait) as f64, terms: term.0 - 1 }
}

/// Reports when and in which term its node becomes exclusive.
struct Exclusive(mpsc::Sender<(Time, Term)>);

impl Observer for Exclusive {
    fn observe(&mut self, event: &Event) {
        if matches!(event.kind, EventKind::BecameExclusive { .. }) {
            self.0.send((event.at, event.term)).expect("the test is listening");
        }
    }
}

impl Propagator for Exclusive {
    fn request(&mut self, _: &GroupId, _: RequestId) -> TraceContext {
        TraceContext::NONE
    }

    fn election(&mut self, _: &GroupId) -> TraceContext {
        TraceContext::NONE
    }
}

/// Requires the lease plus 8 round trips at p99, plus 9 at worst, and at most `terms_max` terms.
#[expect(clippy::print_stdout, reason = "the figures go into the manual")]
fn check(networks: &[Network], known_for: u64, terms_max: u64) {
    let seeds = if DOSES == 1 { 1 } else { 100 };
    let sizes: &[usize] = if DOSES == 1 { &[3, 5] } else { &[3, 5, 9] };
    for network in networks {
        let mut all = Vec::new();
        for (members, death) in sizes.iter().flat_map(|&n| [(n, "crash"), (n, "vanish")]) {
            all.extend((0..seeds).map(|seed| fail_over(*network, members, death, known_for, seed)));
        }

        all.sort_by(|a, b| a.took.total_cmp(&b.took));
        let [p50, p99, worst] =
            [50, 99, 100].map(|it| all[(all.len() * it).div_ceil(100) - 1].took);
        let terms = all.iter().map(|it| it.terms).max().expect("some ran");
        let figures = format!("{network:?}: {p50:.0} / {p99:.0} / {worst:.0} ms, {terms} terms");
        println!("known for {known_for} ms, {figures}");

        let round_trip = network.round_trip_max();
        assert!(p99 <= LEASE + 8.0 * round_trip && worst <= LEASE + 9.0 * round_trip, "{figures}");
        assert!(terms <= terms_max, "{figures}");
    }
}

const EQUAL: [Network; 6] = [
    Network::Equal(2),
    Network::Equal(40),
    Network::Equal(70),
    Network::Equal(150),
    Network::Equal(300),
    Network::Equal(500),
];

#[test]
fn a_failover_takes_the_lease_and_a_few_round_trips() {
    check(&EQUAL, 3000, 1);
    check(&[Network::Regions], 3000, 2);
}

#[test]
fn a_failover_is_prompt_if_the_leader_has_not_measured_the_distance() {
    check(&EQUAL, 0, 2);
    // A candidate may give up before its farthest voter has answered, and depose the winner.
    check(&[Network::Regions], 0, 3);
}
