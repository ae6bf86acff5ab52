//! Runs the pause scenarios and prints their tables. The clusters are mostly idle, so all are
//! measured in parallel.
//!
//! In the tables, a pause is "borne" if it has no cost: it causes no election, no step-down and no
//! cancellation of work.

use std::time::Duration;

use hustings_benches::processes::pauses::{Cost, Pause, Paused};
use hustings_benches::processes::{Cluster, Failure};

const COSTS: &str = "elections | step-downs | work cancelled";

pub(crate) fn print_tolerance(
    systems: &[String],
    clusters: &mut [Cluster],
    tries: usize,
) -> Result<(), Failure> {
    let measured = in_parallel(clusters, |cluster| cluster.longest_pause(tries))?;

    println!(
        "| pauses of the leader, {tries} of each length | longest borne | first not borne | its heartbeat | {COSTS} |"
    );
    println!("|---|---|---|---|---|---|---|");
    for (system, tolerance) in systems.iter().zip(measured) {
        let length = tolerance.length.map_or("none".to_owned(), milliseconds);
        let lost = tolerance.first_disruptive.map_or("none | | | |".to_owned(), |pause| {
            let heartbeat = pause.heartbeat.map(milliseconds).unwrap_or_default();
            format!("{} | {heartbeat} | {}", milliseconds(pause.took), cells(system, &[pause.cost]))
        });
        println!("| `{system}` | {length} | {lost} |");
    }
    println!();
    Ok(())
}

pub(crate) fn print_pause_costs(
    systems: &[String],
    clusters: &mut [Cluster],
    count: u32,
    longest: Duration,
) -> Result<(), Failure> {
    let measured = in_parallel(clusters, |cluster| cluster.pauses(count, longest))?;

    println!(
        "| {count} pauses of up to {longest:?} | longest | not borne: of the leader | of a follower | of all | {COSTS} |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    for (system, pauses) in systems.iter().zip(measured) {
        let longest = milliseconds(pauses.iter().map(|it| it.took).max().unwrap_or_default());
        let lost = Paused::EACH.map(|paused| {
            let of_target = || pauses.iter().filter(|pause| pause.paused == paused);
            format!(
                "{} of {}",
                of_target().filter(|pause| !pause.cost.is_zero()).count(),
                of_target().count()
            )
        });
        let costs: Vec<_> = pauses.iter().map(|Pause { cost, .. }| *cost).collect();
        println!("| `{system}` | {longest} | {} | {} |", lost.join(" | "), cells(system, &costs));
    }
    println!();
    Ok(())
}

pub(crate) fn print_throttle_costs(
    systems: &[String],
    clusters: &mut [Cluster],
    length: Duration,
) -> Result<(), Failure> {
    let measured = in_parallel(clusters, |cluster| cluster.throttle(length))?;

    println!("| the leader runs 25 ms in each 100, for {length:?} | {COSTS} |");
    println!("|---|---|---|---|");
    for (system, cost) in systems.iter().zip(measured) {
        println!("| `{system}` | {} |", cells(system, &[cost]));
    }
    println!();
    Ok(())
}

pub(crate) fn in_parallel<T: Send>(
    clusters: &mut [Cluster],
    measure: impl Fn(&mut Cluster) -> Result<T, Failure> + Sync,
) -> Result<Vec<T>, Failure> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = clusters.iter_mut().map(|it| scope.spawn(|| measure(it))).collect();
        threads.into_iter().map(|it| it.join().map_err(|_| "a measurement panicked")?).collect()
    })
}

/// Formats the sums for the columns in [`COSTS`]. Only hustings runs work.
fn cells(system: &str, costs: &[Cost]) -> String {
    let sum = |field: fn(&Cost) -> usize| costs.iter().map(field).sum::<usize>();
    let work = system.starts_with("hustings").then(|| sum(|cost| cost.lost_work).to_string());
    let elections = sum(|cost| cost.elections);
    let step_downs = sum(|cost| cost.step_downs);
    format!("{elections} | {step_downs} | {}", work.unwrap_or_default())
}

fn milliseconds(length: Duration) -> String {
    format!("{} ms", length.as_millis())
}
