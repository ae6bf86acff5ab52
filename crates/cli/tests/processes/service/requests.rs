//! A `Service` with a `Requests`: a runtime that is blocked or only busy, the trial of a release, and
//! a member that stays after its signal. Each replica obeys files that are named after it.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use hustings::jobs::{Admission, Requests};
use hustings::{BoxError, Service, Settings};
use rustix::process::Signal;
use tokio::time::sleep;

use super::replicas::{ALL, Replicas};
use crate::support::process::is_child;
use crate::support::waiting::{until, wait_for};

const TICK: Duration = Duration::from_millis(20);

fn file(order: &str) -> String {
    format!("{}.{order}", env::var("HUSTINGS_ID").unwrap())
}

fn is_ordered(order: &str) -> bool {
    Path::new(&file(order)).exists()
}

fn order(replicas: &Replicas, replica: usize, order: &str) {
    fs::write(replicas.path(&format!("n{replica}.{order}")), "").unwrap();
}

/// Runs a replica on two worker threads.
fn serve(requests: fn(&Service) -> Requests) {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let main = async {
        let service = Service::start(Settings::from_env()?).await?;
        let requests = requests(&service);
        tokio::spawn(take_requests(requests.clone()));
        for order in ["block", "block_too"] {
            tokio::spawn(block_when(order));
        }
        service.run_jobs([requests.job()]).await
    };
    runtime.unwrap().block_on(main).unwrap();
}

fn unchecked(service: &Service) -> Requests {
    Requests::new(service.elector())
}

fn checked(service: &Service) -> Requests {
    let check = || async {
        if is_ordered("no_table") {
            Err::<_, BoxError>("chats_v2 is missing".into())
        } else {
            Ok(())
        }
    };
    Requests::with_check(service.elector(), check).with_set_up(async |_| {
        assert!(!is_ordered("bad_state"), "the state is unreadable");
        Ok(())
    })
}

async fn take_requests(requests: Requests) {
    loop {
        sleep(TICK).await;
        if !is_ordered("traffic") {
            continue;
        }
        let Admission::Here(guard) = requests.admit() else { continue };
        tokio::spawn(async move {
            let _guard = guard;
            let panics = is_ordered("panic") || fs::remove_file(file("panic_once")).is_ok();
            assert!(!panics, "no such model at postgres://app:secret@db");
        });
    }
}

/// Takes one worker thread for good, as a deadlock does.
async fn block_when(order: &str) {
    until("the order", || is_ordered(order)).await;

    // A thread that tokio has not put in charge of the timers.
    let (order, runtime) = (order.to_owned(), tokio::runtime::Handle::current());
    thread::spawn(move || {
        runtime.spawn(async move {
            fs::write(file(&format!("{order}.done")), "").unwrap();
            loop {
                thread::park();
            }
        });
    });
}

/// Returns the exit code and the output of a trial.
fn trial(replicas: &Replicas, replica: usize, deadline: &str) -> (i32, String) {
    let mut program = Command::new(env!("CARGO_BIN_EXE_hustings"));
    program.args(["trial", replicas.address(replica), "--watch", "1s", "--deadline", deadline]);
    let output = program.output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}

fn own(replicas: &Replicas, replica: usize, field: &str) -> serde_json::Value {
    replicas.status(replica)["work"]["requests"][field].clone()
}

#[test]
fn a_deadlocked_leader_without_a_check_hands_over_but_one_busy_worker_is_no_deadlock() {
    if is_child() {
        return serve(unchecked);
    }
    let replicas = Replicas::start(&[]);
    let leader = replicas.leader();
    let term = replicas.status(leader)["term"].clone();

    order(&replicas, leader, "block");
    wait_for("the block", || replicas.path(&format!("n{leader}.block.done")).exists());
    // Longer than it takes a check to time out twice.
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(6) {
        assert_eq!(own(&replicas, leader, "check_error").as_str(), None);
        thread::sleep(5 * TICK);
    }
    assert_eq!((replicas.leader(), &replicas.status(leader)["term"]), (leader, &term));

    order(&replicas, leader, "block_too");
    wait_for("a successor", || replicas.answering("/leader", 200).iter().any(|it| *it != leader));
    let error = own(&replicas, leader, "check_error");
    assert!(error.as_str().is_some_and(|it| it.contains("runs no task")), "{error}");
    assert_eq!(replicas.get(leader, "/ready/work").unwrap().0, 503);
}

