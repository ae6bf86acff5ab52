//! Runs many partition cases in parallel, and summarizes their outcomes.

use std::fmt;

use super::{Case, Graph, HORIZON, Outcome};
use crate::sim::run_parallel;
use crate::sim::story::require::ELECTION_TERMS_MAX;

/// Returns a scenario for each combination of a graph (the links that survive the partition), an
/// old leader, and a set of followers that lack that leader's newest membership record.
#[must_use]
pub fn cases(graphs: &[Graph]) -> Vec<Case> {
    let mut cases = Vec::new();
    for graph in graphs {
        for leader in 0..graph.nodes() {
            let stale_masks = (0..1_u32 << graph.nodes()).filter(|stale| stale & 1 << leader == 0);
            let seed = cases.len() as u64;
            cases.extend((seed..).zip(stale_masks).map(|(seed, stale)| Case {
                graph: *graph,
                leader,
                stale,
                seed,
            }));
        }
    }
    cases
}

/// A summary of the outcomes of many partition scenarios ([`Case`]).
#[derive(Debug, Clone, PartialEq)]
pub struct Survey {
    /// The number of cases that ran.
    pub cases: usize,
    /// The number of cases in which some node has two-way links to a majority.
    pub connected: usize,
    /// The number of `connected` cases in which a leader emerged and stayed.
    pub recovered: usize,
    /// The number of cases in which the old leader was quorum-connected and was not replaced.
    pub kept: usize,
    /// The time to a new leader, over the cases whose old leader was not quorum-connected.
    pub spread: Spread,
    /// The number of cases in which more than one new leader was elected.
    pub contested: usize,
    /// The first 20 failures.
    pub failures: Vec<Failure>,
    /// The number of cases that failed.
    pub failed: usize,
    /// The case with the largest time in `spread`.
    pub slowest: Option<Case>,
    /// A hash of all outcomes in case order. It does not depend on the number of threads.
    pub fingerprint: u64,
}

/// Percentiles of the time to a new leader, in election timeouts.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Spread {
    /// The median.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The maximum.
    pub max: f64,
}

/// A partition scenario that failed, with the reason.
#[derive(Debug, Clone, PartialEq)]
pub struct Failure {
    /// The scenario, which can be run again.
    pub case: Case,
    /// A description of the violation.
    pub text: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.case, self.text)
    }
}

const FAILURES_MAX: usize = 20;

/// Simulates the partition scenarios in `cases` on `jobs` threads, and summarizes the outcomes.
/// `progress` receives the number of finished cases. If it returns `false`, the remaining cases are
/// skipped, and the summary covers only the cases before the first skipped one.
pub fn survey(cases: &[Case], jobs: usize, progress: &dyn Fn(usize) -> bool) -> Survey {
    let outcomes = outcomes(cases, jobs, &Case::run, progress);
    Survey::of(cases, &outcomes)
}

/// Calls `run` for each partition scenario on `jobs` threads, and returns the outcomes in order.
/// `progress` receives the number finished, and returns `false` to skip those not yet started.
pub fn outcomes(
    cases: &[Case],
    jobs: usize,
    run: &(dyn Fn(&Case) -> Outcome + Sync),
    progress: &dyn Fn(usize) -> bool,
) -> Vec<Outcome> {
    let mut outcomes: Vec<Option<Outcome>> = vec![None; cases.len()];
    let run = |number: u64| {
        let index = usize::try_from(number).unwrap_or(usize::MAX);
        cases.get(index).map(|case| (index, run(case)))
    };
    let mut done = 0;
    run_parallel(0..cases.len() as u64, jobs, &run, &mut |_, result| {
        if let Some((index, outcome)) = result {
            outcomes[index] = Some(outcome);
        }
        done += 1;
        progress(done)
    });
    outcomes.into_iter().map_while(|outcome| outcome).collect()
}

impl Survey {
    /// Summarizes simulated partition scenarios. `outcomes[i]` must be the result of `cases[i]`.
    #[must_use]
    pub fn of(cases: &[Case], outcomes: &[Outcome]) -> Survey {
        let mut survey = Survey {
            cases: outcomes.len(),
            connected: 0,
            recovered: 0,
            kept: 0,
            spread: Spread::default(),
            contested: 0,
            failures: Vec::new(),
            failed: 0,
            slowest: None,
            fingerprint: 0xcbf2_9ce4_8422_2325, // The FNV-1a offset basis.
        };
        let mut times = Vec::new();
        for (case, outcome) in cases.iter().zip(outcomes) {
            survey.count(case, outcome);
            let must_change = !case.graph.is_quorum_connected(case.leader);
            times.extend(outcome.settled.filter(|_| must_change).map(|took| (took, case)));
        }
        let slowest = times.iter().max_by(|a, b| a.0.total_cmp(&b.0));
        survey.slowest = slowest.map(|(_, case)| **case);
        survey.spread = Spread::of(times.into_iter().map(|(took, _)| took).collect());
        survey
    }

    fn count(&mut self, case: &Case, outcome: &Outcome) {
        let settled = outcome.settled.map_or(u64::MAX, f64::to_bits);
        for word in [settled, outcome.changes as u64, outcome.replaced as u64, outcome.growth] {
            self.fingerprint = (self.fingerprint ^ word).wrapping_mul(0x0000_0100_0000_01b3);
        }
        let connected = case.graph.has_quorum_connected();
        let should_stay = case.graph.is_quorum_connected(case.leader);
        self.connected += usize::from(connected);
        self.recovered += usize::from(connected && outcome.settled.is_some());
        self.kept += usize::from(should_stay && outcome.changes == 0);
        self.contested += usize::from(outcome.changes > 1);
        let text = match outcome {
            Outcome { broken: Some(text), .. } => text.clone(),
            Outcome { settled: None, .. } if connected => {
                format!("no leader within {HORIZON} election timeouts")
            }
            Outcome { changes, .. } if should_stay && *changes > 0 => {
                "the leader changed although it was quorum-connected".to_owned()
            }
            Outcome { replaced, .. } if *replaced > 0 => {
                format!("a new leader was replaced {replaced} times")
            }
            Outcome { settled: Some(_), .. } if !connected => {
                "a leader without a quorum".to_owned()
            }
            Outcome { growth, .. } if !connected && *growth > 0 => {
                format!("terms grew by {growth} although no node is quorum-connected")
            }
            Outcome { growth, .. } if *growth > ELECTION_TERMS_MAX => {
                format!("an election took {growth} terms")
            }
            _ => return,
        };
        self.failed += 1;
        if self.failures.len() < FAILURES_MAX {
            self.failures.push(Failure { case: *case, text });
        }
    }
}

impl Spread {
    /// Returns the median, 99th percentile and maximum of `times` (in any order), or 0s if empty.
    #[must_use]
    pub fn of(mut times: Vec<f64>) -> Spread {
        times.sort_unstable_by(f64::total_cmp);
        let quantile = |share: f64| {
            let index = (times.len() as f64 * share).ceil() as usize;
            times.get(index.saturating_sub(1)).copied().unwrap_or_default()
        };
        Spread { p50: quantile(0.5), p99: quantile(0.99), max: quantile(1.0) }
    }
}
