//! Simulated clusters: scripted scenarios, random seeds and connectivity graphs.

/// Multiplies the number of seeds. `tests/mutants` is optimized, and runs them with a larger factor.
const DOSES: u64 = 1;

mod support;

mod sim {
    mod adversary;
    mod checkpoints;
    mod distance;
    mod graph;
    mod idle;
    mod parallel;
    mod scenarios;
    mod scripts;
    mod seeds;
    mod stack;
    mod stories;
    mod swarm;
    mod volume;
}
