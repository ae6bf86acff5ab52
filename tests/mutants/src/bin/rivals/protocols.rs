//! Emulates other election protocols by switching off rules of this library, and measures how each
//! recovers from partial network partitions.
//!
//! A *graph* is the set of links that survive a partition. A *class* has the graphs that differ
//! only in the numbering of their nodes. A *case* is a graph, the old leader, and the nodes that
//! lack its newest record. A node is *quorum-connected* if it has two-way links to a majority,
//! itself included.

use hustings::internal::sim::graph::{Case, Graph, Rules, Spread, Wanted, cases, outcomes};
use hustings::mutant::Mutant::{
    self, LeaderVotes, NoAdoption, NoCheckQuorum, NoPreVote, NoResignation, NoSuccession,
    PromiseIgnored,
};
use hustings::mutant::switch;

/// A protocol, emulated by disabling some of this library's rules.
#[derive(Debug, Clone, Copy)]
pub struct Protocol {
    /// The name in the table.
    pub name: &'static str,
    /// The mutants that disable the rules that it lacks.
    pub without: &'static [Mutant],
}

/// The protocols that are compared, and then hustings with parts of its protocol disabled.
/// *Adoption* ("learn before lead") lets a candidate take a newer record from a voter that refuses
/// it.
pub const PROTOCOLS: &[Protocol] = &[
    Protocol { name: "hustings", without: &[] },
    Protocol {
        name: "plain Raft",
        without: &[
            NoPreVote,
            NoCheckQuorum,
            PromiseIgnored,
            LeaderVotes,
            NoAdoption,
            NoResignation,
            NoSuccession,
        ],
    },
    Protocol {
        name: "openraft style: voters refuse while they hear a leader, which never steps down",
        without: &[NoPreVote, NoCheckQuorum, NoAdoption, NoResignation, NoSuccession],
    },
    Protocol {
        name: "etcd style: pre-vote and check-quorum",
        without: &[NoAdoption, NoResignation, NoSuccession],
    },
    Protocol { name: "hustings without adoption", without: &[NoAdoption] },
    Protocol { name: "hustings without pre-vote", without: &[NoPreVote] },
    Protocol { name: "hustings without check-quorum", without: &[NoCheckQuorum] },
    Protocol {
        name: "hustings without ranks, resignation and short retries",
        without: &[NoResignation, NoSuccession],
    },
];

/// Figures that others measured with models of the protocols. Each text has the cells of a row in
/// the table of `main.rs`: the graphs that always recover, two empty cells, and p50 / p99 / max.
pub const CITED: &[(&str, &str)] = &[
    ("*cited:* plain Raft", "358 | | | 5.3 / 33 / 59"),
    ("*cited:* openraft style", "463 | | | 2.5 / 21 / 55"),
    ("*cited:* etcd style", "858 | | | 2.05 / 2.98 / 6.1"),
    ("*cited:* Omni-Paxos", "998 | | | 2.3 / 3.8 / 4.8"),
    ("*cited:* learn before lead, as a model", "998 | | | 1.38 / 2.13 / 3.44"),
];

/// The goal of every protocol: a stable, quorum-connected leader that has committed in its term.
const RULES: Rules = Rules { wanted: Wanted::Established, horizon: 60, window: 10, checked: false };

/// A sample of graphs, each weighted by the number of graphs that it represents.
#[derive(Debug)]
pub struct Chosen {
    graphs: Vec<Graph>,
    weights: Vec<f64>,
}

/// Up to `of_class` graphs of each class that have a quorum-connected node.
#[must_use]
pub fn chosen(nodes: usize, of_class: usize) -> Chosen {
    let mut chosen = Chosen { graphs: Vec::new(), weights: Vec::new() };
    for (graph, size) in
        Graph::classes(nodes, false).into_iter().filter(|(graph, _)| graph.has_quorum_connected())
    {
        let renamings = graph.renamings();
        let count = of_class.clamp(1, size);
        chosen.graphs.extend((0..count).map(|at| renamings[at * size / count]));
        chosen.weights.extend((0..count).map(|_| size as f64 / count as f64));
    }
    chosen
}

