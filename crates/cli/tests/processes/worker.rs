//! The Python example under three supervisors, read back from SQLite and from the real Jaeger.

#![cfg(target_os = "linux")]

use std::path::Path;
use std::process::Command;

use rusqlite::Connection;
use rustix::process::Signal;
use serde_json::Value;

use super::run_faults::processes::{NODES, Supervisor};
use crate::support::backends::jaeger::{self as api, attributes};
use crate::support::backends::program::addresses;
use crate::support::backends::servers::jaeger;
use crate::support::process::find;
use crate::support::waiting::{poll, wait_for};

const WORKER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/worker/worker.py");
const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../clients/python/src");
/// A Python with the example's requirements, which `.ci/scripts/install` puts on PATH.
const PYTHON: &str = "worker-python";

#[derive(Debug, Clone, PartialEq)]
struct Report {
    node: String,
    fence: i64,
    trace: String,
}

#[test]
#[ignore = "needs jaeger and worker-python"]
fn each_report_links_to_its_election_and_an_old_fence_is_refused() {
    let (_jaeger, query_address, [_, endpoint]) = jaeger();
    let (folder, addresses) = (tempfile::tempdir().unwrap(), addresses());
    let database = folder.path().join("reports.db");
    let export = [
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf"),
        ("OTEL_EXPORTER_OTLP_ENDPOINT", &endpoint),
        ("OTEL_METRICS_EXPORTER", "none"),
        ("PYTHONPATH", PACKAGE),
    ];
    let mut supervisors = [0, 1, 2].map(|member| {
        let mut command = Supervisor::command(member, &addresses, folder.path());
        command.envs(export).arg("--").arg(find(PYTHON)).arg(WORKER).arg(&database);
        Supervisor::start(&mut command, member, folder.path())
    });
    let member = |report: &Report| NODES.iter().position(|node| *node == report.node).unwrap();

    // A killed process loses the spans that it has not exported yet.
    let first = wait_for("a report", || reports(&database).first().cloned());
    assert_links_to_its_election(&query_address, &first);

    let old = reports(&database).pop().unwrap();
    assert!(supervisors[member(&old)].process.signal(Signal::KILL));
    let new = wait_for("a successor's report", || {
        reports(&database).pop().filter(|report| report.fence > old.fence)
    });
    assert_ne!(new.node, old.node);

    // After SIGTERM the worker exports all its spans, without waiting for the next batch.
    for supervisor in &supervisors {
        supervisor.process.signal(Signal::TERM);
    }
    for supervisor in &mut supervisors {
        supervisor.wait();
    }

    let written = reports(&database);
    assert!(written.is_sorted_by_key(|report| report.fence), "{written:?}");
    for report in written.iter().filter(|report| report.fence == new.fence) {
        assert_links_to_its_election(&query_address, report);
    }

    // The former leader's worker, as if it had been frozen until now.
    let mut late = Command::new(find(PYTHON));
    late.arg(WORKER).arg(&database).envs(export);
    late.env("HUSTINGS_NODE", &old.node).env("HUSTINGS_FENCE", old.fence.to_string());
    let mut late = Supervisor::start(&mut late, member(&old), folder.path());
    assert_eq!(late.wait().code(), Some(1));
    let refusal = format!("fence {} was refused", old.fence);
    assert!(late.log().contains(&refusal), "{}", late.log());
    assert_eq!(reports(&database), written);
}

/// Empty until the worker has made its table.
fn reports(database: &Path) -> Vec<Report> {
    let database = Connection::open(database).unwrap();
    if !database.table_exists(None, "reports").unwrap() {
        return Vec::new();
    }
    let mut query = database.prepare("SELECT node, fence, trace FROM reports ORDER BY id").unwrap();
    let rows = query.query_map([], |row| {
        Ok(Report { node: row.get(0)?, fence: row.get(1)?, trace: row.get(2)? })
    });
    rows.unwrap().map(Result::unwrap).collect()
}

/// Follows the link of the report's span, as a reader would in Jaeger.
fn assert_links_to_its_election(query_address: &str, report: &Report) {
    let write = span(query_address, &report.trace, "report.write");
    assert_eq!(attributes(&write)["raft.fence"], report.fence.to_string(), "{write}");
    let link = api::list(&write["links"]).find(|link| link["traceId"] != report.trace);
    let link = link.unwrap_or_else(|| panic!("no link in {write}"));

    let election = span(query_address, link["traceId"].as_str().unwrap(), "raft.election.won");
    assert_eq!(election["spanId"], link["spanId"], "{election}");
    assert_eq!(attributes(&election)["raft.term"], report.fence.to_string(), "{election}");
    assert_eq!(attributes(&election)["raft.node.id"], report.node, "{election}");
}

fn span(query_address: &str, trace: &str, name: &str) -> Value {
    poll(&format!("span {name} of trace {trace} in Jaeger"), || {
        let found = api::trace(query_address, trace)?;
        api::spans(&found).find(|span| span["name"] == name).cloned()
    })
}
