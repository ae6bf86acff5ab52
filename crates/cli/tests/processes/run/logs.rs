//! The default log, a log whose reader is stuck or gone, and a supervisor that is stuck.

use std::fs::OpenOptions;
use std::io::{BufRead, BufReader, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::process::{Command, Stdio};

use hustings::internal::Order;
use hustings::internal::grpc::{Security, status};
use hustings::types::NodeId;
use rustix::fs::OFlags;
use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster, is_running, with_script};
use crate::support::waiting::{PATIENCE, wait_for};

/// At 4 kB each, more than the log's queue of 1 MiB.
const ORDERS_TO_FILL_THE_QUEUE: usize = 300;

#[test]
fn the_default_log_has_a_lost_follower_and_its_return() {
    let cluster = RunCluster::three(&[], "work");
    let leader = cluster.settle().node;
    let follower = if leader == "a" { "b" } else { "a" };

    cluster.signal(follower, Signal::STOP);
    cluster.wait_for_log(&leader, &format!("lost contact with the follower {follower}"));
    cluster.signal(follower, Signal::CONT);
    cluster.wait_for_log(&leader, &format!("the follower {follower} is back"));
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn a_full_log_pipe_stops_neither_the_command_nor_signals_and_dropped_lines_are_reported() {
    let (reader, writer) = std::io::pipe().unwrap();
    // Fill the pipe through a second, non-blocking descriptor, so that the member's writes block.
    let mut filler = OpenOptions::new()
        .write(true)
        .custom_flags(OFlags::NONBLOCK.bits().cast_signed())
        .open(format!("/proc/self/fd/{}", writer.as_raw_fd()))
        .unwrap();
    while filler.write(b"\n").is_ok() {}

    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    let script = "work";
    let mut member = cluster.member(Command::new(HUSTINGS), "b");
    cluster.spawn_as_is("b", with_script(&mut member, script).stdout(Stdio::null()).stderr(writer));
    cluster.start("a", &[], script);
    cluster.start("c", &[], script);
    let first = cluster.move_to("b");

    // Each refused admin command is logged with its text.
    let node = NodeId::new("x".repeat(60)).unwrap();
    let order = Order::AddMember { node, address: "y".repeat(3900) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (address, security) = (cluster.address("b"), Security::Loopback);
    for _ in 0..ORDERS_TO_FILL_THE_QUEUE {
        let _ = runtime.block_on(status::order(address, None, &security, &order, PATIENCE));
    }
    let status = wait_for("dropped lines", || {
        Some(cluster.status("b")).filter(|status| status.contains("b has dropped"))
    });
    assert!(status.contains("b leads") && is_running(first.pid), "{status}");
    assert_eq!(cluster.get("b", "/live").0, 200);

    let mut lines = BufReader::new(reader).lines();
    lines.find(|line| line.as_ref().unwrap().contains("log lines were dropped")).unwrap().unwrap();
    while filler.write(b"\n").is_ok() {}
    cluster.signal("b", Signal::TERM);
    assert_eq!(cluster.exit_code("b"), Some(0));
    assert_ne!(cluster.note("start", 1).node, "b");
}

#[test]
fn a_command_whose_log_reader_is_gone_is_started_again_without_its_output() {
    let (reader, writer) = std::io::pipe().unwrap();
    let mut cluster = RunCluster::of(&[]);
    let script = "note start; await go; echo lost; echo lost >&2; note survived; exec sleep 600";
    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    with_script(&mut member, script)
        .stdout(writer.try_clone().unwrap())
        .stderr(writer.try_clone().unwrap());
    cluster.spawn_as_is("a", &mut member);
    cluster.note("start", 0);

    drop(reader);
    // A child that another test has forked holds a copy of the reader until it starts its program.
    wait_for("the pipe to break", || std::io::Write::write(&mut &writer, b"\n").is_err());
    cluster.touch("go");
    assert_eq!(cluster.note("survived", 0).pid, cluster.note("start", 1).pid);
}

#[test]
#[ignore = "needs python3, and the right to use ptrace"]
fn a_supervisor_whose_thread_is_stuck_loses_leadership() {
    // PTRACE_SEIZE and PTRACE_INTERRUPT stop one thread; the others run on.
    const FREEZE: &str = "import ctypes, sys
for request in 0x4206, 0x4207:
    assert ctypes.CDLL(None).ptrace(request, int(sys.argv[1]), None, None) == 0
sys.stdin.read()";

    let cluster = RunCluster::three(&[], "work");
    let first = cluster.settle();

    let pid = cluster.pid(&first.node).to_string();
    let mut freeze =
        Command::new("python3").args(["-c", FREEZE, &pid]).stdin(Stdio::piped()).spawn().unwrap();

    let second = cluster.note("start", 1);
    assert!(second.node != first.node && !is_running(first.pid));
    let status = cluster.status(&second.node);
    assert!(status.contains("does not answer"), "{status}");
    assert!(freeze.wait().unwrap().success());
}