/// The results of one protocol.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Measured {
    /// The number of graphs in which every case recovered.
    pub graphs: f64,
    /// The share of cases that recovered.
    pub recovered: f64,
    /// The share of cases with a quorum-connected old leader in which nobody took its place.
    pub kept: f64,
    /// The times to establish a stable leader, in election timeouts, over the cases that needed and
    /// got a new one.
    pub spread: Spread,
}

/// Runs every case of these graphs.
#[must_use]
pub fn measure(protocol: &Protocol, chosen: &Chosen, jobs: usize) -> Measured {
    let all = cases(&chosen.graphs);
    let run = |case: &Case| {
        switch(protocol.without);
        case.run_by(&RULES)
    };
    let results = outcomes(&all, jobs, &run, &|_| true);

    let of_graph = all.len() / chosen.graphs.len().max(1);
    let mut graphs = 0.0;
    let mut recovered = 0.0;
    let mut total = 0.0;
    let mut kept = 0.0;
    let mut to_keep = 0.0;
    let mut times = Vec::new();
    for (at, weight) in chosen.weights.iter().enumerate() {
        let range = at * of_graph..(at + 1) * of_graph;
        let mut always = true;
        for (case, outcome) in all[range.clone()].iter().zip(&results[range]) {
            always &= outcome.settled.is_some();
            total += weight;
            recovered += if outcome.settled.is_some() { *weight } else { 0.0 };

            if case.graph.is_quorum_connected(case.leader) {
                to_keep += weight;
                kept +=
                    if outcome.changes == 0 && outcome.settled.is_some() { *weight } else { 0.0 };
            } else {
                let copies = weight.round() as usize;
                times.extend(
                    outcome.settled.into_iter().flat_map(|took| std::iter::repeat_n(took, copies)),
                );
            }
        }
        graphs += if always { *weight } else { 0.0 };
    }

    Measured {
        graphs,
        recovered: recovered / total,
        kept: kept / to_keep,
        spread: Spread::of(times),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(name: &str) -> Measured {
        let protocol =
            PROTOCOLS.iter().find(|protocol| protocol.name.starts_with(name)).expect("a protocol");
        measure(protocol, &chosen(4, 1), 2)
    }

    /// A protocol must recover in fewer graphs exactly if it lacks adoption, pre-vote or
    /// check-quorum. This also shows that those switches take effect.
    #[test]
    fn only_the_complete_protocol_recovers_in_every_graph() {
        let whole = named("hustings");
        assert_eq!((whole.recovered, whole.kept), (1.0, 1.0), "{whole:?}");
        for protocol in PROTOCOLS.iter().filter(|protocol| !protocol.without.is_empty()) {
            let part = measure(protocol, &chosen(4, 1), 2);
            let recovers = !protocol
                .without
                .iter()
                .any(|rule| [NoAdoption, NoPreVote, NoCheckQuorum].contains(rule));
            assert_eq!(part.graphs == whole.graphs, recovers, "{}: {part:?}", protocol.name);
        }
        // Plain Raft has no promises, so a node that cannot hear a working leader can depose it.
        assert!(named("plain").kept < 1.0);
    }

    #[test]
    fn the_weights_of_sampled_graphs_sum_to_the_number_of_graphs() {
        // Of the 1,024 graphs of five nodes, 998 have a quorum-connected node.
        for of_class in [1, 3, usize::MAX] {
            let chosen = chosen(5, of_class);
            assert!((chosen.weights.iter().sum::<f64>() - 998.0).abs() < 1e-6);
            assert_eq!(chosen.graphs.len() == 998, of_class == usize::MAX);
        }
    }
}
