//! The ways to write a `main` around a `Service`, and what a deploy does to each.

use std::fs::{self, File};
use std::future::poll_fn;
use std::io::Write;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, UNIX_EPOCH};
use std::{env, thread};

use hustings::jobs::{Job, Run};
use hustings::{BoxError, Leadership, Service, Settings};
use rustix::process::Signal;
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

use super::replicas::{ALL, Replicas};
use crate::support::process::is_child;
use crate::support::waiting::wait_for;

const STEP: Duration = Duration::from_millis(20);
const RUNTIMES: [&str; 2] = ["one_thread", "workers"];
/// Each form of `main`, and whether it waits for a run in progress. The forms differ in how they
/// combine the service with a stand-in for a web server, which returns on SIGTERM:
/// - `awaited` awaits only the service.
/// - `until` passes the server to `Service::until`.
/// - `select` returns as soon as either has ended.
/// - `select_then_stopped` does the same, but then waits until the member has stopped.
/// - `spawned` runs the service in a task, and awaits only the server.
const FORMS: [(&str, bool); 5] = [
    ("awaited", true),
    ("until", true),
    ("select_then_stopped", true),
    ("select", false),
    ("spawned", false),
];
/// Part of the log line which says that the runtime's shutdown has cancelled work.
const CUT_OFF: &str = "which cut off";

/// Runs `body` in the `main` that the variables `FORM` and `RUNTIME` name.
fn main<F>(body: impl FnOnce(Service) -> F)
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let mut runtime = match env::var("RUNTIME").unwrap().as_str() {
        "workers" => Builder::new_multi_thread(),
        _ => Builder::new_current_thread(),
    };

    let main = async {
        let mut terminate = signal(SignalKind::terminate())?;
        let service = Service::start(Settings::from_env()?).await?;
        let elector = service.elector().clone();
        let server = async move { terminate.recv().await };

        match env::var("FORM")?.as_str() {
            "awaited" => body(service).await?,
            "until" => body(service.until(server)).await?,
            "spawned" => {
                tokio::spawn(body(service));
                server.await;
            }
            form => {
                tokio::select! {
                    ended = body(service) => ended?,
                    _ = server => {}
                }
                if form == "select_then_stopped" {
                    elector.stopped().await;
                }
            }
        }
        Ok::<(), BoxError>(())
    };
    runtime.enable_all().build().unwrap().block_on(main).unwrap();
}

fn append(file: &str, line: &str) -> Result<(), BoxError> {
    let mut file = File::options().create(true).append(true).open(file)?;
    Ok(file.write_all(format!("{line}\n").as_bytes())?)
}

async fn consume(lead: Leadership) -> Result<(), BoxError> {
    loop {
        append("tokens", &lead.fence().to_string())?;
        lead.sleep(STEP).await?;
    }
}

/// Lasts while the file `hold` exists. It awaits a task, which the runtime's shutdown cancels.
async fn report(lead: Leadership, run: Run) -> Result<(), BoxError> {
    let due = run.due.duration_since(UNIX_EPOCH)?.as_secs();
    let (fence, node) = (lead.fence().to_string(), lead.node().clone());
    let hold = tokio::spawn(async move {
        while Path::new("hold").exists() {
            append("tokens", &fence)?;
            fs::write(format!("{node}.holds"), "")?;
            tokio::time::sleep(STEP).await;
        }
        Ok::<(), BoxError>(())
    });

    hold.await.unwrap()?;
    append("done", &format!("{due} {} {}", lead.node(), run.attempt))
}

fn start(form: &'static str, runtime: &'static str) -> Replicas {
    Replicas::start(&[("FORM", form), ("RUNTIME", runtime), ("HUSTINGS_DRAIN_LIMIT", "5m")])
}

/// Runs each case on a thread that has the test's name, by which a child finds its test.
fn in_parallel<T: Send>(cases: impl IntoIterator<Item = T>, run: impl Fn(T) + Sync) {
    let test = thread::current().name().unwrap().to_owned();
    thread::scope(|scope| {
        for case in cases {
            thread::Builder::new().name(test.clone()).spawn_scoped(scope, || run(case)).unwrap();
        }
    });
}

