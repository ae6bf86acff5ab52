//! The stop of a server under `--standby`: which processes get the signal, and who sets the deadline.
//!
//! `./program` is a copy of `sh`, which the member does not know as a shell under that name.

use std::fs;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster, is_running, with_script, with_signals};
use crate::support::ports;
use crate::support::waiting::wait_for;

/// With this limit, a process that wrongly gets no signal keeps the member from exiting in time.
const STANDBY: [&str; 3] = ["--standby", "--drain-limit", "2m"];
const SHORT_LIMIT: [&str; 3] = ["--standby", "--drain-limit", "100ms"];

/// Has a request open until the file `go` exists. The request's program has no signal handler, and
/// neither has the idle program that the server leaves behind.
const SERVER: &str = "
    sleep 600 &
    (until [ -e go ]; do sleep 0.02; done; touch answered) & request=$!
    trap 'echo signal >>signals' TERM INT
    echo $$ >$HUSTINGS_NODE.pid
    until [ -e go ]; do sleep 0.02; done
    wait $request
    touch closed";

const PLAIN: &str = "exec ./program server";
/// Catches the signal, and only waits.
const DEAF_WRAPPER: &str = "exec ./program -c 'trap : TERM INT; ./program server; :'";

/// Has no member yet. Without an address of its own, a member would share its name with those of
/// other tests, which would wait for its command if this test failed.
fn prepare(names: &[&'static str]) -> RunCluster {
    let cluster = RunCluster::of(names);
    fs::write(cluster.path("server"), SERVER).unwrap();
    fs::write(cluster.path("script"), "trap : TERM; ./program server; :").unwrap();

    // If this process wrote the file, another test's fork could keep it open and busy.
    let copied = Command::new("cp").arg("/bin/sh").arg(cluster.path("program")).status();
    assert!(copied.unwrap().success());
    cluster
}

/// Starts a single member, and returns when its server runs.
fn start(flags: &[&str], script: &str) -> RunCluster {
    let mut cluster = prepare(&["a"]);
    let mut member = cluster.member(with_signals("--default-signal"), "a");
    cluster.spawn("a", with_script(member.arg("--single").args(flags), script));

    server_pid(&cluster);
    cluster
}

fn server_pid(cluster: &RunCluster) -> i32 {
    wait_for("the server", || cluster.read("a.pid").trim().parse().ok())
}

fn ask_to_stop(cluster: &RunCluster, signal: Signal) {
    cluster.signal("a", signal);
    wait_for("the server's signal", || cluster.path("signals").exists());
}

/// Lets the request end. Returns whether its program has lived to answer it.
fn finish_request(cluster: &mut RunCluster) -> bool {
    cluster.touch("go");
    assert_eq!(cluster.exit_code("a"), Some(0));
    assert!(cluster.path("closed").exists(), "the server did not shut down");
    cluster.path("answered").exists()
}

#[test]
fn a_server_gets_one_signal_and_the_program_of_its_request_none() {
    for script in [
        PLAIN,
        "./program server; :",
        "exec bash script",
        "cp /bin/sh dash; exec ./dash -c 'rm dash; . ./script'",
        // Like npm, these pass the signal to a shell, which exits and leaves an orphan.
        r#"exec ./program -c 'trap "kill \$!" TERM; sh -c "./program server; :" & wait'"#,
        r#"exec ./program -c 'trap "kill \$!" TERM; sh -c "sh script; :" & wait'"#,
        // This one stays for the server's output, so the guard sees none of its own children exit.
        r#"mkfifo output; exec ./program -c 'trap "kill \$!; cat <&8; exit" TERM
            sh -c "exec >output; until [ -e open ]; do sleep 0.02; done; ./program server; :" &
            exec 8<output; touch open; wait'"#,
    ] {
        let mut cluster = start(&STANDBY, script);

        ask_to_stop(&cluster, Signal::TERM);

        assert!(finish_request(&mut cluster), "{script}");
        assert_eq!(cluster.read("signals"), "signal\n", "{script}");
    }
}

#[test]
fn the_cleanup_of_a_trap_gets_no_signal() {
    // The orphan's exit makes the guard look for further orphans while the cleanup runs.
    let script = "trap '(sleep 0.2 &); sleep 0.5 && touch cleaned' TERM; ./program server; :";
    let mut cluster = start(&STANDBY, script);

    ask_to_stop(&cluster, Signal::TERM);

    assert!(finish_request(&mut cluster) && cluster.path("cleaned").exists());
}

#[test]
fn sigint_reaches_the_whole_group() {
    let cluster = start(&SHORT_LIMIT, DEAF_WRAPPER);

    ask_to_stop(&cluster, Signal::INT);
}

#[test]
fn with_stop_target_group_or_without_standby_the_whole_group_gets_the_signal() {
    let explicit = [&STANDBY[..], &["--stop-target", "group"]].concat();

    for flags in [&explicit[..], &STANDBY[1..]] {
        let mut cluster = start(flags, DEAF_WRAPPER);
        ask_to_stop(&cluster, Signal::TERM);
        assert!(!finish_request(&mut cluster));
    }
}

#[test]
#[ignore = "needs unshare and user namespaces"]
fn the_whole_group_gets_the_signal_if_proc_does_not_list_it() {
    let mut cluster = prepare(&["a"]);
    // The member is process 1 of a namespace that has no `/proc` of its own.
    let mut unshare = Command::new("unshare");
    unshare.args(["--map-root-user", "--pid", "--kill-child", HUSTINGS]);
    let mut member = cluster.member(unshare, "a");
    let script = format!("(await stop; kill 1) & {DEAF_WRAPPER}");
    cluster.spawn("a", with_script(member.arg("--single").args(STANDBY), &script));
    server_pid(&cluster);

    cluster.touch("stop");

    wait_for("the server's signal", || cluster.path("signals").exists());
    assert!(!finish_request(&mut cluster));
}

#[test]
fn after_one_signal_a_request_may_outlast_the_drain_limit() {
    let mut cluster = start(&SHORT_LIMIT, PLAIN);

    ask_to_stop(&cluster, Signal::TERM);
    // Longer than the limit, the time to exit and the guard's time to report together.
    std::thread::sleep(Duration::from_secs(3));

    assert!(finish_request(&mut cluster));
}

#[test]
fn a_second_signal_or_the_death_of_the_member_ends_an_endless_request() {
    for (signal, code) in [(Signal::TERM, Some(0)), (Signal::KILL, None)] {
        let mut cluster = start(&SHORT_LIMIT, PLAIN);
        let server = server_pid(&cluster);
        ask_to_stop(&cluster, Signal::TERM);

        cluster.signal("a", signal);

        assert_eq!(cluster.exit_code("a"), code);
        wait_for("the server's end", || !is_running(server));
    }
}

/// Starts three members, of which `a` has a server with an endless request.
fn start_three() -> (RunCluster, i32) {
    let mut cluster = prepare(&["a", "b", "c"]);
    cluster.start("a", &SHORT_LIMIT, &format!("flock -u 9; {PLAIN}"));
    let server = server_pid(&cluster);

    cluster.start("b", &[], "work");
    cluster.start("c", &["--witness"], "");
    cluster.settle();
    (cluster, server)
}

#[test]
fn a_removal_ends_an_endless_request() {
    let (mut cluster, server) = start_three();

    assert!(cluster.admin("remove-member", "b", &["a"]).status().unwrap().success());

    assert_eq!(cluster.exit_code("a"), Some(4));
    assert!(!is_running(server) && cluster.path("signals").exists());
}

#[test]
fn a_duplicate_ends_an_endless_request() {
    let (mut cluster, server) = start_three();
    let mut copy = Command::new("cp");
    assert!(
        copy.args(["-r", "a", "copy"]).current_dir(cluster.path("")).status().unwrap().success()
    );

    let mut copy = cluster.member(Command::new(HUSTINGS), "a");
    copy.args(["--data", "copy", "--listen", &ports::free()]);
    cluster.spawn("copy", with_script(&mut copy, "work"));

    assert_eq!(cluster.exit_code("a"), Some(3));
    assert!(!is_running(server) && cluster.path("signals").exists());
}
