//! Tests how a `Service` gets its process restarted when work is *stuck*: it keeps running after it
//! was cancelled. Here runs block their thread for as long as the file `stall` exists, as on a
//! stalled database.
//!
//! A stuck member fails `/live`, so that the platform restarts it. Members do so one at a time, and
//! the `work_stuck` condition of the others says what they wait for.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use hustings::jobs::Job;
use hustings::{BoxError, Leadership};
use rustix::process::Signal;

use super::replica;
use super::replicas::{ALL, Replicas};
use crate::support::process::is_child;
use crate::support::waiting::{until, wait_for};

const SHORT_LIMITS: [(&str, &str); 2] =
    [("HUSTINGS_DRAIN_LIMIT", "1s"), ("HUSTINGS_WORK_TIMEOUT", "1s")];

async fn query(lead: Leadership) -> Result<(), BoxError> {
    loop {
        while Path::new("stall").exists() {
            std::thread::sleep(Duration::from_millis(20));
        }
        lead.alive();
        lead.sleep(Duration::from_millis(20)).await?;
    }
}

fn job() -> Job {
    Job::continuous("query", query).timeout(Duration::from_secs(2))
}

fn wait_for_message(replicas: &Replicas, replica: usize, part: &str) {
    wait_for(part, || replicas.condition(replica, "work_stuck").contains(part));
}

fn next_to_restart(replicas: &Replicas) -> usize {
    wait_for("/live to fail", || replicas.answering("/live", 503).pop())
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn stuck_members_fail_liveness_one_at_a_time_and_recover_if_the_run_ends() {
    if is_child() {
        return replica(async |service| service.run_jobs([job()]).await);
    }
    let mut replicas = Replicas::start(&SHORT_LIMITS);
    let first = replicas.leader();

    fs::write(replicas.path("stall"), "").unwrap();
    for other in ALL.into_iter().filter(|other| *other != first) {
        wait_for_message(&replicas, other, "which is stuck too");
    }
    assert_eq!(replicas.answering("/live", 503), [first]);
    assert_eq!(replicas.answering("/ready/work", 503), [first]);
    wait_for_message(&replicas, first, "job query");

    let metrics = replicas.get(first, "/metrics").unwrap().1;
    assert!(metrics.lines().any(|it| it.starts_with("raft_work_stuck") && it.ends_with(" 1")));
    let why = replicas.read_journals("why");
    assert!(why.contains("restart that process"), "{why}");

    assert!(replicas.stop(first, Signal::TERM).success());
    let is_waiting = |n: &usize| replicas.condition(*n, "work_stuck").contains("is not back");
    let second = wait_for("the next to wait", || ALL.into_iter().find(is_waiting));
    assert_eq!(replicas.answering("/live", 200).len(), 2);
    replicas.spawn(first);
    assert_eq!(next_to_restart(&replicas), second);

    fs::remove_file(replicas.path("stall")).unwrap();
    wait_for("the end", || ALL.iter().all(|n| replicas.condition(*n, "work_stuck").is_empty()));
    wait_for("all to pass", || replicas.answering("/live", 200) == ALL);
    replicas.leader();
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn a_restart_may_cost_a_quorum_that_cannot_work_but_the_last_replica_stays() {
    if is_child() {
        return replica(async |service| service.run(query).await);
    }
    let mut replicas = Replicas::start(&SHORT_LIMITS);
    let first = replicas.leader();
    let last = (first + 1) % 3;
    replicas.stop((first + 2) % 3, Signal::KILL);

    fs::write(replicas.path("stall"), "").unwrap();
    assert_eq!(next_to_restart(&replicas), first);
    assert_ne!(replicas.status(last)["role"], "leader");

    assert!(replicas.stop(first, Signal::TERM).success());
    wait_for_message(&replicas, last, "is not back");
    assert_eq!(replicas.answering("/live", 200), [last]);
}

#[test]
fn a_member_waits_for_one_that_was_restarted_before_it_got_stuck_itself() {
    if is_child() {
        return replica(async |service| service.run_jobs([job()]).await);
    }
    let mut replicas = Replicas::start(&SHORT_LIMITS);
    fs::write(replicas.path("stall"), "").unwrap();

    let first = next_to_restart(&replicas);
    replicas.stop(first, Signal::KILL);

    let is_waiting = |n: &usize| replicas.condition(*n, "work_stuck").contains("is not back");
    wait_for("the next to wait", || ALL.iter().any(is_waiting));
    assert_eq!(replicas.answering("/live", 200).len(), 2);
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn liveness_waits_for_a_healthy_run_and_the_exit_does_not_wait_for_the_stuck_one() {
    if is_child() {
        let healthy = Job::scheduled("healthy", "1s", async |_, _| {
            fs::write("stall", "")?;
            until("the order", || Path::new("finish").exists()).await;
            Ok(())
        });
        return replica(async |service| service.run_jobs([job(), healthy]).await);
    }
    let mut replicas = Replicas::start(&[("HUSTINGS_DRAIN_LIMIT", "10m")]);
    let leader = replicas.leader();

    wait_for_message(&replicas, leader, "until the other runs have ended");
    assert_eq!(replicas.answering("/live", 200), ALL);

    fs::write(replicas.path("finish"), "").unwrap();
    assert_eq!(next_to_restart(&replicas), leader);

    // The successor's view suffices, as behind a forwarded port.
    let mut status = Command::new(env!("CARGO_BIN_EXE_hustings"));
    let status = status.args(["status", "--alone", replicas.address(replicas.leader())]);
    wait_for("the successor's report", || {
        let text = String::from_utf8(status.output().unwrap().stdout).unwrap();
        text.contains(&format!("n{leader} still runs work of an earlier term"))
    });
    let why = replicas.read_journals("why");
    assert!(why.contains("restart that process"), "{why}");

    assert!(replicas.stop(leader, Signal::TERM).success());
    replicas.spawn(leader);
    wait_for("its return", || replicas.answering("/ready", 200) == ALL);
    let [why, check] = ["why", "check"].map(|command| replicas.read_journals(command));
    assert!(!why.contains("CRASH"), "{why}");
    assert!(check.contains("S1") && !check.contains("violated"), "{check}");
}
