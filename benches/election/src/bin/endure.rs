//! Counts needless elections: simulates hours without a crash, on several kinds of network and on
//! an overloaded machine, and prints a line for each.
//!
//! `cargo run --release -p hustings-benches --bin endure -- [HOURS [FASTEST..]]`
//!
//! Each FASTEST is a lower limit for the adaptive heartbeat interval, in milliseconds.

use std::io::{self, Write};
use std::thread::available_parallelism;
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::BoxError;
use hustings::internal::sim::run_parallel;
use hustings::internal::sim::stack::{Endurance, Surroundings, endure};

const HOUR: Duration = Duration::from_hours(1);

fn main() -> Result<(), BoxError> {
    let mut numbers = std::env::args().skip(1).map(|text| text.parse());
    let hours = numbers.next().unwrap_or(Ok(24))?;
    let mut fastest: Vec<u64> = numbers.collect::<Result<_, _>>()?;
    if fastest.is_empty() {
        // `u64::MAX` is capped to the configured interval below, which turns adaptation off.
        fastest = vec![u64::MAX, 10];
    }

    let mut out = io::stdout().lock();
    writeln!(
        out,
        "{hours} hours each: elections for nothing, interruptions of work, mean heartbeat"
    )?;
    for surroundings in Surroundings::ALL {
        for fastest in &fastest {
            let timing = timing(surroundings);
            let fastest = Duration::from_millis(*fastest).min(timing.heartbeat);
            let cost = cost(surroundings, (&timing, fastest), hours);
            if let Some(violation) = cost.violation {
                return Err(format!("{surroundings:?}, {fastest:?}: {violation:?}").into());
            }

            writeln!(
                out,
                "{:>10} {:>4.0?} to {:>4.0?}  {:5} {:5}  {:6.1?}",
                format!("{surroundings:?}"),
                fastest,
                timing.heartbeat,
                cost.elections,
                cost.interruptions,
                cost.heartbeat
            )?;
            out.flush()?;
        }
    }
    Ok(())
}

/// Returns the default timing, or the recommended one for a network with long round trips.
fn timing(surroundings: Surroundings) -> Timing {
    match surroundings {
        Surroundings::Continent | Surroundings::Changing => Timing::of(Duration::from_millis(200)),
        _ => Timing::default(),
    }
}

/// Simulates each hour with its own seed, sums the counts and averages the heartbeat interval.
/// `pace` is the configured timing and the shortest interval.
fn cost(surroundings: Surroundings, pace: (&Timing, Duration), hours: u64) -> Endurance {
    let mut sum =
        Endurance { elections: 0, interruptions: 0, heartbeat: Duration::ZERO, violation: None };
    let jobs = available_parallelism().map_or(1, usize::from);
    run_parallel(0..hours, jobs, &|seed| endure(seed, surroundings, pace, HOUR), &mut |_, hour| {
        sum.elections += hour.elections;
        sum.interruptions += hour.interruptions;
        sum.heartbeat += hour.heartbeat;
        sum.violation = sum.violation.take().or(hour.violation);
        sum.violation.is_none()
    });

    sum.heartbeat /= u32::try_from(hours).unwrap_or(1).max(1);
    sum
}
