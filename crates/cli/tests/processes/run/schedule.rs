//! `hustings run --schedule`.

use std::process::Command;

use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster, exists};

const NOTE_RUN: &str = "note run $HUSTINGS_DUE $HUSTINGS_ATTEMPT";
const FLAGS: [&str; 4] = ["--schedule", "1s", "--data", "data"];

/// Waits for the run at `index`, and returns its due time and attempt.
fn run(cluster: &RunCluster, index: usize) -> (std::time::SystemTime, u32) {
    let note = cluster.note("run", index);
    let words: Vec<&str> = note.text.split(' ').collect();
    (humantime::parse_rfc3339(words[1]).unwrap(), words[2].parse().unwrap())
}

#[test]
fn a_shutdown_lets_the_run_finish_and_it_does_not_start_again() {
    let script = format!("{NOTE_RUN}; await go; note end");
    let mut cluster = RunCluster::single(&FLAGS, &script);
    let (first, _) = run(&cluster, 0);

    cluster.signal("a", Signal::TERM);
    cluster.wait_for_log("a", "stops when this run has ended");
    cluster.signal("a", Signal::TERM);
    cluster.touch("go");
    assert_eq!(cluster.exit_code("a"), Some(0));
    assert_eq!(cluster.notes("end").len(), 1);

    cluster.start("a", &FLAGS, &script);
    let (second, attempt) = run(&cluster, 1);
    assert!(second > first && attempt == 1);
}

#[test]
fn a_run_that_is_stopped_at_the_drain_limit_starts_again_whatever_it_does() {
    for handler in ["exit 0", ":"] {
        let script = format!("trap 'note stop; {handler}' TERM; {NOTE_RUN}; work");
        // Without a tolerance, a single member waits only about 0.3 s for the report of the drop.
        let flags = [&FLAGS[..], &["--drain-limit", "2s", "--tolerate-pauses", "2s"]].concat();
        let mut cluster = RunCluster::single(&flags, &script);
        let (due, _) = run(&cluster, 0);

        cluster.signal("a", Signal::TERM);
        assert_eq!(cluster.exit_code("a"), Some(0));
        assert!(!exists(cluster.note("stop", 0).pid));
        assert!(cluster.log("a").contains("Set drain_limit above the longest run"));
        assert!(cluster.read("data/hustings.journal").contains(r#""work_dropped":"drain_limit""#));

        cluster.start("a", &flags, &script);
        assert_eq!(run(&cluster, 1), (due, 2));
    }
}

#[test]
fn a_hung_or_failed_run_gives_up_after_its_attempts() {
    let limits = ["--attempts", "2", "--work-timeout", "2s"];
    let script = format!("{NOTE_RUN}; [ $HUSTINGS_ATTEMPT = 1 ] && work; exit 7");
    let cluster = RunCluster::single(&[&FLAGS[..], &limits].concat(), &script);

    let (due, _) = run(&cluster, 0);
    assert_eq!(run(&cluster, 1), (due, 2));
    assert_eq!(run(&cluster, 2).1, 1);
    cluster.wait_for_log("a", "attempt 1) timed out");
    cluster.wait_for_log("a", "exit status 7. The run gave up");
}

#[test]
fn a_table_from_before_disk_recover_is_discarded() {
    let script = format!("{NOTE_RUN}; work");
    let mut cluster = RunCluster::three(&["--schedule", "1s"], &script);
    let leader = cluster.note("run", 0).node;
    for node in ["a", "b", "c"] {
        cluster.signal(node, Signal::KILL);
        cluster.exit_code(node);
    }
    let before = cluster.notes("run").len();

    let mut recover = Command::new(HUSTINGS);
    recover.args(["disk", "recover", "--yes"]).arg(cluster.path(&leader));
    assert!(recover.output().unwrap().status.success());
    cluster.start(&leader, &["--schedule", "1s"], &script);

    assert_eq!(run(&cluster, before).1, 1);
    cluster.wait_for_log(&leader, "from before `disk recover`");
}

#[test]
fn the_command_can_read_its_own_settings_from_the_environment() {
    let inner = format!("'{HUSTINGS}' run --single --volatile -- sh -c 'echo inner member >&2'");
    RunCluster::single(&FLAGS, &inner).wait_for_log("a", "inner member");
}

#[test]
fn invalid_flags_are_refused_before_anything_is_written() {
    for (flags, cause) in [
        (&["--schedule", "0 0 30 2 *"][..], "no such date"),
        (&["--schedule", "1m", "--attempts", "0"], "0 attempts"),
        (&["--attempts", "2"], "--schedule"),
        (&["--timeout", "1m"], "--timeout needs --schedule"),
        (&["--retry-for", "1h"], "--retry-for needs --schedule"),
        (&["--schedule", "1m", "--retry-for", "0s"], "--retry-for: "),
        (&["--schedule", "1m", "--retry-for", "1h", "--attempts", "1"], "has no effect"),
        (&["--schedule", "1m", "--standby"], "hustings.Job"),
        (&["--schedule", "1m", "--restart", "always"], "Remove --restart"),
    ] {
        let mut cluster = RunCluster::single(&[flags, &["--data", "data"]].concat(), "work");

        assert_eq!(cluster.exit_code("a"), Some(2));
        assert!(cluster.log("a").contains(cause), "{}", cluster.log("a"));
        assert!(!cluster.path("data").exists());
    }
}
