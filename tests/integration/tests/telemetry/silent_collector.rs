//! A collector that reads requests but never responds receives all telemetry, and does not block
//! the shutdown.

use std::io::Read;
use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use hustings::event::{Ballot, EventKind, Outcome};
use hustings::telemetry::{Init, init};
use hustings::types::DiskId;

use super::stage::{self, Player};

use crate::support::process;

/// A timeout against hangs, far above any expected duration.
const LIMIT: Duration = Duration::from_mins(1);

/// Starts a collector that never responds. Returns its address and a channel of the bytes it reads.
fn silent_collector() -> (String, Receiver<Vec<u8>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (sender, received) = mpsc::channel();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let (mut stream, sender) = (stream.unwrap(), sender.clone());
            thread::spawn(move || {
                let mut chunk = vec![0; 1 << 16];
                while let Ok(len @ 1..) = stream.read(&mut chunk) {
                    let _ = sender.send(chunk[..len].to_vec());
                }
            });
        }
    });
    (address, received)
}

/// Reads until every text in `wanted` has arrived, and returns all the bytes.
fn wait_for(received: &Receiver<Vec<u8>>, wanted: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let contains = |bytes: &[u8], text: &str| {
        bytes.windows(text.len()).any(|window| window == text.as_bytes())
    };
    while let Some(missing) = wanted.iter().find(|text| !contains(&bytes, text)) {
        match received.recv_timeout(LIMIT) {
            Ok(chunk) => bytes.extend(chunk),
            Err(_) => panic!("{missing} was not exported: {}", String::from_utf8_lossy(&bytes)),
        }
    }
    bytes
}

#[test]
fn a_silent_collector_gets_everything_and_delays_nothing() {
    if !process::is_child() {
        // This collector searches the raw bytes.
        let output =
            process::child().env("OTEL_EXPORTER_OTLP_COMPRESSION", "none").output().unwrap();
        let out = String::from_utf8_lossy(&output.stdout);
        return assert!(output.status.success() && out.contains("ok. 1 passed"), "{output:?}");
    }

    let (address, received) = silent_collector();
    let guard = init(Init::new("planner").endpoint(&address)).unwrap();
    assert_eq!(guard.resolved().endpoint(), Some(format!("http://{address}").as_str()));
    tracing::info_span!("application.task").in_scope(|| tracing::info!("at work"));
    tracing::info_span!(target: "h2::frame", "noise").in_scope(|| {});

    let mut a = Player::with("n1", guard.spans_for("planner", "n1").build());
    a.start_election(10, 1);
    a.start_round(10, Ballot::PreVote, 1, 5);
    a.end_election(20, Outcome::Cancelled, 1, None);
    a.emit(30, EventKind::Stopped { disk: DiskId(1), cause: hustings::event::StopCause::Shutdown });

    let (result_tx, result_rx) = mpsc::channel();
    thread::spawn(move || result_tx.send(guard.shutdown()));

    let wanted = [
        "application.task",
        "raft.election",
        "raft.pre_vote",
        "planner/n1",
        "service.instance.id",
        "telemetry.sdk",
    ];
    let wanted = [&wanted[..], &["raft.elections", "raft.node.status"]].concat();
    let bytes = wait_for(&received, &wanted);

    let complete =
        result_rx.recv_timeout(LIMIT).expect("the shutdown ends, whatever the collector does");
    assert!(!complete, "nothing was acknowledged");
    assert!(
        !bytes.windows(5).any(|window| window == b"noise"),
        "the exporter's own machinery is not traced"
    );

    // An event after the shutdown is harmless, and starts no span.
    a.start_election(40, 2);
    assert!(!a.spans.election(&stage::main_group()).is_valid());
}
