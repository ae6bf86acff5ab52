//! `hustings run`: what the command gets, and what follows its exit.
//!
//! The scripts use shell functions from `run/cluster.rs`: `note` records a line that the test can
//! wait for, `work` notes `start` and runs until it is stopped, and `await` waits for a file.

#![cfg(target_os = "linux")]

mod activation;
mod cluster;
mod failures;
mod journal;
mod lapses;
mod launches;
mod log_lines;
mod logs;
mod long_quarantine;
mod metrics;
mod only_member;
mod open_files;
mod orphans;
mod other_users;
mod outcomes;
mod parent;
mod proxies;
mod reasons;
mod recovery;
mod repeats;
mod rollout;
mod schedule;
mod scratch;
mod second_process;
mod secrets;
mod socket;
mod standby_stops;
mod start;
mod stops;
mod trace_ids;
mod upgrade;
mod wrong_directory;

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::support::collector::Collector;
use crate::support::ports;
use crate::support::waiting::wait_for;
use cluster::{HUSTINGS, RunCluster, exists, is_running, signal, with_script};

/// A lease long enough to tell a hand-over from its expiry on a busy machine.
const LONG_LEASE: [&str; 2] = ["--tolerate-pauses", "6s"];

#[test]
fn the_command_gets_its_arguments_streams_and_leadership() {
    let mut cluster = RunCluster::of(&[]);
    fs::write(cluster.path("input"), "typed\n").expect("a file");
    let script = r#"cat; printf '[%s]' "$@"; echo oops >&2
        note "env $HUSTINGS_CLUSTER $HUSTINGS_TERM ${TRACESTATE-unset} $TRACEPARENT"; work"#;
    let stale = "00-11111111111111111111111111111111-2222222222222222-01";
    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    with_script(&mut member, script).args(["sh", "$HOME; *", "", "--id"]);
    member.arg(OsStr::from_bytes(b"\xff")).envs([("TRACEPARENT", stale), ("TRACESTATE", "a=b")]);
    cluster.spawn("a", member.stdin(fs::File::open(cluster.path("input")).expect("a file")));

    let note = cluster.note("env", 0);
    let (rest, parent) = note.text.rsplit_once(' ').expect("words");
    assert_eq!((note.node.as_str(), rest), ("a", &*format!("env jobs {} unset", note.fence)));
    assert!(hustings::types::TraceContext::from_traceparent(parent).is_some() && parent != stale);
    assert_eq!(
        fs::read(cluster.path("a.out")).expect("a file"),
        b"typed\n[$HOME; *][][--id][\xff]"
    );
    cluster.signal("a", Signal::TERM);
    assert_eq!(cluster.exit_code("a"), Some(0));
    let log = cluster.log("a");
    assert!(log.contains("oops") && !log.contains("export"), "{log}");
}

