//! Which lost runs of a command need `--force` to be repeated.

use std::process::{Command, Output};

use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster, signal};
use super::socket::Client;
use crate::support::waiting::wait_for;

/// Starts a member whose job runs only when it is ordered to, and orders a run.
fn start_run(flags: &[&str], script: &str) -> RunCluster {
    let mut cluster = RunCluster::of(&["a"]);
    cluster.start("a", &[&["--single", "--schedule", "@yearly"], flags].concat(), script);

    wait_for("the order", || job(&cluster, "run", &["command"]).status.success());
    cluster
}

fn job(cluster: &RunCluster, action: &str, rest: &[&str]) -> Output {
    let mut command = Command::new(HUSTINGS);
    command.args(["job", action, cluster.address("a")]).args(rest).output().unwrap()
}

/// Waits for the job's first loss, and returns whether the run may have done its work.
fn is_uncertain(cluster: &RunCluster) -> bool {
    let lost = || cluster.get("a", "/status").1["jobs"][0]["lost"][0].clone();
    wait_for("the loss", || lost().is_object());
    lost()["uncertain"] == true
}

fn advice(cluster: &RunCluster, command: &str) -> String {
    wait_for("the advice", || {
        let output = cluster.admin(command, "a", &[]).output().unwrap();
        Some(String::from_utf8(output.stdout).unwrap()).filter(|text| text.contains("retry"))
    })
}

#[test]
fn a_run_whose_children_were_killed_is_repeated_only_by_force() {
    let cluster = start_run(&[], "note run; [ -e repaired ] || sleep 600 &");
    assert!(is_uncertain(&cluster));
    cluster.touch("repaired");

    for command in ["status", "why"] {
        let advice = advice(&cluster, command);
        assert!(advice.contains("--force"), "{advice}");
    }
    for rest in [&["command", "--wait"][..], &["--all"]] {
        assert!(!job(&cluster, "retry", rest).status.success());
    }
    assert_eq!(cluster.notes("run").len(), 1);

    assert!(job(&cluster, "retry", &["--all", "--force"]).status.success());
    assert_eq!(cluster.notes("run").len(), 2);
}

#[test]
fn a_run_that_exited_with_1_is_repeated_without_force() {
    let cluster = start_run(&["--attempts", "1"], "[ -e repaired ] && exit; sleep 600 & exit 1");
    assert!(!is_uncertain(&cluster));
    cluster.touch("repaired");

    assert!(!advice(&cluster, "status").contains("--force"));
    assert!(job(&cluster, "retry", &["--all"]).status.success());
}

#[test]
fn a_run_whose_guard_died_may_have_done_its_work() {
    let cluster = start_run(&["--attempts", "1"], "work");
    signal(cluster.note("start", 0).guard, Signal::KILL);

    assert!(is_uncertain(&cluster));
    cluster.wait_for_log("a", "its guard process ended");
    let listed = String::from_utf8(job(&cluster, "list", &[]).stdout).unwrap();
    assert!(listed.contains("its guard process ended"), "{listed}");
}

#[test]
fn a_killed_run_may_have_done_its_work_if_its_own_process_exited_with_0() {
    for status in [0, 1] {
        let script =
            format!("trap '' TERM; sleep 600 & trap 'exit {status}' TERM; note start; wait");
        let cluster = start_run(&["--drain-limit", "1s"], &script);
        cluster.note("start", 0);

        assert!(job(&cluster, "cancel", &["command"]).status.success());
        assert_eq!(is_uncertain(&cluster), status == 0);
    }
}

#[test]
fn a_cancelled_run_may_have_done_its_work_if_its_client_reports_no_end() {
    let mut cluster = RunCluster::of(&["a"]);
    let socket = cluster.path("socket");
    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    cluster.spawn("a", member.arg("--single").env("HUSTINGS_SOCKET", &socket));
    let mut client = Client::of(&socket);
    client.start_job("2s");

    std::thread::scope(|scope| {
        scope.spawn(move || {
            wait_for("the cancellation", || client.ask("renew")["cancel"][0].as_u64());
        });
        job(&cluster, "cancel", &["backup"]);
    });

    // A loss that was not committed in that term is recorded by the next scheduler.
    let mut successor = Client::of(&socket);
    successor.start_job("2s");
    assert!(is_uncertain(&cluster));
}
