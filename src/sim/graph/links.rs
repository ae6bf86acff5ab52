//! Connectivity graphs as bit sets, and their isomorphism classes.

use std::fmt;

use super::name;
use crate::raft::quorum::quorum;

/// The most nodes a graph can have: its links are the bits of one word.
const NODES_MAX: usize = 8;

/// A directed graph of the links that deliver messages, between at most 8 nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Graph {
    nodes: usize,
    /// Bit `from * 8 + to` is set if `from` can send to `to`.
    links: u64,
}

impl Graph {
    /// A graph without links. `nodes` is capped at 8.
    #[must_use]
    pub fn empty(nodes: usize) -> Graph {
        Graph { nodes: nodes.min(NODES_MAX), links: 0 }
    }

    /// Returns every graph of `nodes` nodes whose links are all two-way: `2^(n(n-1)/2)` graphs.
    pub fn undirected(nodes: usize) -> impl Iterator<Item = Graph> {
        let pairs = pairs(nodes, false);
        (0..1_u64 << pairs.len()).map(move |code| Graph::from_code(nodes, &pairs, code))
    }

    /// Returns every graph of `nodes` nodes, one-way links included: `2^(n(n-1))` graphs.
    pub fn directed(nodes: usize) -> impl Iterator<Item = Graph> {
        let pairs = pairs(nodes, true);
        (0..1_u64 << pairs.len()).map(move |code| Graph::from_code(nodes, &pairs, code))
    }

    /// Groups the graphs of `nodes` nodes that differ only in node numbering, and returns one graph
    /// of each group with the group's size. One-way links occur only if `directed` is true.
    #[must_use]
    pub fn classes(nodes: usize, directed: bool) -> Vec<(Graph, usize)> {
        let pairs = pairs(nodes, directed);
        let permutations = permutations(nodes);
        let mut seen = vec![false; 1 << pairs.len()];
        let mut classes = Vec::new();
        for code in 0..seen.len() {
            if seen[code] {
                continue;
            }
            let graph = Graph::from_code(nodes, &pairs, code as u64);
            let mut size = 0;
            for permutation in &permutations {
                let image = graph.renamed(permutation).code(&pairs);
                size += usize::from(!seen[image]);
                seen[image] = true;
            }
            classes.push((graph, size));
        }
        classes
    }

    /// All graphs that are isomorphic to this one, itself included.
    #[must_use]
    pub fn renamings(&self) -> Vec<Graph> {
        let mut graphs = Vec::new();
        for mapping in permutations(self.nodes) {
            let graph = self.renamed(&mapping);
            if !graphs.contains(&graph) {
                graphs.push(graph);
            }
        }
        graphs
    }

    /// The number of nodes.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.nodes
    }

    /// Whether the graph has a link that delivers messages from node index `from` to `to`.
    #[must_use]
    pub fn has(&self, from: usize, to: usize) -> bool {
        self.links & bit(from, to) != 0
    }

    /// Whether the node with index `at` has two-way links to a majority, itself included.
    #[must_use]
    pub fn is_quorum_connected(&self, at: usize) -> bool {
        let linked = |other: &usize| *other == at || (self.has(at, *other) && self.has(*other, at));
        (0..self.nodes).filter(linked).count() >= quorum(self.nodes)
    }

    /// Whether any node has two-way links to a majority, itself included.
    #[must_use]
    pub fn has_quorum_connected(&self) -> bool {
        (0..self.nodes).any(|at| self.is_quorum_connected(at))
    }

    /// The graph that has the link `pairs[i]` for each bit `i` that is set in `code`.
    fn from_code(nodes: usize, pairs: &[(usize, usize, bool)], code: u64) -> Graph {
        let mut graph = Graph::empty(nodes);
        for (i, (from, to, two_way)) in pairs.iter().enumerate().filter(|(i, _)| code & 1 << i != 0)
        {
            debug_assert!(i < 64);
            graph.links |= bit(*from, *to) | if *two_way { bit(*to, *from) } else { 0 };
        }
        graph
    }

    /// The inverse of `from_code`.
    fn code(&self, pairs: &[(usize, usize, bool)]) -> usize {
        let bits = pairs.iter().enumerate().filter(|(_, (from, to, _))| self.has(*from, *to));
        bits.fold(0, |code, (i, _)| code | 1 << i)
    }

    fn renamed(&self, mapping: &[usize]) -> Graph {
        let mut graph = Graph::empty(self.nodes);
        for from in 0..self.nodes {
            for to in (0..self.nodes).filter(|to| self.has(from, *to)) {
                graph.links |= bit(mapping[from], mapping[to]);
            }
        }
        graph
    }
}

/// Lists the links: `a-b` is two-way, and `a->c` one-way.
impl fmt::Display for Graph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut sep = "";
        for from in 0..self.nodes {
            for to in 0..self.nodes {
                let arrow = match (self.has(from, to), self.has(to, from)) {
                    (true, true) if from < to => "-",
                    (true, false) => "->",
                    _ => continue,
                };
                write!(f, "{sep}{}{arrow}{}", name(from), name(to))?;
                sep = " ";
            }
        }
        if sep.is_empty() { write!(f, "no links between {} nodes", self.nodes) } else { Ok(()) }
    }
}

fn bit(from: usize, to: usize) -> u64 {
    1 << (from * NODES_MAX + to)
}

/// The link for each bit of a graph's code: from, to, and whether it is two-way.
fn pairs(nodes: usize, directed: bool) -> Vec<(usize, usize, bool)> {
    let nodes = nodes.min(NODES_MAX);
    let wanted = |from: usize, to: usize| if directed { from != to } else { from < to };
    let all = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
    all.filter(|(from, to)| wanted(*from, *to)).map(|(from, to)| (from, to, !directed)).collect()
}

fn permutations(nodes: usize) -> Vec<Vec<usize>> {
    let mut all = vec![Vec::new()];
    for next in 0..nodes.min(NODES_MAX) {
        let insert_everywhere = |shorter: &Vec<usize>| {
            let shorter = shorter.clone();
            (0..=shorter.len()).map(move |position| {
                let mut longer = shorter.clone();
                longer.insert(position, next);
                longer
            })
        };
        all = all.iter().flat_map(insert_everywhere).collect();
    }
    all
}