#[test]
fn traceparent_names_the_election_which_is_exported_at_exit() {
    let (collector, mut cluster) = (Collector::start(), RunCluster::of(&[]));
    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    member.env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint());
    member.env("OTEL_METRICS_EXPORTER", "none").env("OTEL_BSP_SCHEDULE_DELAY", "600000");
    cluster.spawn("a", with_script(&mut member, r#"note "trace $TRACEPARENT"; work"#));
    let parent = cluster.note("trace", 0).text;
    cluster.signal("a", Signal::TERM);
    assert_eq!(cluster.exit_code("a"), Some(0));
    let election = wait_for("the election's span", || {
        let mut spans = collector.spans().into_iter();
        spans.find(|span| parent.contains(&format!("{}-{}", span.trace_id, span.span_id)))
    });
    assert!(election.name.starts_with("raft.election"), "{election:?}");
}

#[test]
fn an_endpoint_for_metrics_alone_exports_no_spans() {
    let (collector, mut cluster) = (Collector::start(), RunCluster::of(&[]));
    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    member.env("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", collector.endpoint()).env("RUST_LOG", "info");
    cluster.spawn("a", with_script(&mut member, "note start; work"));
    cluster.note("start", 0);
    cluster.signal("a", Signal::TERM);
    assert_eq!(cluster.exit_code("a"), Some(0));
    let log = cluster.log("a");
    assert!(log.contains(&format!("metrics go to {}", collector.endpoint())), "{log}");
    assert!(!log.contains("localhost:4317") && !log.contains("are not exported"), "{log}");
}

#[test]
fn exit_0_keeps_the_member_and_its_leadership_until_a_transfer() {
    let cluster = RunCluster::three(&[], "sleep 600 & note start $!; await go");
    let first = cluster.settle();
    cluster.touch("go");
    cluster.wait_for_log(&first.node, "exited with 0: this member keeps leadership");
    assert!(!exists(first.text["start ".len()..].parse().expect("a pid")));
    let status = wait_for("the condition", || {
        Some(cluster.status(&first.node)).filter(|status| status.contains("the work has finished"))
    });
    assert!(status.lines().next().unwrap().ends_with("no work is running: it has finished"));
    let (code, leader) = cluster.get(&first.node, "/leader");
    assert_eq!((code, &leader["work"]), (503, &"finished".into()));
    assert_eq!(cluster.status_code(&first.node), Some(1));
    assert_eq!(cluster.notes("start").len(), 1);

    assert!(cluster.admin("transfer", &first.node, &[]).status().expect("it runs").success());
    assert_ne!(cluster.note("start", 1).node, first.node);
    assert!(is_running(cluster.pid(&first.node)));
}

#[test]
fn restart_always_reruns_the_command_with_backoff_under_the_same_fence() {
    let began = Instant::now();
    let cluster = RunCluster::single(&["--restart", "always"], "note start");
    assert_eq!(cluster.note("start", 4).fence, cluster.note("start", 0).fence);
    assert!(began.elapsed() >= Duration::from_millis(100 + 200 + 400));
}

#[test]
fn witnesses_run_nothing_so_the_only_worker_restarts() {
    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    cluster.start("a", &[], "work");
    cluster.start("b", &["--witness"], "work");
    cluster.spawn("c", cluster.member(Command::new(HUSTINGS), "c").arg("--witness"));
    let first = cluster.note("start", 0);
    signal(first.pid, Signal::KILL);
    let second = cluster.note("start", 1);
    assert!(first.node == "a" && second.node == "a" && second.fence > first.fence, "{second:?}");
    cluster.wait_for_log("b", "witness: it never runs \"sh\"");
    cluster.signal("c", Signal::TERM);
    assert_eq!(cluster.exit_code("c"), Some(0));
}

#[test]
fn a_leader_that_is_removed_records_that_as_the_reason_for_its_handover() {
    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    for node in ["a", "b", "c"] {
        cluster.start(node, &["--journal", &format!("{node}.journal")], "work");
    }
    let leader = cluster.settle().node;
    let removed = cluster.admin("remove-member", &leader, &["--all-groups", &leader]).status();
    assert!(removed.expect("it runs").success());
    assert_eq!(cluster.exit_code(&leader), Some(4));
    assert!(cluster.read(&format!("{leader}.journal")).contains(r#""handover":"removal""#));
}

#[test]
fn a_removed_member_exits_with_4() {
    let mut cluster = RunCluster::three(&[], "work");
    let leader = cluster.settle().node;
    let other = if leader == "a" { "b" } else { "a" };
    assert!(cluster.admin("remove-member", &leader, &[other]).status().expect("it runs").success());
    assert_eq!(cluster.exit_code(other), Some(4));
    assert!(cluster.log(other).contains("was removed from the cluster"));
    assert_eq!(reasons::recorded(&cluster, other, "stopping"), ["removed"]);
}

#[test]
fn a_member_whose_directory_was_copied_and_started_exits_with_3() {
    let mut cluster = RunCluster::three(&[], "work");
    let leader = cluster.settle().node;
    let mut copy = Command::new("cp");
    copy.args(["-r", &leader, "copy"]).current_dir(cluster.path(""));
    assert!(copy.status().expect("it runs").success());
    let mut copy = cluster.member(Command::new(HUSTINGS), &leader);
    copy.args(["--data", "copy", "--listen", &ports::free()]);
    cluster.spawn("copy", with_script(&mut copy, "work"));
    assert_eq!(cluster.exit_code(&leader), Some(3));
    assert_eq!(reasons::recorded(&cluster, &leader, "stopping"), ["duplicate_node"]);
    assert!(!exists(cluster.note("start", 0).pid));
}
