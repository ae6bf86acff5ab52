//! What `hustings run` refuses, and where it can be started.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster, is_running, signal, with_script};
use crate::support::process::find;
use crate::support::waiting::wait_for;

#[test]
fn mistakes_are_refused_before_anything_is_written() {
    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    let files: [(&str, &[u8], u32); 4] = [
        ("plain", b"#!/bin/sh\n", 0o644),
        ("crlf", b"#!/bin/sh\r\n", 0o755),
        ("bom", b"\xef\xbb\xbf#!/bin/sh\n", 0o755),
        ("moved", b"#!/no/such/python -u\n", 0o755),
    ];
    for (name, content, mode) in files {
        fs::write(cluster.path(name), content).expect("a file");
        fs::set_permissions(cluster.path(name), fs::Permissions::from_mode(mode)).expect("a mode");
    }

    let mistakes: [(&[&str], &str); 10] = [
        (&[], "no command to run"),
        (&["--", "no-such-program"], "\"no-such-program\": PATH has no executable"),
        (&["--", "echo hi"], "No shell is involved"),
        (&["--", "./missing"], "No such file"),
        (&["--", "./"], "not a file"),
        (&["--", "./plain"], "chmod +x"),
        (&["--", "./crlf"], "CRLF"),
        (&["--", "./bom"], "byte order mark"),
        (&["--", "./moved"], "interpreter \"/no/such/python\""),
        (&["--trust-connection-refused", "--", "true"], "trust_connection_refused is unsafe"),
    ];

    for (arguments, expected) in mistakes {
        cluster.spawn("a", cluster.member(Command::new(HUSTINGS), "a").args(arguments));
        assert_eq!(cluster.exit_code("a"), Some(2), "{arguments:?}");
        assert!(cluster.log("a").contains(expected), "{expected}");
        assert!(!cluster.path("a").exists(), "{arguments:?}");
    }
}

#[test]
fn a_lack_of_files_gets_no_other_remedy() {
    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    for limit in 4..12 {
        // The loader needs descriptor 3, which the test may have inherited, as under `time -o`.
        let script = format!(r#"exec 3>&-; ulimit -n {limit}; exec "$0" "$@""#);
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, HUSTINGS]);
        cluster.spawn("a", cluster.member(shell, "a").args(["--", "true"]));
        assert_eq!(cluster.exit_code("a"), Some(2));

        let log = cluster.log("a");
        assert!(log.contains("Too many open files"), "{log}");
        assert!(!log.contains("Use an address") && !log.contains("TMPDIR"), "{log}");
    }
}

/// A limit of threads does not hold for root. No system grants such a stack.
#[test]
fn a_start_without_any_thread_says_so() {
    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    cluster
        .spawn("a", member.env("RUST_MIN_STACK", (1_u64 << 60).to_string()).args(["--", "true"]));

    assert_eq!(cluster.exit_code("a"), Some(2));
    assert!(cluster.log("a").contains("cannot start the thread"), "{}", cluster.log("a"));
}

#[test]
fn start_when_elected_is_explained() {
    let cluster = RunCluster::single(&["--start-when", "elected"], "work");
    cluster.note("start", 0);
    assert!(cluster.log("a").contains("while the former leader's still runs"));
}

#[test]
fn an_upgrade_may_replace_the_binary() {
    let mut cluster = RunCluster::of(&[]);
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let binary = directory.path().join("hustings");
    fs::hard_link(HUSTINGS, &binary).expect("a link");
    cluster.spawn("a", with_script(&mut cluster.member(Command::new(&binary), "a"), "work"));
    let first = cluster.note("start", 0);

    fs::remove_file(&binary).expect("it exists");
    fs::write(&binary, "another release").expect("a file");
    signal(first.guard, Signal::KILL);
    cluster.note("start", 1);
}

#[test]
fn a_process_started_before_exec_is_not_taken_for_the_commands() {
    let mut cluster = RunCluster::of(&[]);
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"sleep 100 & echo $! >sidecar; exec "$@""#, "sh", HUSTINGS]);
    cluster.spawn("a", with_script(&mut cluster.member(shell, "a"), "work"));
    signal(cluster.note("start", 0).guard, Signal::KILL);
    cluster.note("start", 1);

    let sidecar = cluster.read("sidecar").trim().parse().expect("a pid");
    assert!(is_running(sidecar));
    signal(sidecar, Signal::KILL);
}

