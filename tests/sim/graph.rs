//! Liveness in every connectivity graph of a few nodes (V1, V2, V4): a leader is elected wherever
//! the graph allows one, and the cluster then stays stable.
//!
//! A *graph* is the set of links that survive a partition. A *case* is a graph, the old leader, and
//! the nodes that lack its newest record. A case is *connected* if some node has two-way links to a
//! majority, and *kept* if the old leader has them and is not replaced. Times are in election
//! timeouts, and the rules are in `src/properties.md`.
//!
//! `cargo run --release -p hustings-cli -- sim graph` runs all 81,920 cases of five nodes.

use hustings::internal::sim::graph::{Case, Graph, Survey, cases, survey};

/// The sampling step. Unoptimized builds run only one in this many cases, and `tests/mutants` runs all.
const SAMPLE_STEP: usize = if crate::DOSES == 1 { 47 } else { 1 };
/// The number of threads, which does not affect the outcome.
const JOBS: usize = 2;

fn all(graphs: impl Iterator<Item = Graph>) -> Vec<Case> {
    cases(&graphs.collect::<Vec<_>>())
}

/// Runs the cases, and asserts that each connected one recovers within the documented times.
fn run_and_check(cases: &[Case]) -> Survey {
    let survey = survey(cases, JOBS, &|_| true);

    let failures: Vec<String> = survey.failures.iter().map(ToString::to_string).collect();
    assert!(survey.failed == 0, "{} cases failed:\n{}", survey.failed, failures.join("\n"));
    assert_eq!(survey.recovered, survey.connected);

    let spread = survey.spread;
    assert!(
        spread.p50 <= 1.5 && spread.p99 <= 2.5 && spread.max <= 4.0,
        "{spread:?}, slowest {:?}",
        survey.slowest
    );
    survey
}

#[test]
fn properties_hold_in_directed_graphs_of_three_nodes() {
    let cases: Vec<Case> = all(Graph::directed(3)).into_iter().step_by(SAMPLE_STEP).collect();
    let survey = run_and_check(&cases);
    assert!(survey.kept > 0 && survey.connected < survey.cases, "{survey:?}");

    // There are 64 graphs, each with 3 old leaders and 4 sets of lagging followers. The 37 graphs
    // in which some node reaches a majority give the 444 connected cases.
    if SAMPLE_STEP == 1 {
        assert_eq!((survey.cases, survey.connected, survey.kept), (768, 444, 336));
    }
}

#[test]
fn properties_hold_in_graphs_of_four_nodes() {
    let cases: Vec<Case> = all(Graph::undirected(4)).into_iter().step_by(SAMPLE_STEP).collect();
    let survey = run_and_check(&cases);
    assert_eq!(survey.cases, 2048_usize.div_ceil(SAMPLE_STEP));
    assert!(survey.connected > 1600 / SAMPLE_STEP && survey.kept > 900 / SAMPLE_STEP, "{survey:?}");
}

/// `hustings sim graph` runs all of these cases.
#[test]
fn properties_hold_in_sampled_graphs_of_five_nodes() {
    let sample: Vec<Case> =
        all(Graph::undirected(5)).into_iter().step_by(41 * SAMPLE_STEP).collect();
    let survey = run_and_check(&sample);
    assert!(
        survey.connected > 1800 / SAMPLE_STEP && survey.kept > 1200 / SAMPLE_STEP,
        "{survey:?}"
    );
}

#[test]
fn properties_hold_in_sampled_directed_graphs_of_four_nodes() {
    let sample: Vec<Case> = all(Graph::directed(4)).into_iter().step_by(79 * SAMPLE_STEP).collect();
    let survey = run_and_check(&sample);
    let disconnected = survey.cases - survey.connected;

    // A small sample need not have the proportions of the whole.
    let (connected_min, disconnected_min) = if SAMPLE_STEP == 1 { (500, 800) } else { (0, 0) };
    assert!(survey.connected > connected_min && disconnected > disconnected_min, "{survey:?}");
}

/// The cases of five nodes, with the settings and distances of the range of seeds from `first`.
fn of_five_nodes_from(first: u64) -> impl Iterator<Item = Case> {
    all(Graph::undirected(5)).into_iter().map(move |case| Case { seed: first + case.seed, ..case })
}

#[test]
fn properties_hold_in_sampled_graphs_with_real_settings() {
    // The defaults at any distance, the other timings, and the defaults near and at 150 ms.
    let ranges = [1, 2, 3, 4].map(|range| of_five_nodes_from(range * 10_000_000_000));
    let sample: Vec<Case> = ranges.into_iter().flatten().step_by(199 * SAMPLE_STEP + 2).collect();

    let survey = run_and_check(&sample);
    assert!(survey.connected > 1400 / SAMPLE_STEP && survey.spread.p50 > 0.9, "{survey:?}");
}

/// `HUSTINGS_SEED=40000000000 cargo test --profile simulate -F sim --test sim graph::survey --
/// --ignored --nocapture` runs all cases of five nodes with the defaults at 150 ms.
#[test]
#[expect(clippy::print_stdout, reason = "the figures are what was asked for")]
#[ignore = "a manual tool: set HUSTINGS_SEED"]
fn survey_of_five_nodes() {
    let first = std::env::var("HUSTINGS_SEED").expect("set HUSTINGS_SEED");
    let cases: Vec<Case> = of_five_nodes_from(first.parse().expect("a number")).collect();
    println!("{:?}", run_and_check(&cases));
}

#[test]
fn outcomes_do_not_depend_on_the_number_of_threads() {
    let step = if SAMPLE_STEP == 1 { 1009 } else { 10_007 };
    let some: Vec<Case> = all(Graph::undirected(5)).into_iter().step_by(step).collect();
    let [one, three] = [1, 3].map(|jobs| survey(&some, jobs, &|_| true));
    assert_eq!(one, three);
}

#[test]
fn an_interrupted_survey_counts_the_finished_cases() {
    let all = all(Graph::undirected(3));
    let survey = survey(&all, JOBS, &|done| done < 10);
    assert!((1..all.len()).contains(&survey.cases), "{}", survey.cases);
    assert_eq!(survey.failed, 0);
}

/// A class has the graphs that differ only in the numbering of their nodes. So the counts are the
/// numbers of unlabelled graphs, and of unlabelled directed graphs.
#[test]
fn class_counts_match_the_known_numbers() {
    let count = |nodes, directed| Graph::classes(nodes, directed).len();
    assert_eq!([3, 4, 5, 6].map(|nodes| count(nodes, false)), [4, 11, 34, 156]);
    assert_eq!([3, 4].map(|nodes| count(nodes, true)), [16, 218]);
    let classes = Graph::classes(5, false);
    assert_eq!(classes.iter().map(|(_, size)| size).sum::<usize>(), 1024);
    assert!(classes.iter().all(|(graph, size)| graph.renamings().len() == *size));
}

#[test]
fn one_way_links_do_not_count_toward_a_quorum() {
    let with = |nodes| Graph::undirected(nodes).filter(Graph::has_quorum_connected).count();
    assert_eq!([with(3), with(5)], [7, 998]);
    assert_eq!(Graph::directed(3).filter(Graph::has_quorum_connected).count(), 37);
}

#[test]
fn a_graph_is_displayed_as_its_links() {
    let texts: Vec<String> = Graph::directed(3).map(|graph| graph.to_string()).collect();
    assert_eq!([&texts[0], &texts[1], &texts[5]], ["no links between 3 nodes", "a->b", "a-b"]);
}
