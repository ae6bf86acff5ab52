//! Five members in one process: an election, a killed leader, a needless campaign and a network
//! partition, reported as they happen.
//!
//! ```text
//! cargo run --example watch                 # a short story; ends by itself
//! cargo run --example watch -- --verbose    # every election event of every member
//! cargo run --example watch -- --all        # disk writes and single requests too
//! cargo run --example watch -- --forever    # repeats the faults until interrupted
//! OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4317 cargo run --features otlp --example watch
//! cargo run -p hustings-cli -- sim watch     # a screen, with keys to break a simulated cluster
//! ```
//!
//! Each member keeps its term and vote in a temporary directory. Messages pass through the wire
//! codec and an in-memory network with 0.25 to 0.75 ms of delay, whose links can be cut.
//!
//! Start reading at [`run_scenario`]. [`cluster`] runs the members and injects the faults,
//! [`printer`] orders their events, and [`story`] turns those into sentences.

mod cluster;
#[path = "../support/exporter.rs"]
mod exporter;
mod printer;
mod story;

use std::io::{self, Write};
use std::time::Duration;

use hustings::elector::BoxError;

use cluster::Cluster;
use printer::{Detail, Printer};

const USAGE: &str = "usage: watch [--verbose] [--all] [--forever]

  --verbose  print every member's election events instead of the short story
  --all      like --verbose, with disk writes and single requests too
  --forever  repeat the faults until interrupted

  Built with --features otlp, OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4317 exports the same run
  as traces (OTLP over gRPC; OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf over HTTP).";

struct Options {
    forever: bool,
    detail: Detail,
}

fn main() -> Result<(), BoxError> {
    main_with(std::env::args().skip(1))
}

#[tokio::main]
pub(crate) async fn main_with(arguments: impl Iterator<Item = String>) -> Result<(), BoxError> {
    let mut options = Options { forever: false, detail: Detail::Story };
    for argument in arguments {
        match argument.as_str() {
            "--forever" => options.forever = true,
            "--verbose" => options.detail = options.detail.max(Detail::Events),
            "--all" => options.detail = Detail::All,
            "--help" | "-h" => return print_line(USAGE),
            other => {
                return Err(format!("{other:?} is not an option of this example\n{USAGE}").into());
            }
        }
    }

    let exporter = exporter::from_env("watch")?;
    let printer = Printer::start(options.detail);
    if let Some(exporter) = &exporter {
        printer.note(&exporter.resolved());
    }

    printer.chapter("Five members start with empty disks, find each other and elect a leader.");
    let mut cluster =
        Cluster::start(&["n1", "n2", "n3", "n4", "n5"], &printer, exporter.as_ref()).await?;
    let outcome = run_scenario(&mut cluster, &printer, options.forever).await;

    let tree = cluster.last_election();
    let url = cluster.last_election_url();
    cluster.stop().await;
    printer.stop();
    outcome?;

    if options.detail == Detail::Story {
        print_line("\nFor every event of every member: cargo run --example watch -- --verbose")?;
    } else if let Some(tree) = tree {
        print_line(&format!("\nThe last election, as its winner saw it:\n\n{tree}"))?;
    }
    if let Some(exporter) = exporter {
        let sent = exporter.shutdown();
        if sent && let Some(url) = url {
            print_line(&format!("If the collector is Jaeger, the last election is at {url}"))?;
        }
    }
    Ok(())
}

/// Kills the leader, restarts it as a challenger, partitions the network and heals it.
async fn run_scenario(
    cluster: &mut Cluster<'_>,
    printer: &Printer,
    forever: bool,
) -> Result<(), BoxError> {
    let mut leader = cluster.wait_for_leader(None).await?;
    loop {
        printer.chapter(&format!("The leader, {leader}, is killed."));
        let killed = leader.clone();
        cluster.kill(&killed).await;
        leader = cluster.wait_for_leader(Some(&killed)).await?;

        printer.chapter(&format!("{killed} restarts, and then challenges the healthy leader."));
        cluster.start_node(&killed).await?;
        cluster.wait_until_follows(&killed).await?;
        cluster.campaign(&killed).await?;
        // The challenge succeeds only if the leader stalls just then.
        let challenged = leader;
        leader = cluster.wait_for_leader(None).await?;
        cluster.wait_until_follows(&killed).await?;

        let follower = if killed == leader { challenged } else { killed };
        let minority = [leader.clone(), follower];
        printer.chapter(&format!(
            "A network partition cuts {} and {} off from the other three.",
            minority[0], minority[1]
        ));
        cluster.partition(&minority);
        cluster.wait_for_leader(Some(&leader)).await?;

        printer.chapter("The partition heals.");
        cluster.heal();
        for node in &minority {
            cluster.wait_until_follows(node).await?;
        }
        leader = cluster.wait_for_leader(None).await?;

        if !forever {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

fn print_line(text: &str) -> Result<(), BoxError> {
    writeln!(io::stdout(), "{text}")?;
    Ok(())
}
