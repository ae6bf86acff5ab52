//! The tables of what pauses cost. The clusters are mostly idle, and so all are measured at once.

use std::time::Duration;

use hustings_benches::processes::pauses::{Cost, Pause, Paused};
use hustings_benches::processes::{Cluster, Failure};

const COSTS: &str = "elections | step-downs | work cancelled";

pub(crate) fn borne(
    systems: &[String],
    clusters: &mut [Cluster],
    tries: usize,
) -> Result<(), Failure> {
    let measured = at_once(clusters, |cluster| cluster.longest_pause(tries))?;
    println!(
        "| pauses of the leader, {tries} of each length | longest borne | first not borne | its heartbeat | {COSTS} |"
    );
    println!("|---|---|---|---|---|---|---|");
    for (system, borne) in systems.iter().zip(measured) {
        let length = borne.length.map_or("none".to_owned(), milliseconds);
        let lost = borne.not_borne.map_or("none | | | |".to_owned(), |pause| {
            let heartbeat = pause.heartbeat.map(milliseconds).unwrap_or_default();
            format!("{} | {heartbeat} | {}", milliseconds(pause.took), cells(system, &[pause.cost]))
        });
        println!("| `{system}` | {length} | {lost} |");
    }
    println!();
    Ok(())
}

pub(crate) fn many(
    systems: &[String],
    clusters: &mut [Cluster],
    count: u32,
    longest: Duration,
) -> Result<(), Failure> {
    let measured = at_once(clusters, |cluster| cluster.pauses(count, longest))?;
    println!(
        "| {count} pauses of up to {longest:?} | longest | not borne: of the leader | of a follower | of all | {COSTS} |"
    );
    println!("|---|---|---|---|---|---|---|---|");
    for (system, pauses) in systems.iter().zip(measured) {
        let longest = milliseconds(pauses.iter().map(|it| it.took).max().unwrap_or_default());
        let lost = Paused::EACH.map(|paused| {
            let of = || pauses.iter().filter(|pause| pause.paused == paused);
            format!("{} of {}", of().filter(|pause| !pause.cost.is_nothing()).count(), of().count())
        });
        let costs: Vec<_> = pauses.iter().map(|Pause { cost, .. }| *cost).collect();
        println!("| `{system}` | {longest} | {} | {} |", lost.join(" | "), cells(system, &costs));
    }
    println!();
    Ok(())
}

pub(crate) fn throttle(
    systems: &[String],
    clusters: &mut [Cluster],
    length: Duration,
) -> Result<(), Failure> {
    let measured = at_once(clusters, |cluster| cluster.throttle(length))?;
    println!("| the leader runs 25 ms in each 100, for {length:?} | {COSTS} |");
    println!("|---|---|---|---|");
    for (system, cost) in systems.iter().zip(measured) {
        println!("| `{system}` | {} |", cells(system, &[cost]));
    }
    println!();
    Ok(())
}

fn at_once<T: Send>(
    clusters: &mut [Cluster],
    measure: impl Fn(&mut Cluster) -> Result<T, Failure> + Sync,
) -> Result<Vec<T>, Failure> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = clusters.iter_mut().map(|it| scope.spawn(|| measure(it))).collect();
        threads.into_iter().map(|it| it.join().map_err(|_| "a measurement panicked")?).collect()
    })
}

/// The sums under [`COSTS`]. The other systems run no work.
fn cells(system: &str, costs: &[Cost]) -> String {
    let sum = |of: fn(&Cost) -> usize| costs.iter().map(of).sum::<usize>();
    let work = system.starts_with("hustings").then(|| sum(|cost| cost.lost_work).to_string());
    let (elections, step_downs) = (sum(|cost| cost.elections), sum(|cost| cost.step_downs));
    format!("{elections} | {step_downs} | {}", work.unwrap_or_default())
}

fn milliseconds(length: Duration) -> String {
    format!("{} ms", length.as_millis())
}
