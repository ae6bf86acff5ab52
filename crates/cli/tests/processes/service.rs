//! `Service`: its defaults, its shutdown, and work that ends by itself. Each test runs it in child
//! processes, because it installs signal handlers and a subscriber.

mod blocked_runtime;
mod file_limit;
mod large_futures;
mod mains;
mod replicas;
mod requests;
mod second_task;
mod stuck;

use std::fs;
use std::path::Path;
use std::time::Duration;

use hustings::jobs::Job;
use hustings::telemetry::{Metrics, Spans};
use hustings::transport::memory::MemoryNetwork;
use hustings::{BoxError, Elector, ElectorBuilder, GiveUp, Leadership, NodeId};
use hustings::{Service, Settings, Timing};
use rustix::process::Signal;

use self::replicas::{ALL, Replicas};
use crate::support::members::get;
use crate::support::ports;
use crate::support::process::{is_child, passed_in_child};
use crate::support::waiting::{until, wait_for};

/// Runs the `main` of a replica on one thread, which a blocked job would take from all tasks.
fn replica(main: impl AsyncFnOnce(Service) -> Result<(), BoxError>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { main(Service::start(Settings::from_env()?).await?).await }).unwrap();
}

async fn idle(lead: Leadership) -> Result<(), BoxError> {
    lead.lost().await;
    Ok(())
}

fn single(data: &Path) -> ElectorBuilder {
    let transport = MemoryNetwork::new(0).transport(&NodeId::new("a").unwrap());
    let builder = Elector::builder().cluster("service").node("a").members(["a"]);
    builder.expect_members(1).transport(transport).data_dir(data)
}

