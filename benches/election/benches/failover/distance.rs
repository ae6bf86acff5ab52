//! Measures failover between distant members, and prints its table. The clusters mostly wait for
//! timeouts, so all are measured in parallel.

use std::io::Write;
use std::time::Duration;

use hustings_benches::processes::{Cluster, Failure, Fault, Report, Trial, percentile};
use hustings_benches::spans::Collector;

use super::pauses::in_parallel;
use super::{Options, json, json_file, start};

pub(crate) fn print_failovers(options: &Options, collector: &Collector) -> Result<(), Failure> {
    let mut rows = Vec::new();
    let mut clusters = Vec::new();
    for round_trip in &options.round_trips {
        for system in &options.systems {
            rows.push((round_trip.as_millis(), system));
            clusters.push(start(system, collector, Some(*round_trip))?);
        }
    }

    let mut lines = json_file()?;
    println!(
        "| fault | round trip, ms | system | until | median, ms | worst, ms | most terms | trials |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    for (fault_name, fault) in &options.faults {
        let measured = in_parallel(&mut clusters, |it| run_trials(it, *fault, options.trials))?;

        for ((round_trip, system), trials) in rows.iter().zip(measured) {
            if let Some(cells) = cells(system, &trials) {
                println!("| {fault_name} | {round_trip} | `{system}` | {cells} |");
            }

            let Some(lines) = &mut lines else { continue };
            for trial in &trials {
                let mut line = json(system, fault_name, options.is_saturated, trial);
                line["round_trip_ms"] = u64::try_from(*round_trip)?.into();
                writeln!(lines, "{line}")?;
            }
        }
    }
    Ok(())
}

fn run_trials(cluster: &mut Cluster, fault: Fault, count: usize) -> Result<Vec<Trial>, Failure> {
    let count = if cluster.supports(fault) { count } else { 0 };
    (0..count).map(|_| cluster.run_trial(fault)).collect()
}

/// Formats the cells from `until` to `trials`, if there are trials. Only hustings runs work.
fn cells(system: &str, trials: &[Trial]) -> Option<String> {
    let (until, report) = if system.starts_with("hustings") {
        ("work", Report::Wrote)
    } else {
        ("elected", Report::Leads)
    };
    let times: Vec<Duration> = trials.iter().filter_map(|trial| trial.until(report)).collect();
    let median = percentile(times.iter().copied(), 50)?.as_millis();
    let worst = times.iter().max()?.as_millis();

    let terms = trials.iter().filter_map(|trial| trial.terms).max();
    let terms = terms.map(|terms| terms.to_string()).unwrap_or_default();
    Some(format!("{until} | {median} | {worst} | {terms} | {}", trials.len()))
}
