//! Which processes of a server get the stop signal under `--standby`.
//!
//! A shell cannot listen, so the scripts get their socket as standard input. Their children share
//! it, as the workers of a server do.

use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixListener, UnixStream};

use rustix::process::Signal;

use super::cluster::{RunCluster, with_script, with_signals};

/// With these flags, a process that is wrongly spared keeps the member from exiting in time.
const STANDBY: [&str; 3] = ["--standby", "--drain-limit", "2m"];
/// Like hypercorn, it waits for a worker that has no handler.
const SERVER: &str = "(await go; note answered) & worker=$!
    trap 'note asked; wait $worker; exit' TERM; note start; wait";
/// Catches the signal, and relies on the group's signal to end its child.
const WRAPPER: &str = "sleep 600 & child=$!
    trap 'wait $child; note cleaned; exit' TERM; note start; wait";

fn listener() -> OwnedFd {
    TcpListener::bind("127.0.0.1:0").unwrap().into()
}

/// Starts the script, and then sends its member SIGTERM.
fn stop(flags: &[&str], socket: OwnedFd, script: &str) -> RunCluster {
    // Without an address of its own, it would share its name with other tests' members. They would
    // wait for its command if this test failed.
    let mut cluster = RunCluster::of(&["a"]);
    let mut member = cluster.member(with_signals("--default-signal"), "a");
    member.arg("--single").args(flags).stdin(socket);
    // A note needs a fence, and a child in the background gets no standard input.
    cluster.spawn("a", with_script(&mut member, &format!("HUSTINGS_FENCE=0; exec 8<&0; {script}")));

    cluster.note("start", 0);
    cluster.signal("a", Signal::TERM);
    cluster
}

#[test]
fn the_workers_of_a_server_finish_their_requests() {
    let folder = tempfile::tempdir().unwrap();
    let unix = UnixListener::bind(folder.path().join("socket")).unwrap();
    let behind_a_script = format!("({SERVER}); note unreachable");

    for (socket, script) in
        [(listener(), SERVER), (unix.into(), SERVER), (listener(), &behind_a_script)]
    {
        let mut cluster = stop(&STANDBY, socket, script);
        cluster.note("asked", 0);
        cluster.touch("go");

        assert_eq!(cluster.exit_code("a"), Some(0));
        assert_eq!(cluster.notes("answered").len(), 1, "{script}");
    }
}

#[test]
fn a_worker_with_a_handler_gets_the_signal() {
    let script = "trap 'wait; exit' TERM; (sleep 600 & trap 'note asked; exit' TERM; note start; wait) & wait";
    let mut cluster = stop(&STANDBY, listener(), script);

    assert_eq!((cluster.exit_code("a"), cluster.notes("asked").len()), (Some(0), 1));
}

#[test]
fn the_child_of_a_wrapper_that_does_not_listen_gets_the_signal() {
    let (connected, _peer) = UnixStream::pair().unwrap();
    let mut cluster = stop(&STANDBY, connected.into(), WRAPPER);

    assert_eq!((cluster.exit_code("a"), cluster.notes("cleaned").len()), (Some(0), 1));
}

#[test]
fn with_stop_target_group_or_without_standby_no_worker_is_spared() {
    let explicit = [&STANDBY[..], &["--stop-target", "group"]].concat();

    for flags in [&explicit[..], &STANDBY[1..]] {
        let mut cluster = stop(flags, listener(), WRAPPER);
        assert_eq!((cluster.exit_code("a"), cluster.notes("cleaned").len()), (Some(0), 1));
    }
}

#[test]
fn a_worker_that_outlives_its_server_gets_the_signal() {
    let mut cluster = stop(&STANDBY, listener(), "sleep 600 & trap exit TERM; note start; wait");

    assert_eq!(cluster.exit_code("a"), Some(0));
}

#[test]
fn a_worker_that_its_server_never_stops_gets_the_signal_before_the_kill() {
    let mut cluster = stop(&["--standby", "--drain-limit", "2s"], listener(), WRAPPER);

    assert_eq!((cluster.exit_code("a"), cluster.notes("cleaned").len()), (Some(0), 1));
}
