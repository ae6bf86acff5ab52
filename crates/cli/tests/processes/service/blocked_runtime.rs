//! Tests that a `Service` detects a tokio runtime that runs no tasks, and does not mistake similar
//! healthy cases for one, such as a paused process or a long backlog.
//!
//! A replica's runtime is blocked while the file `NODE.block` exists. The service *probes* its
//! runtime by spawning an empty task, and reports `work_stuck` once the runtime has been blocked
//! for a limit of 30 s. It acts only once the work has timed out too. That is real time, so these
//! tests are long.

use std::path::Path;
use std::time::Duration;
use std::{env, fs, thread};

use hustings::jobs::Job;
use hustings::{BoxError, Leadership, Service, Settings};
use rustix::process::Signal;
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use super::replicas::{ALL, Replicas};
use crate::support::process::is_child;
use crate::support::waiting::{until, wait_for};

/// Longer than the limit and the interval between two probes together.
const PAST_THE_LIMIT: Duration = Duration::from_secs(45);

/// A drain limit that no test may wait for, and a timeout that passes before the block is reported.
const WITH_TIMEOUT: [(&str, &str); 2] =
    [("HUSTINGS_DRAIN_LIMIT", "10m"), ("HUSTINGS_WORK_TIMEOUT", "10s")];

fn block_while_ordered() {
    let order = format!("{}.block", env::var("HUSTINGS_ID").unwrap());
    while Path::new(&order).exists() {
        thread::sleep(Duration::from_millis(20));
    }
}

/// Stands in for a request handler with a deadlock.
async fn handler() {
    let node = env::var("HUSTINGS_ID").unwrap();
    loop {
        while !Path::new(&format!("{node}.block")).exists() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        fs::write(format!("{node}.blocked"), "").unwrap();
        block_while_ordered();
    }
}

