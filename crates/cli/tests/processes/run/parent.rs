//! `hustings run` as a parent process: inherited signals, the stop signal, the working directory,
//! and restricted kernels.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use rustix::process::Signal;

#[cfg(target_arch = "x86_64")]
use super::cluster::with_failing_syscall;
use super::cluster::{HUSTINGS, RunCluster, is_running, signal, with_script, with_signals};

fn single(option: &str, script: &str) -> RunCluster {
    let mut cluster = RunCluster::of(&[]);
    let mut member = cluster.member(with_signals(option), "a");
    cluster.spawn("a", with_script(&mut member, script));
    cluster
}

#[test]
fn an_ignored_signal_stays_ignored_in_the_member_and_the_command() {
    let mut cluster = single("--ignore-signal=HUP,INT", "trap 'note usr1' USR1; work");
    let first = cluster.note("start", 0);

    for sent in [Signal::HUP, Signal::INT] {
        cluster.signal("a", sent);
        signal(first.pid, sent);
    }
    cluster.signal("a", Signal::USR1);
    assert_eq!(cluster.note("usr1", 0).pid, first.pid);

    cluster.signal("a", Signal::TERM);
    assert_eq!((cluster.exit_code("a"), cluster.notes("start").len()), (Some(0), 1));
}

#[test]
fn a_blocked_signal_is_unblocked() {
    let mut cluster = single("--block-signal=TERM,CHLD", "trap 'note term; exit' TERM; work");
    cluster.note("start", 0);

    cluster.signal("a", Signal::TERM);
    assert_eq!((cluster.exit_code("a"), cluster.notes("term").len()), (Some(0), 1));
}

#[test]
fn the_stop_signal_replaces_sigterm_and_also_stops_the_member() {
    let script = "trap 'note winch; kill $!; exit' WINCH; trap 'note term' TERM; work";
    let flags = ["--stop-signal", "sigwinch", "--stop-target", "command"];
    let mut cluster = RunCluster::three(&flags, script);
    let first = cluster.settle();
    assert!(cluster.admin("transfer", &first.node, &[]).status().unwrap().success());

    for (at, sent) in [(1, Signal::WINCH), (2, Signal::TERM)] {
        let node = cluster.note("start", at).node;
        cluster.signal(&node, sent);
        assert_eq!(cluster.exit_code(&node), Some(0));
    }
    assert_eq!((cluster.notes("winch").len(), cluster.notes("term").len()), (3, 0));
}

#[test]
fn with_stop_target_command_a_child_finishes_its_job_and_the_rest_is_killed() {
    let script = r#"sleep 600 & idle=$!
        (await go; note finished) & job=$!
        trap 'note asked; wait $job; exit' TERM; note start $idle; wait"#;
    let flags = ["--stop-target", "command", "--drain-limit", "1h"];
    let mut cluster = RunCluster::single(&flags, script);
    let idle = cluster.note("start", 0).text["start ".len()..].parse().unwrap();

    cluster.signal("a", Signal::TERM);
    cluster.note("asked", 0);
    cluster.touch("go");
    assert_eq!((cluster.exit_code("a"), cluster.notes("finished").len()), (Some(0), 1));
    assert!(!is_running(idle));
}

#[test]
fn each_start_follows_the_symbolic_link_of_the_working_directory() {
    let mut cluster = RunCluster::of(&[]);
    for release in ["1", "2"] {
        fs::create_dir(cluster.path(release)).unwrap();
        symlink("../notes", cluster.path(release).join("notes")).unwrap();
        fs::write(cluster.path(release).join("release"), release).unwrap();
    }

    let current = cluster.path("current");
    symlink("1", &current).unwrap();
    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    with_script(&mut member, "note start $(cat release); exec sleep 600");
    cluster.spawn("a", member.current_dir(&current).env("PWD", &current));
    let first = cluster.note("start", 0);

    fs::remove_file(&current).unwrap();
    symlink("2", &current).unwrap();
    signal(first.pid, Signal::KILL);
    assert_eq!([first.text, cluster.note("start", 1).text], ["start 1", "start 2"]);
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs python3"]
fn without_a_subreaper_the_member_runs_and_warns() {
    let (prctl, set_child_subreaper) = (157, 36);
    let mut cluster = RunCluster::of(&[]);
    let mut member = cluster.member(with_failing_syscall(prctl, Some(set_child_subreaper)), "a");
    cluster.spawn("a", with_script(&mut member, "note start; exec sleep 600"));
    signal(cluster.note("start", 0).pid, Signal::KILL);
    cluster.note("start", 1);
    cluster.wait_for_log("a", "cannot become a subreaper");
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs python3"]
fn the_member_fails_at_once_if_its_guard_exits() {
    let setsid = 112;
    let mut cluster = RunCluster::of(&[]);
    let mut member = cluster.member(with_failing_syscall(setsid, None), "a");
    cluster.spawn("a", with_script(&mut member, "work"));
    assert_eq!(cluster.exit_code("a"), Some(2));
    assert!(cluster.log("a").contains("cannot start the guard process: it ended at once"));
}
