//! Measures how export delays heartbeats, for each collector behaviour. This is a benchmark:
//!
//! ```text
//! cargo test --release -p hustings-integration --test telemetry export::measure -- --ignored --nocapture
//! ```

use std::io::Write;
use std::time::{Duration, Instant};

use hustings::telemetry::{Exporter, init};

use super::certificates::Authority;
use super::failing::{Collector, Failure};
use super::members::Members;
use super::receiver::Receiver;
use super::{By, to, to_failing};

/// The default heartbeat interval.
const HEARTBEAT: Duration = Duration::from_millis(50);
/// Ten seconds of heartbeats, because exports begin only after five.
const HEARTBEATS: u64 = 200;

/// Prints the heartbeat intervals that followers see, with every heartbeat traced.
#[test]
#[ignore = "measures for minutes"]
fn heartbeats_under_every_kind_of_collector() {
    print_line("collector              by    p50 ms  p99 ms  max ms  shutdown s");
    measure("none", "", None);
    for by in [By::Grpc, By::Http] {
        let receiver = if by == By::Grpc { Receiver::grpc(None) } else { Receiver::http(None) };
        measure(
            "good",
            protocol_name(by),
            Some(init(to(&receiver.address(), by)).expect("it is set up")),
        );
        for failure in Failure::ALL {
            let (collector, authority) = (Collector::start(failure), Authority::new());
            let guard = init(to_failing(&collector, by, &authority)).expect("it is set up");
            measure(&format!("{failure:?}"), protocol_name(by), Some(guard));
        }
    }
    measure("none, again", "", None);
}

fn protocol_name(by: By) -> &'static str {
    if by == By::Grpc { "gRPC" } else { "HTTP" }
}

/// Runs a cluster with this exporter, and prints one row of the table.
fn measure(collector: &str, by: &str, guard: Option<Exporter>) {
    let members = Members::start_with(guard.as_ref(), &hustings::Timing::of(HEARTBEAT));
    members.wait_for_leader();
    let intervals = members.listen_to_heartbeats(HEARTBEATS);
    members.stop();

    let began = Instant::now();
    drop(guard);
    let shutdown_secs = began.elapsed().as_secs_f64();

    let percentile_ms = |percent: usize| {
        intervals[(intervals.len() * percent / 100).min(intervals.len() - 1)].as_secs_f64() * 1e3
    };
    print_line(&format!(
        "{collector:<22} {by:<5} {:6.2}  {:6.2}  {:6.2}  {shutdown_secs:.2}",
        percentile_ms(50),
        percentile_ms(99),
        percentile_ms(100)
    ));
}

fn print_line(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}
