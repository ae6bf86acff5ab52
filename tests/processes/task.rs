//! The example `task` as three processes, with its leader killed or stopped in the middle of a step.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::process::Signal;

use super::collector::{Collector, ReceivedSpan};
use super::control;
use crate::support::process::ChildProcess;
use crate::support::waiting::wait_for;
use crate::support::{ports, process};

#[path = "../../examples/task.rs"]
#[expect(dead_code, reason = "its `main` has fixed ports")]
mod example;

/// The variable that gives a child its replica number and all addresses, separated by spaces.
const REPLICA: &str = "HUSTINGS_TEST_REPLICA";

struct Run {
    spans: Vec<ReceivedSpan>,
    /// When the signal was sent, in Unix nanoseconds.
    signalled: u64,
    /// The answers in the database, in the order of the steps.
    answers: Vec<String>,
}

impl Run {
    fn named(&self, name: &str) -> Vec<&ReceivedSpan> {
        self.spans.iter().filter(|span| span.name == name).collect()
    }

    /// Returns the name of the step for each start of one, in order.
    fn begun(&self) -> Vec<&str> {
        self.named("task.award").iter().filter_map(|span| span.text("agent.task.step")).collect()
    }
}

/// Runs a replica in a child. The first replica submits the tasks.
fn serve(tasks: &[&str]) {
    let given = std::env::var(REPLICA).unwrap();
    let words: Vec<&str> = given.split(' ').collect();
    let tasks = if words[0] == "0" { tasks } else { &[] };
    let tasks = tasks.iter().map(|id| (*id).to_owned());
    let serving = example::serve(words[0].parse().unwrap(), &words[1..], tasks);
    tokio::runtime::Runtime::new().unwrap().block_on(serving).unwrap();
}

fn start(replica: usize, addresses: &str, folder: &Path, collector: &Collector) -> ChildProcess {
    let mut child = process::child();
    child.env(REPLICA, format!("{replica} {addresses}")).current_dir(folder);
    child.env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint());
    ChildProcess::spawn(child.env("OTEL_METRICS_EXPORTER", "none").stdout(Stdio::null()))
}

/// Signals the leader 1.5 s into the second step. `None` in a child.
fn run(signal: Signal) -> Option<Run> {
    if process::is_child() {
        serve(&["trip"]);
        return None;
    }

    let (collector, folder) = (Collector::start(), tempfile::tempdir().unwrap());
    let addresses = [(); 3].map(|()| ports::free()).join(" ");
    let start = |replica| start(replica, &addresses, folder.path(), &collector);
    let replicas: Vec<_> = (0..3).map(start).collect();

    let find =
        |key, value| collector.spans().into_iter().find(|span| span.text(key) == Some(value));
    let begun = wait_for("the second step begins", || find("agent.task.step", "write"));
    let leader: usize = begun.text("raft.node.id").unwrap()["tasks-".len()..].parse().unwrap();
    let middle = UNIX_EPOCH + Duration::from_nanos(begun.start) + Duration::from_millis(1500);
    std::thread::sleep(middle.duration_since(SystemTime::now()).unwrap_or_default());

    let db = rusqlite::Connection::open(folder.path().join("data/tasks.db")).unwrap();
    let fence = || db.query_row("SELECT newest FROM raft_fence", (), |row| row.get::<_, i64>(0));
    let old_fence = fence().unwrap();
    let signalled = UNIX_EPOCH.elapsed().unwrap().as_nanos().try_into().unwrap();
    control::signal(replicas[leader].pid(), signal);

    wait_for("a successor", || collector.spans().iter().any(|span| span.name == "task.resume"));
    assert!(fence().unwrap() > old_fence, "it enters the fence before it reads the task");
    wait_for("the task is done", || find("agent.task.outcome", "done"));

    let mut spans = collector.spans();
    spans.retain(|span| span.name.starts_with("task."));
    spans.sort_by_key(|span| span.start);
    assert!(
        spans.iter().all(|span| span.trace_id == begun.trace_id && !span.is_error),
        "{spans:#?}"
    );

    let mut answers = db.prepare("SELECT answer FROM answers ORDER BY rowid").unwrap();
    let answers = answers.query_map((), |row| row.get(0)).unwrap().map(Result::unwrap).collect();
    let run = Run { spans, signalled, answers };
    let counts =
        ["task.step", "task.wait", "task.resume", "task.report"].map(|name| run.named(name).len());
    assert_eq!((counts, run.answers.len()), ([3, 1, 1, 1], 3), "{:#?}", run.spans);
    Some(run)
}

#[test]
fn after_a_kill_only_the_running_step_is_repeated_and_the_gap_is_the_outage() {
    let Some(run) = run(Signal::KILL) else { return };
    assert_eq!(run.begun(), ["research", "write", "write", "review"]);
    assert!(run.answers[0] != run.answers[1] && run.answers[1] == run.answers[2]);

    let (wait, again) = (run.named("task.wait")[0], run.named("task.award")[2]);
    let apart = Duration::from_nanos(wait.start.abs_diff(run.signalled));
    assert!(apart < Duration::from_secs(1), "the wait begins {apart:?} from the kill");
    assert!(run.signalled < wait.end && wait.end <= again.start);
}

#[test]
fn after_sigterm_the_running_step_commits_and_is_not_repeated() {
    let Some(run) = run(Signal::TERM) else { return };
    assert_eq!(run.begun(), ["research", "write", "review"]);
    assert!(run.answers[0] == run.answers[1] && run.answers[1] != run.answers[2]);
    assert!(run.named("task.wait")[0].start > run.signalled, "the drain is no outage");
}

#[test]
#[ignore = "takes 20 s"]
fn a_step_that_aborts_its_process_gives_up_and_the_queue_goes_on() {
    if process::is_child() {
        return serve(&["fatal", "trip"]);
    }
    let collector = Collector::start();
    let folder = tempfile::tempdir().unwrap();
    let addresses = [(); 3].map(|()| ports::free()).join(" ");
    let start = |replica| start(replica, &addresses, folder.path(), &collector);
    let mut replicas: Vec<_> = (0..3).map(start).collect();

    let mut aborts = 0;
    let report = wait_for("a task fails", || {
        for (replica, child) in replicas.iter_mut().enumerate() {
            if child.exit_status().is_some() {
                aborts += 1;
                *child = start(replica);
            }
        }
        assert!(aborts <= 3, "the step runs beyond its limit");
        collector.spans().into_iter().find(|span| span.text("agent.task.outcome") == Some("failed"))
    });
    assert_eq!((report.text("agent.task.id"), aborts), (Some("fatal"), 3));

    // An abort can lose the other task's last spans, so ask the database.
    let db = rusqlite::Connection::open(folder.path().join("data/tasks.db")).unwrap();
    let answers = || db.query_row("SELECT count(*) FROM answers", (), |row| row.get::<_, i64>(0));
    wait_for("the other task is done", || answers().unwrap() == 3);
}

#[test]
fn the_guide_shows_the_task_and_it_has_at_most_50_lines() {
    let example = include_str!("../../examples/task.rs");
    let task =
        &example[example.find("const STEPS").unwrap()..example.find("\n/// Stands").unwrap()];
    let lines = task.lines().filter(|line| !line.is_empty()).count();
    assert!(lines <= 50, "{lines} lines");
    assert!(include_str!("../../docs/agents.md").contains(task));
}