/// Waits for the exit of a leader that has handed over, starts it again, and returns its last log.
fn replace(replicas: &mut Replicas, leader: usize) -> String {
    assert!(replicas.wait_for_exit(leader).success());
    let log = replicas.log(leader);
    assert!(!log.contains("panicked"), "{log}");

    let successor = replicas.leader();
    wait_for("the handover in the log", || {
        let log = replicas.log(successor);
        let change = log.lines().rfind(|line| line.contains("the leader changed"));
        change.is_some_and(|line| line.contains(r#"reason="shutdown""#))
    });

    replicas.spawn(leader);
    wait_for("its return", || replicas.answering("/ready", 200) == ALL);
    log
}

fn assert_no_crash_and_no_overlap(replicas: &Replicas) {
    let [why, check] = ["why", "check"].map(|command| replicas.read_journals(command));
    assert!(why.contains("HEALTHY") && !why.to_lowercase().contains("crash"), "{why}");
    assert!(check.contains("S1") && !check.contains("violated"), "{check}");

    let tokens: Vec<u64> = replicas.read("tokens").lines().map(|it| it.parse().unwrap()).collect();
    assert!(tokens.is_sorted() && tokens.first() < tokens.last(), "{tokens:?}");
}

fn deploy_twice(form: &'static str, runtime: &'static str, waits_for_run: bool) {
    let mut replicas = start(form, runtime);

    // Between two runs. The schedule is too rare to be due, so the run below is ordered.
    let leader = replicas.leader();
    wait_for("the consumer", || !replicas.read("tokens").is_empty());
    replicas.signal(leader, Signal::TERM);
    let log = replace(&mut replicas, leader);
    assert!(!log.contains(CUT_OFF), "{form}, {runtime}: {log}");

    // During a run.
    let leader = replicas.leader();
    fs::write(replicas.path("hold"), "").unwrap();
    replicas.order_run(leader, "report");
    wait_for("the run", || replicas.path(&format!("n{leader}.holds")).exists());
    replicas.signal(leader, Signal::TERM);
    if waits_for_run {
        wait_for("the drain", || replicas.status(leader)["work"]["state"] == "stopping");
        fs::remove_file(replicas.path("hold")).unwrap();
    }
    let log = replace(&mut replicas, leader);
    let _ = fs::remove_file(replicas.path("hold"));

    let done =
        wait_for("the run's end", || Some(replicas.read("done")).filter(|it| !it.is_empty()));
    // The line has the due time, the node and the attempt. A run that was not cut off ended on the
    // old leader, in its first attempt.
    let is_whole = done.trim().ends_with(&format!("n{leader} 1"));
    assert_eq!((is_whole, done.lines().count()), (waits_for_run, 1), "{form}, {runtime}: {done}");
    assert_eq!(log.contains(CUT_OFF), !waits_for_run, "{form}, {runtime}: {log}");
    assert_no_crash_and_no_overlap(&replicas);
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn every_main_hands_over_at_a_deploy() {
    if is_child() {
        let rare = Job::scheduled("report", "@yearly", report).retry_for(Duration::from_mins(1));
        return main(|service| service.run_jobs([rare, Job::continuous("consumer", consume)]));
    }
    for runtime in RUNTIMES {
        in_parallel(FORMS, |(form, waits_for_run)| deploy_twice(form, runtime, waits_for_run));
    }
}

#[test]
fn plain_work_that_ignores_the_stop_is_cancelled_with_its_runtime() {
    if is_child() {
        let work = async |lead: Leadership| loop {
            append("tokens", &lead.fence().to_string())?;
            tokio::time::sleep(STEP).await;
        };
        return main(|service| service.run(work));
    }

    in_parallel(RUNTIMES, |runtime| {
        let mut replicas = start("select", runtime);
        let leader = replicas.leader();
        wait_for("the work", || !replicas.read("tokens").is_empty());

        replicas.signal(leader, Signal::TERM);

        let log = replace(&mut replicas, leader);
        assert!(log.contains("cut off the work") && !log.contains("drain_limit"), "{log}");
        assert_no_crash_and_no_overlap(&replicas);
    });
}

#[test]
fn a_run_that_returns_because_the_runtime_cancelled_its_task_is_no_success() {
    if is_child() {
        let job = Job::blocking("report", "@yearly", |lead, run| {
            if run.attempt == 1 {
                fs::write("began", "")?;
                let runtime = tokio::runtime::Handle::current();
                // Waiting for a task could block it until the runtime has stopped waiting for the member.
                while !runtime.spawn(std::future::pending::<()>()).is_finished() {
                    thread::sleep(STEP);
                }
                return Ok(());
            }
            Ok(fs::write("repeated", lead.node().as_str())?)
        });
        return main(|service| service.run_jobs([job]));
    }

    in_parallel(RUNTIMES, |runtime| {
        let mut replicas = start("spawned", runtime);
        let leader = replicas.leader();
        replicas.order_run(leader, "report");
        wait_for("the run", || replicas.path("began").exists());

        replicas.signal(leader, Signal::TERM);

        replace(&mut replicas, leader);
        wait_for("its retry", || replicas.path("repeated").exists());
    });
}

/// Wakes a task, and then holds up the calling thread, as a busy machine may. The sleep is the fault:
/// the test waits for a poll that must not happen, so it has no condition to wait for.
struct PreemptingWaker(Waker);

impl Wake for PreemptingWaker {
    fn wake(self: Arc<Self>) {
        self.0.wake_by_ref();
        thread::sleep(STEP * 3);
    }
}

/// If the run were polled, it could find its tasks cancelled, and panic.
#[test]
fn a_run_that_wakes_while_it_is_cancelled_with_its_runtime_is_not_polled() {
    if is_child() {
        let job = Job::scheduled("report", "@yearly", async |lead: Leadership, _| {
            let own = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
            let waker = Waker::from(Arc::new(PreemptingWaker(own)));
            let token = lead.token().clone();
            let mut stop = pin!(token.cancelled());
            assert!(stop.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());

            fs::write("began", "")?;
            poll_fn(|_| {
                assert!(lead.holds_lease(), "polled after its cancellation");
                Poll::Pending
            })
            .await
        });
        return main(|service| service.run_jobs([job]));
    }

    let mut replicas = start("select", "one_thread");
    let leader = replicas.leader();
    replicas.order_run(leader, "report");
    wait_for("the run", || replicas.path("began").exists());

    replicas.signal(leader, Signal::TERM);

    assert!(replicas.wait_for_exit(leader).success());
    let log = replicas.log(leader);
    assert!(log.contains("cut off job report") && !log.contains("panicked"), "{log}");
}

#[test]
fn a_run_that_cannot_be_cancelled_keeps_its_lease_and_does_not_hold_up_the_exit() {
    if is_child() {
        let job = Job::blocking_continuous("deaf", |lead| {
            loop {
                append("tokens", &lead.fence().to_string())?;
                thread::sleep(STEP);
            }
        });
        return main(|service| service.run_jobs([job]));
    }

    in_parallel(RUNTIMES, |runtime| {
        let mut replicas = start("select", runtime);
        let leader = replicas.leader();
        wait_for("the work", || !replicas.read("tokens").is_empty());

        assert!(replicas.stop(leader, Signal::TERM).success());

        let log = replicas.log(leader);
        assert!(log.contains("cut off job deaf") && !log.contains("panicked"), "{log}");
        let journal = replicas.read(&format!("n{leader}/hustings.journal"));
        assert!(journal.contains(r#""event":"stopped""#), "{journal}");
        assert!(!journal.contains(r#""event":"resigned""#), "{journal}");

        let before = replicas.read("tokens");
        replicas.spawn(leader);
        wait_for("the successor", || replicas.read("tokens") != before);
        wait_for("all to be ready", || replicas.answering("/ready", 200) == ALL);
        assert_no_crash_and_no_overlap(&replicas);
    });
}
