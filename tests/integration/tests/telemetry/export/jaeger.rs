//! Elections that happen while the real Jaeger cannot be reached are in it afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::{Duration, Instant};

use hustings::telemetry::init;
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider};
use tokio::net::{TcpListener, TcpStream};

use super::members::Members;
use super::{By, to};
use crate::support::backends::jaeger::{search, spans};
use crate::support::backends::servers::jaeger;
use crate::support::electors::shipped;
use crate::support::waiting::{poll, wait_for};
use crate::support::{log, ports, process};

#[test]
#[ignore = "needs jaeger"]
fn elections_survive_a_short_outage() {
    assert_survive(3, Duration::from_secs(3));
}

mod long {
    #[test]
    #[ignore = "needs jaeger, and takes five minutes"]
    fn twenty_elections_survive_an_outage_of_five_minutes() {
        super::assert_survive(20, super::Duration::from_mins(5));
    }
}

/// Every heartbeat is traced, so five minutes of them overflow the queue.
fn assert_survive(elections: u32, outage: Duration) {
    if process::passed_in_child() {
        return;
    }
    log::start();
    let (_jaeger, page, [grpc, _]) = jaeger();
    let address = ports::free();
    let guard = init(to(&format!("http://{address}"), By::Grpc)).expect("it is set up");
    let made = InMemorySpanExporter::default();
    let copy = SdkTracerProvider::builder().with_simple_exporter(made.clone()).build();
    let members = Members::start_copying(Some(&guard), &shipped(), Some(&copy));
    let began = Instant::now();
    members.wait_for_leader();
    for election in 1..=elections {
        members.elect_another();
        wait_for("the next election's time", || began.elapsed() >= outage * election / elections);
    }
    let _relay = relay(&address, grpc.trim_start_matches("http://"));
    let back = Instant::now();
    wait_for("the export to resume", || log::all().contains("spans are exported to"));
    let resumed = back.elapsed();
    members.stop();
    poll("each member", || (stored(&page).get("raft.election.won")? > &0).then_some(()));
    guard.shutdown();

    let made = made.get_finished_spans().expect("the copies");
    let wanted = by_name(made.iter().map(|span| span.name.to_string()));
    assert!(wanted["raft.election.won"] > elections as usize, "{wanted:?}");
    let until = Instant::now() + Duration::from_secs(20);
    let found =
        poll("Jaeger", || Some(stored(&page)).filter(|f| *f == wanted || Instant::now() > until));
    assert_eq!(found, wanted, "{}", log::all());
    let count: usize = found.values().sum();
    let _ = writeln!(std::io::stderr(), "{count} spans, resumed in {resumed:?}");
}

/// Counts the spans of each name, except heartbeats.
fn by_name(names: impl Iterator<Item = String>) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for name in names.filter(|name| !name.starts_with("raft.heartbeat")) {
        *counts.entry(name).or_default() += 1;
    }
    counts
}

fn stored(page: &str) -> BTreeMap<String, usize> {
    let mut found = BTreeSet::new();
    for node in 0..3 {
        for trace in search(page, &format!("planner/n{node}"), None).unwrap_or_default() {
            for span in spans(&trace) {
                found.insert(["spanId", "name"].map(|key| span[key].as_str().unwrap().to_owned()));
            }
        }
    }

    // The copy that these are compared with comes from another provider, which adds no index.
    by_name(found.into_iter().map(|[_, name]| name).filter(|name| name != "raft.index"))
}

/// Connections to `from`, which were refused so far, reach `to` while this lives.
fn relay(from: &str, to: &str) -> tokio::runtime::Runtime {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let listener = runtime.block_on(TcpListener::bind(from)).expect("a free port");
    let to = to.to_owned();
    runtime.spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = TcpStream::connect(&to).await.expect("Jaeger listens");
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut client, &mut server).await },
            );
        }
    });
    runtime
}