#[tokio::test]
async fn a_side_task_neither_hides_nor_repeats_the_work() {
    if passed_in_child() {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let service = Service::start(single(data.path())).await.unwrap();
    let elector = service.elector().clone();
    let (began, mut starts) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(service.run(move |_| {
        let (finish, finished) = tokio::sync::oneshot::channel::<()>();
        began.send(finish).unwrap();
        async { Ok(finished.await?) }
    }));
    let finish = starts.recv().await.unwrap();

    // A handler's leadership outlasts a side task.
    let migration = elector.campaign().await.unwrap();
    let of_handler = elector.leadership().unwrap();
    drop(migration);
    assert!(of_handler.is_valid() && elector.leadership().is_some());

    // A side task outlasts the work.
    let migration = elector.campaign().await.unwrap();
    finish.send(()).unwrap();
    of_handler.lost().await;
    assert!(elector.leadership().is_some());
    drop(migration);

    // The driver publishes the state, on its own thread.
    until("the finished work", || elector.work_state().code() == "finished").await;
    let status = elector.status().await;
    assert_eq!((status.role.as_str(), status.term), ("leader", of_handler.fence().get()));
    assert!(starts.is_empty());
    elector.shutdown().await;
}

#[test]
fn a_signal_lets_the_run_finish_and_nothing_warns_of_telemetry() {
    if is_child() {
        let job = Job::scheduled("long", "1s", async |lead, _| {
            fs::write(format!("{}.began", lead.node()), "")?;
            until("the order", || fs::remove_file("finish").is_ok()).await;
            Ok(fs::write(format!("{}.finished", lead.node()), lead.is_valid().to_string())?)
        });
        return replica(async |service| service.run_jobs([job]).await);
    }
    let mut replicas = Replicas::start(&[("HUSTINGS_DRAIN_LIMIT", "5m")]);

    for signal in [Signal::TERM, Signal::INT] {
        let leader = replicas.leader();
        wait_for("a run", || replicas.path(&format!("n{leader}.began")).exists());
        replicas.signal(leader, signal);
        wait_for("the drain", || replicas.status(leader)["work"]["state"] == "stopping");
        fs::write(replicas.path("finish"), "").unwrap();

        assert!(replicas.wait_for_exit(leader).success());
        assert_eq!(replicas.read(&format!("n{leader}.finished")), "true");
        let journal = replicas.read(&format!("n{leader}/hustings.journal"));
        let reason = format!(r#""stopping":"signal","text":"signal {},"#, signal.as_raw());
        assert!(journal.contains("work_ended") && journal.contains(&reason), "{journal}");
        let log = replicas.read(&format!("n{leader}.log"));
        assert!(log.contains("job long"), "{log}");
        assert!(!["provider", "OTEL", "export"].iter().any(|word| log.contains(word)), "{log}");
    }
}

#[tokio::test]
async fn an_invalid_job_and_wrong_settings_are_in_the_journal() {
    if passed_in_child() {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let start = |key: &str, value: &str| {
        let mut settings =
            serde_json::json!({ "single": true, "data": data.path(), "listen": ports::free() });
        settings[key] = value.into();
        Service::start(serde_json::from_value::<Settings>(settings).unwrap())
    };

    let invalid = Job::scheduled("report", "sometimes", async |_, _| Ok(()));
    start("drain_limit", "1s").await.unwrap().run_jobs([invalid]).await.unwrap_err();
    start("cluster", "renamed").await.unwrap_err();
    start("tls", "nowhere").await.unwrap_err();

    let journal = fs::read_to_string(data.path().join("hustings.journal")).unwrap();
    for (key, reason) in
        [("stopping", "error"), ("start_failed", "settings"), ("start_failed", "certificate")]
    {
        assert!(journal.contains(&format!("{key:?}:{reason:?}")), "{reason}: {journal}");
    }
}

#[tokio::test]
async fn the_start_and_the_drop_are_written_before_the_process_can_exit() {
    if passed_in_child() {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let journal = || fs::read_to_string(data.path().join("hustings.journal")).unwrap();

    let service = Service::start(single(data.path())).await.unwrap();
    assert!(journal().contains(r#""event":"started""#));

    drop(service);
    assert!(journal().contains(r#""stopping":"dropped""#));
}

#[test]
fn the_default_log_has_the_start_and_each_leader_with_its_reason_and_nothing_else() {
    if is_child() {
        return replica(async |service| service.run(idle).await);
    }
    let mut replicas = Replicas::start(&[]);
    let first = replicas.leader();

    replicas.stop(first, Signal::KILL);
    let second = replicas.leader();

    let follower = 3 - first - second;
    let change = format!(r#"node="n{follower}" leader="n{second}""#);
    wait_for("the follower's line", || replicas.log(follower).contains(&change));
    let log = replicas.log(follower);
    let lines: Vec<&str> = log.lines().filter(|line| line.contains(" INFO ")).collect();
    let [start, elected, failover] = lines[..] else { panic!("{log}") };
    assert!(start.contains("hustings::service: the member started"), "{log}");
    assert!(elected.contains(r#" reason="start""#), "{log}");
    assert!(failover.contains(r#" reason="connection_lost""#), "{log}");
}

#[test]
fn a_second_interrupt_ends_the_process() {
    if is_child() {
        return replica(async |service| service.run(|_| std::future::pending()).await);
    }
    let mut replicas = Replicas::start(&[("HUSTINGS_DRAIN_LIMIT", "5m")]);
    let leader = replicas.leader();

    replicas.signal(leader, Signal::INT);
    wait_for("the drain", || replicas.status(leader)["work"]["state"] == "stopping");

    assert_eq!(replicas.stop(leader, Signal::INT).code(), Some(130));
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn members_keep_voting_after_a_panic_giving_up_and_a_return() {
    if is_child() {
        let work = async |lead: Leadership| {
            assert!(fs::create_dir("panicked").is_err(), "a bug");
            if fs::create_dir("gave_up").is_ok() {
                return Err(GiveUp::new("not here").into());
            }
            Ok(fs::write("returned", lead.node().as_str())?)
        };
        return replica(async |service| service.run(work).await);
    }
    let replicas = Replicas::start(&[]);

    let last = wait_for("a return", || replicas.read("returned").strip_prefix('n')?.parse().ok());
    wait_for("the warning", || replicas.condition(last, "leads_without_work").contains("finished"));

    assert_eq!(replicas.answering("/ready", 200), ALL);
    let failures = ALL.map(|n| replicas.status(n)["work"]["last_failure"]["message"].to_string());
    assert!(failures.concat().contains("it panicked: a bug"), "{failures:?}");
    let gave_up = failures.iter().position(|text| text.contains("not here")).unwrap();
    wait_for("its condition", || replicas.condition(gave_up, "work_absent").contains("gave up"));
    assert_eq!(replicas.status(last)["role"], "leader");
}

#[tokio::test]
async fn a_builder_with_a_custom_transport_gets_the_defaults_of_run() {
    if passed_in_child() {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let address = ports::free();
    let (stop, stopped) = tokio::sync::oneshot::channel();

    let service = Service::start(single(data.path()).listen(&address)).await.unwrap();
    let elector = service.elector().clone();
    let running = tokio::spawn(service.until(stopped).run(idle));
    until("the work", || elector.leadership().is_some()).await;

    let heartbeat = elector.collective_state().await.unwrap().heartbeat;
    assert_eq!(heartbeat, Timing::tolerating(Duration::from_secs(2)).unwrap().heartbeat);
    until("the metrics", || get(&address, "/metrics").unwrap().1.contains("raft_node_term")).await;

    stop.send(()).unwrap();
    running.await.unwrap().unwrap();
    let journal = fs::read_to_string(data.path().join("hustings.journal")).unwrap();
    assert!(journal.contains("work_ended"), "{journal}");
}

#[tokio::test]
async fn metrics_are_served_beside_the_applications_own_observers() {
    if passed_in_child() {
        return;
    }
    let set_ups: [fn(ElectorBuilder) -> ElectorBuilder; 4] = [
        |builder| builder.observer(Metrics::new()),
        |builder| builder.observer(Spans::builder().build()),
        |builder| builder.telemetry(Spans::builder().build()),
        ElectorBuilder::without_telemetry,
    ];

    for set_up in set_ups {
        let data = tempfile::tempdir().unwrap();
        let address = ports::free();
        let _service = Service::start(set_up(single(data.path()).listen(&address))).await.unwrap();

        until("a term", || get(&address, "/metrics").unwrap().1.contains("raft_node_term")).await;
    }
}

#[tokio::test]
async fn the_users_timing_and_journal_settings_win() {
    if passed_in_child() {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let builder = single(data.path()).timing(Timing::default()).journal_bytes_max(0);

    let service = Service::start(builder).await.unwrap();
    let elector = service.elector().clone();
    assert_eq!(elector.collective_state().await.unwrap().heartbeat, Timing::default().heartbeat);

    drop(service);
    elector.stopped().await;
    assert!(!data.path().join("hustings.journal").exists());
}

#[tokio::test]
async fn an_invalid_job_stops_the_member_with_its_error() {
    if passed_in_child() {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let service = Service::start(single(data.path())).await.unwrap();
    let elector = service.elector().clone();

    let result = service.run_jobs([Job::blocking("report", "sometimes", |_, _| Ok(()))]).await;

    assert!(result.unwrap_err().to_string().contains("sometimes"));
    assert_eq!(elector.health(), hustings::Health::Stopped);
}

#[tokio::test]
async fn a_service_whose_jobs_lack_its_requests_does_not_run() {
    if passed_in_child() {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let service = Service::start(single(data.path())).await.unwrap();
    let _requests = hustings::jobs::Requests::new(service.elector());

    let result = service.run_jobs([Job::blocking("report", "1h", |_, _| Ok(()))]).await;

    assert!(result.unwrap_err().to_string().contains("add `requests.job()`"));
}

#[tokio::test]
async fn the_retry_of_a_blocking_job_waits_for_its_thread() {
    if passed_in_child() {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let (record, mut steps) = tokio::sync::mpsc::unbounded_channel();
    let slow = Job::blocking("slow", "1s", move |lead, run| {
        record.send(("start", run.attempt))?;
        // A synchronous client often hides a runtime, which cannot start inside another.
        let runtime = tokio::runtime::Builder::new_current_thread().build()?;
        runtime.block_on(lead.lost());
        std::thread::sleep(Duration::from_secs(1)); // ten times the backoff
        Ok(record.send(("end", run.attempt))?)
    });
    let healthy = Job::blocking_continuous("healthy", |lead| {
        tokio::runtime::Handle::current().block_on(idle(lead))
    });

    let service = Service::start(single(data.path())).await.unwrap();
    tokio::spawn(service.run_jobs([slow.timeout(Duration::from_millis(500)), healthy]));

    for expected in [("start", 1), ("end", 1), ("start", 2)] {
        assert_eq!(steps.recv().await, Some(expected));
    }
}
