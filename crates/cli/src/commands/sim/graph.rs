//! `hustings sim graph`: checks that a leader emerges in every connectivity graph that allows one.
//!
//! A graph has several cases, which differ in the leader before the partition and in the nodes that
//! lack its newest record. The library's `sim/graph.rs` runs and judges them. This file selects the
//! cases, and prints the results.

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use hustings::internal::sim::graph::{
    Case, Graph, HORIZON, Outcome, Rules, Survey, WINDOW, cases, outcomes,
};
use serde_json::{Value, json};

use super::progress::{Progress, format_count, rate};
use super::{Verdict, jobs_default, parse_jobs};
use crate::verdict::reject_input;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The number of nodes, 2 to 7.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(2..=7))]
    nodes: u8,
    /// Include one-way links (at most 5 nodes).
    #[arg(long)]
    directed: bool,
    /// Skip graphs that differ only in the names of nodes.
    #[arg(long)]
    classes: bool,
    /// How many threads to use [default: one per processor].
    #[arg(long, value_name = "N", value_parser = parse_jobs)]
    jobs: Option<usize>,
    /// Run a fixed, evenly spread sample of N cases.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    sample: Option<u64>,
    /// Run only the case with this number, and print its events.
    #[arg(long, value_name = "NUMBER", conflicts_with = "sample")]
    case: Option<u64>,
    /// Print one JSON object. Times are in election timeouts.
    #[arg(long)]
    json: bool,
}

/// With more graphs than this, only one per isomorphism class is run.
const GRAPHS_MAX: u64 = 5000;

impl Arguments {
    /// Whether to run only one of the graphs that differ just in the names of their nodes.
    fn by_class(&self) -> bool {
        let pairs =
            u32::from(self.nodes) * u32::from(self.nodes - 1) / if self.directed { 1 } else { 2 };
        self.classes || 1_u64.checked_shl(pairs).is_none_or(|graphs| graphs > GRAPHS_MAX)
    }

    /// Directed graphs of six nodes have 1.5 million classes, which take too long to enumerate.
    fn is_too_large(&self) -> bool {
        self.directed && self.nodes > 5
    }

    fn graphs(&self) -> Vec<Graph> {
        let nodes = usize::from(self.nodes);
        if self.by_class() {
            return Graph::classes(nodes, self.directed)
                .into_iter()
                .map(|(graph, _)| graph)
                .collect();
        }
        if self.directed {
            Graph::directed(nodes).collect()
        } else {
            Graph::undirected(nodes).collect()
        }
    }
}

pub(crate) fn run(arguments: &Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    if arguments.is_too_large() {
        let (nodes, most) = (arguments.nodes, 5);
        let reason = format!(
            "--nodes {nodes} with --directed has too many graphs: use at most {most} nodes"
        );
        return reject_input(out, &reason);
    }

    let graphs = arguments.graphs();
    let all = cases(&graphs);
    if let Some(wanted) = arguments.case {
        return run_case(&all, wanted, arguments.json, out);
    }

    let chosen = sample(&all, arguments.sample);
    let kind = if arguments.directed { "directed" } else { "undirected" };
    let classes = if arguments.by_class() { " up to renaming" } else { "" };
    if !arguments.json {
        let [graphs, cases] = [graphs.len(), chosen.len()].map(|count| format_count(count as u64));
        let nodes = arguments.nodes;
        writeln!(out, "{graphs} {kind} graphs of {nodes} nodes{classes}, {cases} cases")?;
        out.flush()?;
    }

    let progress = Progress::begin();
    let total = chosen.len() as u64;
    // The callback gets the number of finished cases, and returns whether to go on.
    let results =
        outcomes(&chosen, arguments.jobs.unwrap_or_else(jobs_default), &Case::run, &|done| {
            let done = done as u64;
            progress.show(|elapsed| {
                format!(
                    "{} of {} cases, {} cases/s",
                    format_count(done),
                    format_count(total),
                    rate(done, elapsed)
                )
            });
            !progress.is_interrupted()
        });
    progress.end();

    let survey = Survey::of(&chosen, &results);
    let took = progress.elapsed();
    if arguments.json {
        writeln!(out, "{}", report_json(arguments, graphs.len(), &survey, total, took))?;
    } else {
        report(&survey, total, out)?;
        writeln!(out, "took {took:.1?}, {} cases/s", rate(survey.cases as u64, took))?;
    }
    Ok(if survey.failed == 0 { Verdict::Success } else { Verdict::Failed })
}

fn sample(all: &[Case], wanted: Option<u64>) -> Vec<Case> {
    let wanted =
        wanted.and_then(|wanted| usize::try_from(wanted).ok()).unwrap_or(all.len()).min(all.len());
    // A stride coprime to the length visits each case once, and spreads the sample.
    let stride = (0..)
        .map(|more| all.len() * 5 / 8 + 1 + more)
        .find(|stride| gcd(*stride, all.len()) == 1)
        .unwrap_or(1);
    if wanted == all.len() {
        return all.to_vec();
    }
    (0..wanted).map(|at| all[at * stride % all.len()]).collect()
}