#[test]
fn a_trial_fails_handlers_that_panic_but_not_one_panic_or_no_traffic() {
    if is_child() {
        return serve(checked);
    }
    // A panic counts once it unwinds, and printing a backtrace can take longer than this trial.
    let replicas = Replicas::start(&[("RUST_BACKTRACE", "0")]);
    let first = replicas.leader();
    let (idle, unlucky) = ((first + 1) % 3, (first + 2) % 3);

    let (code, output) = trial(&replicas, idle, "1m");
    assert!(code == 0 && output.contains("no request arrived"), "{output}");

    order(&replicas, unlucky, "panic_once");
    order(&replicas, unlucky, "traffic");
    let (code, output) = trial(&replicas, unlucky, "1m");
    assert!(code == 0 && output.contains("panicked in 1 of"), "{output}");
    assert_eq!(replicas.leader(), unlucky);

    order(&replicas, first, "panic");
    order(&replicas, first, "traffic");
    let (code, output) = trial(&replicas, first, "1m");
    assert!(code == 1 && output.contains("no such model"), "{output}");
    assert!(!output.contains("secret"), "{output}");
    assert_ne!(replicas.leader(), first);

    let metrics = replicas.get(unlucky, "/metrics").unwrap().1;
    let panics = metrics.lines().find(|line| line.starts_with("raft_requests_panics_total{"));
    assert!(panics.is_some_and(|line| line.ends_with(" 1")), "{metrics}");
}

#[test]
fn a_trial_fails_a_check_that_never_passes_unless_it_fails_on_all() {
    if is_child() {
        return serve(checked);
    }
    let replicas = Replicas::start(&[]);
    let tried = (replicas.leader() + 1) % 3;

    for replica in ALL {
        order(&replicas, replica, "no_table");
    }
    wait_for("the checks to fail", || {
        ALL.iter().all(|it| own(&replicas, *it, "check_error").is_string())
    });
    let (code, output) = trial(&replicas, tried, "2s");
    assert!(code == 2 && output.contains("chats_v2 is missing"), "{output}");

    for replica in ALL.into_iter().filter(|it| *it != tried) {
        fs::remove_file(replicas.path(&format!("n{replica}.no_table"))).unwrap();
    }
    wait_for("the others to recover", || replicas.answering("/ready/work", 200).len() == 2);
    let (code, output) = trial(&replicas, tried, "2s");
    assert!(code == 1 && output.contains("chats_v2 is missing"), "{output}");
}

#[test]
fn a_trial_fails_a_set_up_that_panics() {
    if is_child() {
        return serve(checked);
    }
    let replicas = Replicas::start(&[]);
    let tried = (replicas.leader() + 1) % 3;
    order(&replicas, tried, "bad_state");

    let (code, output) = trial(&replicas, tried, "1m");

    assert!(code == 1 && output.contains("the state is unreadable"), "{output}");
    assert_ne!(replicas.leader(), tried);
}

#[test]
fn a_kept_leader_hands_over_at_its_signal_and_exits_with_its_last_answer() {
    if is_child() {
        return serve(|service| {
            let requests = unchecked(service);
            let kept = requests.keep_member();
            tokio::spawn(async move {
                until("the answer's end", || is_ordered("answered")).await;
                drop(kept);
            });
            requests
        });
    }
    let mut replicas = Replicas::start(&[]);
    let leader = replicas.leader();

    replicas.signal(leader, Signal::TERM);

    let successor = wait_for("a successor", || {
        replicas.answering("/leader", 200).into_iter().find(|it| *it != leader)
    });
    wait_for("it to follow", || replicas.status(leader)["leader"] == format!("n{successor}"));
    assert_eq!(replicas.get(leader, "/ready").unwrap().0, 503);

    order(&replicas, leader, "answered");
    assert!(replicas.wait_for_exit(leader).success());
    let why = replicas.read_journals("why");
    assert!(why.contains("SIGTERM"), "{why}");
    let check = replicas.read_journals("check");
    assert!(!check.contains("VIOLAT"), "{check}");
}