#[test]
#[ignore = "needs unshare and user namespaces"]
fn as_pid_1_the_member_reaps_orphans_and_obeys_sigterm() {
    // The orphan is inherited by PID 1 once the guard is gone. `/proc` is the outer namespace's.
    let script = r#"
        if [ ! -e orphan ]; then setsid sleep 600 & echo $! >orphan; kill -9 $PPID; wait; fi
        kill -0 $(cat orphan) || note reaped
        trap 'note term; exit' TERM; kill 1; await never"#;
    let mut cluster = RunCluster::of(&[]);
    let mut unshare = Command::new(find("unshare"));
    unshare.args(["--map-root-user", "--pid", "--fork", "--kill-child", HUSTINGS]);
    cluster.spawn("a", with_script(&mut cluster.member(unshare, "a"), script));
    assert_eq!(cluster.exit_code("a"), Some(0));
    assert_eq!((cluster.notes("reaped").len(), cluster.notes("term").len()), (1, 1));
}

#[test]
#[ignore = "needs script"]
fn the_command_reads_a_terminal_and_ctrl_c_ends_the_member() {
    use std::io::Write;

    let mut cluster = RunCluster::of(&[]);
    let line = r#"exec "$BINARY" run --single --volatile -- sh -c 'read line; echo "$line" >typed; sleep 600'"#;
    let (keys, mut keyboard) = std::io::pipe().expect("a pipe");
    // A test runner in the background ignores SIGINT.
    let mut script = Command::new("env");
    script.arg("--default-signal").arg(find("script"));
    script.args(["--quiet", "--return", "--command", line, "/dev/null"]).env("BINARY", HUSTINGS);
    cluster.spawn("a", script.current_dir(cluster.path("")).stdin(Stdio::from(keys)));

    keyboard.write_all(b"hello\n").expect("it is read");
    wait_for("the line", || cluster.read("typed") == "hello\n");
    keyboard.write_all(b"\x03").expect("it is read");
    assert_eq!(cluster.exit_code("a"), Some(0));
}

/// `127.1` stands for a host name here: it is no IP address to Rust, and the resolver reads it.
#[test]
fn an_own_name_that_resolves_to_loopback_is_reported_with_the_remedy() {
    let mut cluster = RunCluster::of(&[]);
    let port = crate::support::ports::free().rsplit(':').next().expect("a port").to_owned();
    let mut member = Command::new(HUSTINGS);
    member.args(["run", "--id", "a", "--insecure", "--data"]).arg(cluster.path("a"));
    member.args(["--peer", &format!("a=127.1:{port},b=b.invalid:1,c=c.invalid:1"), "--", "true"]);
    cluster.spawn("a", &mut member);
    cluster.wait_for_log("a", "127.1 resolves to the loopback address 127.0.0.1 on this host");
    assert!(cluster.log("a").contains(&format!("Set --listen 0.0.0.0:{port}")));
}

#[test]
fn leftovers_of_an_environment_file_are_refused_unless_the_path_exists() {
    let mut cluster = RunCluster::of(&[]);
    for (variable, value, problem) in [
        ("HUSTINGS_DATA", "volume  # keep this", "contains a comment"),
        ("HUSTINGS_DATA", "$HOME/data", "not expanded"),
        ("HUSTINGS_DATA", "$(STATE)/data", "not expanded"),
        ("HUSTINGS_DATA", "\"volume\" # quoted", "contains a comment"),
        ("HUSTINGS_JOURNAL", "${LOGS}.journal", "not expanded"),
        ("HUSTINGS_INSECURE", "false # keep", "nor false. Remove the #"),
        ("HUSTINGS_INSECURE", "'false'# keep", "nor false. Remove the #"),
        ("HUSTINGS_CLUSTER", "prod # keep", "Remove the #"),
        ("HUSTINGS_DRAIN_LIMIT", "7s\t# one job", "Remove the #"),
    ] {
        let mut member = Command::new(HUSTINGS);
        member.current_dir(cluster.path("")).args(["run", "--single", "--volatile"]);
        let output = member.env(variable, value).args(["--", "true"]).output().expect("it runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2));
        assert!(said.contains(variable) && said.contains(problem), "{said}");
    }
    assert_eq!(std::fs::read_dir(cluster.path("")).expect("a directory").count(), 0);

    std::fs::create_dir(cluster.path("$OLD")).expect("a directory");
    let flags = ["--data", "$OLD", "--advertise", "http://a:80 # web", "--journal", "a-%i.journal"];
    cluster.start("a", &flags, "work");
    cluster.note("start", 0);
    cluster.wait_for_log("a", "\"a-%i.journal\" contains a % specifier");
    cluster.wait_for_log("a", "\"$OLD\" contains a variable that was not expanded");
    cluster.wait_for_log("a", "\"http://a:80 # web\" contains a comment");
}