fn gcd(a: usize, b: usize) -> usize {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// Prints the results. `wanted` is the number of planned cases, of which Ctrl-C may have left some.
fn report(survey: &Survey, wanted: u64, out: &mut dyn Write) -> io::Result<()> {
    let lines = [
        ("cases with a quorum-connected node", survey.connected),
        ("  reached a stable leader", survey.recovered),
        ("  kept the previous leader, which was quorum-connected", survey.kept),
        ("  elected more than one leader before one became exclusive", survey.contested),
    ];
    for (text, count) in lines {
        writeln!(out, "{:>11}  {text}", format_count(count as u64))?;
    }
    let spread = survey.spread;
    writeln!(
        out,
        "time to a stable exclusive leader, where a new one was needed: p50 {:.2}, p99 {:.2}, max {:.2} election timeouts",
        spread.p50, spread.p99, spread.max
    )?;
    if let Some(case) = survey.slowest {
        writeln!(out, "slowest case: {case}")?;
    }

    let targets = [("p50", spread.p50, 1.5), ("p99", spread.p99, 2.5), ("max", spread.max, 4.0)];
    for (what, took, target) in targets.into_iter().filter(|(_, took, target)| took > target) {
        writeln!(
            out,
            "slower than the target: {what} is {took:.2} election timeouts, target {target}"
        )?;
    }

    for failure in &survey.failures {
        writeln!(out, "failed: {failure}")?;
    }
    if survey.cases < usize::try_from(wanted).unwrap_or(usize::MAX) {
        writeln!(out, "interrupted after {} cases", format_count(survey.cases as u64))?;
    }
    let verdict = match survey.failed {
        0 => "verdict: holds".to_owned(),
        failed => format!("verdict: {} cases failed", format_count(failed as u64)),
    };
    writeln!(out, "{verdict} (hash of all outcomes: {:016x})", survey.fingerprint)
}

fn report_json(
    arguments: &Arguments,
    graphs: usize,
    survey: &Survey,
    wanted: u64,
    took: Duration,
) -> Value {
    let failures = survey.failures.iter();
    let failures = failures.map(|it| json!({ "case": it.case.to_string(), "text": it.text }));
    let spread = survey.spread;
    json!({
        "verdict": if survey.failed == 0 { "holds" } else { "failed" },
        "nodes": arguments.nodes,
        "directed": arguments.directed,
        "by_class": arguments.by_class(),
        "graphs": graphs,
        "cases": survey.cases,
        "interrupted": (survey.cases as u64) < wanted,
        "quorum_connected": survey.connected,
        "recovered": survey.recovered,
        "kept": survey.kept,
        "contested": survey.contested,
        "time_to_leader": { "p50": spread.p50, "p99": spread.p99, "max": spread.max },
        "slowest": survey.slowest.map(|case| case.to_string()),
        "failed": survey.failed,
        "failures": failures.collect::<Value>(),
        "outcomes": format!("{:016x}", survey.fingerprint),
        "took_seconds": took.as_secs_f64(),
    })
}

/// Runs the case with the index `wanted`, and prints its events and its outcome.
fn run_case(all: &[Case], wanted: u64, as_json: bool, out: &mut dyn Write) -> io::Result<Verdict> {
    let Some(case) = usize::try_from(wanted).ok().and_then(|at| all.get(at)) else {
        let last = all.len().saturating_sub(1);
        return reject_input(out, &format!("--case {wanted}: no such case; use 0 to {last}"));
    };
    let (outcome, log) = case.tell(&Rules::default());
    let failed = Survey::of(&[*case], std::slice::from_ref(&outcome)).failed > 0;
    let verdict = if failed { Verdict::Failed } else { Verdict::Success };
    let Outcome { settled, changes, replaced, growth, broken } = &outcome;

    if as_json {
        let report = json!({
            "verdict": if failed { "failed" } else { "holds" },
            "case": case.to_string(),
            "events": log,
            "time_to_leader": settled,
            "elected": changes,
            "lost_again": replaced,
            "term_growth": growth,
            "violation": broken,
        });
        return writeln!(out, "{report}").map(|()| verdict);
    }

    writeln!(out, "{case}")?;
    for line in log {
        writeln!(out, "{line}")?;
    }
    match settled {
        Some(took) => {
            writeln!(
                out,
                "a leader after {took:.2} election timeouts, stable for {WINDOW} election timeouts"
            )?;
        }
        None => writeln!(out, "no leader within {HORIZON} election timeouts")?,
    }
    writeln!(
        out,
        "leaders elected: {changes}, leaders replaced: {replaced}, term increase: {growth}"
    )?;
    if let Some(broken) = broken {
        writeln!(out, "failed: {broken}")?;
    }
    Ok(verdict)
}