async fn consume(lead: Leadership) -> Result<(), BoxError> {
    while lead.is_valid() {
        fs::write(format!("{}.works", lead.node()), "")?;
        lead.alive();
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// The replica `n0` has a runtime with one thread, and the others have one worker.
fn main(body: impl AsyncFnOnce(Service) -> Result<(), BoxError>) {
    let mut runtime = match env::var("HUSTINGS_ID").unwrap().as_str() {
        "n0" => Builder::new_current_thread(),
        _ => Builder::new_multi_thread(),
    };
    let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
    runtime.block_on(async { body(Service::start(Settings::from_env()?).await?).await }).unwrap();
}

fn serve() {
    main(async |service| {
        tokio::spawn(handler());
        service.run_jobs([Job::continuous("consumer", consume)]).await
    });
}

fn block(replicas: &Replicas, replica: usize) {
    fs::write(replicas.path(&format!("n{replica}.block")), "").unwrap();
    wait_for("the block", || replicas.path(&format!("n{replica}.blocked")).exists());
}

fn unblock(replicas: &Replicas, replica: usize) {
    fs::remove_file(replicas.path(&format!("n{replica}.block"))).unwrap();
}

fn is_reported(replicas: &Replicas, replica: usize) -> bool {
    replicas.condition(replica, "work_stuck").contains("the tokio runtime is blocked")
}

/// Waits for the ticket, and checks that the member does nothing else. Returns the ticket's text.
fn await_ticket(replicas: &Replicas, replica: usize) -> String {
    wait_for("the condition", || is_reported(replicas, replica));

    let status = replicas.status(replica);
    let conditions = status["conditions"].as_array().unwrap();
    let stuck = conditions.iter().find(|it| it["kind"] == "work_stuck").unwrap();
    assert_eq!((&stuck["severity"], &stuck["blocks_rollout"]), (&"ticket".into(), &false.into()));
    assert_eq!(replicas.answering("/live", 200), ALL);
    replicas.condition(replica, "work_stuck")
}

fn assert_never_reported(replicas: &Replicas) {
    for replica in ALL {
        let journal = replicas.read(&format!("n{replica}/hustings.journal"));
        assert!(journal.contains("started") && !journal.contains("work_stuck"), "{journal}");
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "takes a minute"]
    fn a_blocked_leader_whose_work_times_out_hands_over_fails_liveness_and_recovers() {
        if is_child() {
            return serve();
        }
        let replicas = Replicas::start(&WITH_TIMEOUT);
        let leader = replicas.leader();

        block(&replicas, leader);
        wait_for("the condition", || is_reported(&replicas, leader));
        wait_for("/live to fail", || replicas.answering("/live", 503) == [leader]);
        let successor = replicas.leader();
        assert_ne!(successor, leader);
        wait_for("its work", || replicas.path(&format!("n{successor}.works")).exists());
        let why = replicas.read_journals("why");
        assert!(why.contains("runtime is blocked") && !why.contains("drain_limit"), "{why}");

        unblock(&replicas, leader);
        wait_for("/live to pass", || replicas.answering("/live", 200) == ALL);
        wait_for("no condition", || replicas.condition(leader, "work_stuck").is_empty());
    }

    #[test]
    #[ignore = "takes a minute"]
    fn failed_members_restart_in_turn_and_a_signal_ends_each() {
        if is_child() {
            return main(async |service| {
                tokio::spawn(handler());
                service.run(consume).await
            });
        }
        let mut replicas =
            Replicas::start(&[("HUSTINGS_DRAIN_LIMIT", "1s"), ("HUSTINGS_WORK_TIMEOUT", "1s")]);
        replicas.leader();

        // The work times out on each of them in turn.
        ALL.into_iter().for_each(|replica| block(&replicas, replica));
        let waits = |n: &usize| replicas.condition(*n, "work_stuck").contains("which is stuck too");
        wait_for("two to wait", || {
            assert!(replicas.answering("/live", 503).len() <= 1);
            ALL.iter().filter(|n| waits(n)).count() == 2
        });
        wait_for("one turn", || replicas.answering("/live", 503).len() == 1);
        assert_eq!(replicas.answering("/leader", 200), [0_usize; 0]);

        // The exit codes are 128 plus the number of the signal.
        assert_eq!(replicas.stop(0, Signal::TERM).code(), Some(143));
        assert_eq!(replicas.stop(1, Signal::TERM).code(), Some(143));
        assert_eq!(replicas.stop(2, Signal::INT).code(), Some(130));
        assert!(!replicas.read_journals("why").contains("CRASH"));
    }

    #[test]
    #[ignore = "takes a minute"]
    fn without_a_timeout_a_block_is_a_ticket_that_asks_for_one() {
        if is_child() {
            return serve();
        }
        let replicas = Replicas::start(&[]);
        let leader = replicas.leader();
        let follower = (leader + 1) % 3;

        block(&replicas, leader);
        block(&replicas, follower);

        assert!(await_ticket(&replicas, leader).contains("set a timeout"));
        await_ticket(&replicas, follower);
        unblock(&replicas, leader);
        wait_for("its end", || !is_reported(&replicas, leader));
        assert_eq!(replicas.leader(), leader);
    }

    #[test]
    #[ignore = "takes a minute"]
    fn a_batch_that_blocks_the_runtime_gets_its_own_timeout_and_not_that_of_another_job() {
        if is_child() {
            let batch = Job::scheduled("batch", "@yearly", async |_, run| {
                tokio::spawn(async { block_while_ordered() }).await?;
                Ok(fs::write("done", run.attempt.to_string())?)
            });
            let ping = Job::scheduled("ping", "2s", async |_, _| Ok(tokio::spawn(async {}).await?));
            let jobs =
                [batch.timeout(Duration::from_mins(10)), ping.timeout(Duration::from_secs(1))];
            return main(async |service| service.run_jobs(jobs).await);
        }
        let replicas = Replicas::start(&[]);
        let leader = replicas.leader();

        fs::write(replicas.path(&format!("n{leader}.block")), "").unwrap();
        replicas.order_run(leader, "batch");
        assert!(await_ticket(&replicas, leader).contains("once the work's timeout has passed"));
        let timeouts = || replicas.log(leader).matches("ran longer than 1s").count();
        let before = timeouts();
        wait_for("the other job to time out again", || timeouts() >= before + 2);
        await_ticket(&replicas, leader);
        unblock(&replicas, leader);

        assert_eq!(
            wait_for("the run's end", || Some(replicas.read("done")).filter(|it| !it.is_empty())),
            "1"
        );
    }

    #[test]
    #[ignore = "takes a minute"]
    fn a_final_save_beside_a_spawned_service_is_not_cut_short() {
        if is_child() {
            return main(async |service| {
                let elector = service.elector().clone();
                tokio::spawn(service.run(consume));
                until("the stop", || !elector.health().is_serving()).await;
                thread::sleep(PAST_THE_LIMIT);
                Ok(())
            });
        }
        let mut replicas = Replicas::start(&[("HUSTINGS_WORK_TIMEOUT", "5s")]);

        ALL.into_iter().for_each(|replica| replicas.signal(replica, Signal::TERM));

        assert!(ALL.into_iter().all(|replica| replicas.wait_for_exit(replica).success()));
    }

    #[test]
    #[ignore = "takes a minute"]
    fn a_pause_of_the_process_does_not_count() {
        if is_child() {
            return serve();
        }
        let replicas = Replicas::start(&[]);
        let leader = replicas.leader();

        // A probe is waiting when the pause begins.
        block(&replicas, leader);
        thread::sleep(Duration::from_secs(11));
        replicas.signal(leader, Signal::STOP);
        thread::sleep(PAST_THE_LIMIT);
        replicas.signal(leader, Signal::CONT);
        wait_for("it to follow", || replicas.status(leader)["role"] == "follower");
        wait_for("all to be ready", || replicas.answering("/ready", 200) == ALL);

        assert_never_reported(&replicas);
    }

    #[test]
    #[ignore = "takes a minute"]
    fn a_long_backlog_of_short_tasks_does_not_count() {
        if is_child() {
            let job = Job::scheduled("batch", "@yearly", async |_, run| {
                let step = Duration::from_millis(500);
                let steps = 0..PAST_THE_LIMIT.as_millis() / step.as_millis();
                let tasks = JoinSet::from_iter(steps.map(|_| async move { thread::sleep(step) }));
                tasks.join_all().await;
                Ok(fs::write("done", run.attempt.to_string())?)
            });
            return main(async |service| service.run_jobs([job]).await);
        }
        let replicas = Replicas::start(&[]);

        replicas.order_run(replicas.leader(), "batch");

        wait_for("the first attempt's end", || replicas.read("done") == "1");
        assert_never_reported(&replicas);
    }

    #[test]
    #[ignore = "takes a minute"]
    fn a_blocking_run_finishes_before_its_blocked_member_hands_over() {
        if is_child() {
            let job = Job::blocking("batch", "@yearly", |lead, run| {
                fs::write("began", "")?;
                while !Path::new("finish").exists() {
                    thread::sleep(Duration::from_millis(20));
                }
                Ok(fs::write("done", format!("{} {}", run.attempt, lead.is_valid()))?)
            });
            return main(async |service| {
                tokio::spawn(handler());
                let consumer = Job::continuous("consumer", consume).timeout(Duration::from_secs(5));
                service.run_jobs([job, consumer]).await
            });
        }
        let replicas = Replicas::start(&[("HUSTINGS_DRAIN_LIMIT", "10m")]);
        let leader = replicas.leader();
        replicas.order_run(leader, "batch");
        wait_for("the run", || replicas.path("began").exists());

        block(&replicas, leader);
        await_ticket(&replicas, leader);
        fs::write(replicas.path("finish"), "").unwrap();

        wait_for("/live to fail", || replicas.answering("/live", 503) == [leader]);
        let job = &replicas.status(replicas.leader())["jobs"][0];
        assert!(job["last_success"].is_object() && replicas.read("done") == "1 true", "{job}");
    }

    #[test]
    #[ignore = "takes a minute"]
    fn a_deploy_gives_a_run_that_blocks_the_runtime_its_drain_limit() {
        if is_child() {
            let job = Job::scheduled("batch", "@yearly", async |_, run| {
                fs::write("began", "")?;
                tokio::spawn(async { thread::sleep(PAST_THE_LIMIT) }).await?;
                Ok(fs::write("done", run.attempt.to_string())?)
            });
            return main(async |service| service.run_jobs([job]).await);
        }
        let mut replicas = Replicas::start(&[("HUSTINGS_DRAIN_LIMIT", "10m")]);
        let leader = replicas.leader();
        replicas.order_run(leader, "batch");
        wait_for("the run", || replicas.path("began").exists());

        assert!(replicas.stop(leader, Signal::TERM).success());

        assert_eq!(replicas.read("done"), "1");
    }

    #[test]
    #[ignore = "takes a minute"]
    fn a_slow_start_does_not_count() {
        if is_child() {
            return main(async |service| {
                tokio::spawn(async { thread::sleep(PAST_THE_LIMIT) }).await?;
                service.run(consume).await
            });
        }
        let replicas = Replicas::start(&[]);

        replicas.leader();

        assert_never_reported(&replicas);
    }

    #[test]
    #[ignore = "takes a minute"]
    fn a_final_save_after_the_signal_is_not_cut_short() {
        if is_child() {
            return main(async |service| {
                let elector = service.elector().clone();
                tokio::select! {
                    ended = service.run(consume) => ended?,
                    () = until("the stop", || !elector.health().is_serving()) => {}
                }
                thread::sleep(PAST_THE_LIMIT);
                Ok(())
            });
        }
        let mut replicas = Replicas::start(&[]);

        ALL.into_iter().for_each(|replica| replicas.signal(replica, Signal::TERM));

        assert!(ALL.into_iter().all(|replica| replicas.wait_for_exit(replica).success()));
    }
}
