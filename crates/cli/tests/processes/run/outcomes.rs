//! The outcome that `hustings run --schedule` records for a command, and its warnings at the start.

use rustix::process::Signal;
use serde_json::Value;

use super::cluster::{RunCluster, exists, signal, with_script, with_signals};
use crate::support::waiting::wait_for;

const LEFTOVERS: &str = "killed the processes that the command left behind";

fn start(flags: &[&str], script: &str) -> RunCluster {
    RunCluster::single(&[&["--schedule", "1s", "--data", "data"], flags].concat(), script)
}

/// Waits for the journal's report of the first attempt.
fn first_attempt(cluster: &RunCluster) -> Value {
    wait_for("the end of an attempt", || {
        let journal = cluster.read("data/hustings.journal");
        let mut lines = journal.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        lines.find(|report| report["job"] == "command")
    })
}

#[test]
fn a_run_ends_only_when_its_children_have() {
    for launcher in ["", "timeout 1h", "setsid"] {
        let cluster = start(&[], &format!("{launcher} sh -c 'sleep 0.2; touch archive' &"));

        assert_eq!(first_attempt(&cluster)["outcome"], "succeeded");
        assert!(cluster.path("archive").exists());
        assert!(!cluster.log("a").contains(LEFTOVERS));
    }
}

#[test]
fn children_that_stay_are_killed_with_a_warning() {
    for mode in [&["--standby"][..], &[]] {
        let cluster = RunCluster::single(mode, "sleep 600 & echo $! >>children");

        cluster.wait_for_log("a", LEFTOVERS);
        let child = cluster.read("children").lines().next().unwrap().parse().unwrap();
        wait_for("the child's end", || !exists(child));
    }
}

#[test]
fn a_run_whose_children_were_killed_gives_up_without_a_retry() {
    // The last two children have process groups of their own.
    let scripts = ["sleep 600 &", "timeout 1h sleep 600 &", "exec bash -c 'set -m; sleep 600 &'"];

    for cluster in scripts.map(|script| start(&[], script)) {
        let attempt = first_attempt(&cluster);
        assert_eq!((&attempt["outcome"], &attempt["gave_up"]), (&"failed".into(), &true.into()));
        assert!(attempt.to_string().contains("`wait` for them"), "{attempt}");
    }
}

#[test]
fn a_run_that_leaves_only_a_daemon_succeeds() {
    let scripts = ["setsid sleep 600 &", "setsid timeout 1h sleep 600 &"];

    for cluster in scripts.map(|script| start(&[], script)) {
        assert_eq!(first_attempt(&cluster)["outcome"], "succeeded");
        cluster.wait_for_log("a", LEFTOVERS);
    }
}

#[test]
fn a_signal_to_all_processes_is_a_planned_stop_whatever_the_exit_status() {
    for handler in ["exit 0", "exit 143", "-"] {
        let script = format!("sleep 600 & trap '{handler}' TERM; note start $!; wait");
        let mut cluster = start(&[], &script);
        let run = cluster.note("start", 0);
        let child = run.text["start ".len()..].parse().unwrap();

        for pid in [run.guard, run.pid, child, cluster.pid("a")] {
            signal(pid, Signal::TERM);
        }

        assert_eq!(cluster.exit_code("a"), Some(0));
        let attempt = first_attempt(&cluster);
        assert_eq!(attempt["outcome"], "interrupted", "{handler}");
        assert_eq!(attempt["reason"], "planned_stop", "{handler}");
        assert_eq!(attempt["late"] == true, handler == "exit 0", "{handler}");
    }
}

#[test]
fn a_run_that_ignores_a_signal_to_all_processes_succeeds() {
    let cluster = start(&[], "trap '' TERM; trap 'note seen' USR1; note start; await go");
    let run = cluster.note("start", 0);
    // The guard reads the command's dispositions after it has passed a signal on.
    cluster.signal("a", Signal::USR1);
    cluster.note("seen", 0);

    for pid in [cluster.pid("a"), run.guard, run.pid] {
        signal(pid, Signal::TERM);
    }
    cluster.wait_for_log("a", "stops when this run has ended");
    cluster.touch("go");

    assert_eq!(first_attempt(&cluster)["outcome"], "succeeded");
}

#[test]
fn exit_0_after_the_timeout_is_late() {
    for status in [0, 1] {
        let cluster = start(&["--timeout", "2s"], &format!("trap 'exit {status}' TERM; work"));

        let attempt = first_attempt(&cluster);
        assert_eq!(attempt["outcome"], "timed_out");
        assert_eq!(attempt["late"] == true, status == 0);
    }
}

#[test]
fn retry_for_goes_on_after_the_third_attempt() {
    let flags = ["--schedule", "4s", "--retry-for", "1m"];
    RunCluster::single(&flags, "note attempt $HUSTINGS_ATTEMPT; exit 1").note("attempt 4", 0);
}

#[test]
fn a_clear_schedule_starts_without_a_warning_whatever_the_zone_of_the_process() {
    for (schedule, zone) in [
        ("1d", "TZ=Asia/Tokyo"),
        ("*/5 * * * *", "TZ=Asia/Tokyo"),
        ("30 2 * * * Asia/Tokyo", "CRON_TZ=Asia/Tokyo"),
        ("*/5 9-17 * * *", "TZ=:Etc/UTC"),
    ] {
        let mut cluster = RunCluster::of(&[]);
        let mut member = cluster.member(with_signals(zone), "a");
        member.env_remove("TZ").env_remove("CRON_TZ").args(["--schedule", schedule]);
        cluster.spawn("a", with_script(&mut member, "true"));
        cluster.wait_for_log("a", "the member started");

        let log = cluster.log("a");
        assert!(!log.contains("has the schedule"), "{log}");
    }
}

#[test]
fn an_ambiguous_schedule_is_refused() {
    for (schedule, zone, remedy) in [
        ("1M", "TZ=", "Write `m` for minutes"),
        ("@every 1h 30M", "TZ=", "Write `m` for minutes"),
        ("30 2 * * *", "CRON_TZ=Asia/Tokyo", "name the zone in the schedule"),
        ("@daily", "TZ=Asia/Tokyo", "`@daily Asia/Tokyo` or `@daily UTC`"),
        ("0 0 1-7 * */7", "TZ=", "put `+` before the weekday"),
    ] {
        let mut cluster = RunCluster::of(&[]);
        let mut member = cluster.member(with_signals(zone), "a");
        cluster.spawn("a", with_script(member.args(["--schedule", schedule]), "true"));

        assert_eq!(cluster.exit_code("a"), Some(2), "{schedule}");
        assert!(cluster.log("a").contains(remedy), "{}", cluster.log("a"));
    }
}
