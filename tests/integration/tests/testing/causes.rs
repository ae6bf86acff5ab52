//! An error keeps its causes: all of them in the log, and the root cause in the status.

use std::fmt;

use hustings::elector::{LossCause, OutdatedFence};
use hustings::event::LeadershipEnd;
use hustings::jobs::{Job, Jobs};
use hustings::message::CallError;
use hustings::testing::TestCluster;
use hustings::{BoxError, GiveUp, LeadError, Leadership};
use tokio::time::sleep;

use super::jobs::SECOND;
use crate::support::log;

const ROOT: &str = "relation digests does not exist";

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Wrapper(String, #[source] BoxError);

fn chain(messages: &[String]) -> BoxError {
    match messages {
        [outer, rest @ ..] if !rest.is_empty() => Wrapper(outer.clone(), chain(rest)).into(),
        root => root.concat().into(),
    }
}

fn db_error() -> BoxError {
    Wrapper("db error".into(), ROOT.into()).into()
}

/// Returns error chains too long to fit in the status. `name` makes them unique in the shared log.
fn long_chains(name: &str) -> [Vec<String>; 3] {
    let layers = (10..40).map(|layer| format!("{name} failed in layer {layer}"));
    let query = format!("{name} failed in {}", "é".repeat(500));
    [
        layers.chain([ROOT.into()]).collect(),
        vec![query.clone(), ROOT.into()],
        vec![query, format!("{ROOT} {}", "x".repeat(2000))],
    ]
}

async fn failure_of(
    work: impl Fn(Leadership) -> BoxError + Clone + Send + Sync + 'static,
) -> String {
    let work = move |lead| std::future::ready(Err(work(lead)));
    let cluster = TestCluster::builder(1).start(work).await.unwrap();
    let elector = cluster.elector("node-0");
    sleep(10 * SECOND).await;
    elector.status().await.work.unwrap().last_failure.unwrap().message
}

fn assert_kept(shown: &str, messages: &[String]) {
    assert!(shown.len() <= 256 && shown.contains(ROOT), "{shown}");
    assert!(log::all().contains(&messages.join(": ")), "the log lacks the whole of {shown}");
}

#[tokio::test(start_paused = true)]
async fn each_cause_is_shown_once() {
    let expected = format!("db error: {ROOT}");
    assert_eq!(failure_of(|_| db_error()).await, expected);
    assert_eq!(failure_of(|_| GiveUp::new(db_error()).into()).await, expected);

    let quoting = failure_of(|_| Wrapper("load: db error".into(), db_error()).into()).await;
    assert_eq!(quoting, format!("load: {expected}"));

    // This is what a `main` that returns the error prints.
    let returned = format!("{:?}", LeadError::Work(db_error()));
    assert_eq!(returned, format!("the work failed: {expected}"));
}

/// Returns the root cause that `anyhow` and `eyre` both print.
fn root_cause<E: std::error::Error + Send + Sync + 'static>(error: impl Fn() -> E) -> String {
    let root = anyhow::Error::from(error()).context("outer").root_cause().to_string();
    assert_eq!(eyre::Report::from(error()).root_cause().to_string(), root);
    root
}

#[test]
fn the_root_cause_has_the_original_text() {
    assert_eq!(root_cause(|| GiveUp::new(ROOT)), ROOT);
    assert_eq!(root_cause(|| GiveUp::new(db_error())), ROOT);
    assert_eq!(root_cause(|| GiveUp::new(GiveUp::new(ROOT))), ROOT);
    assert_eq!(root_cause(|| GiveUp::new(anyhow::anyhow!(ROOT))), ROOT);

    let ends = LeadershipEnd::ALL.iter().copied().map(LossCause::Ended);
    for cause in ends.chain([
        LossCause::LeaseLapsed,
        LossCause::Resigning,
        LossCause::Transferring,
        LossCause::ShuttingDown,
        LossCause::WorkEnded,
        LossCause::WorkStalled,
        LossCause::Stopped,
        LossCause::DrainLimit,
    ]) {
        assert_eq!(root_cause(|| cause), cause.to_string());
    }

    let with_text = [CallError::Unreachable, CallError::Tls, CallError::Malformed];
    let with_text = with_text.map(|variant| variant(ROOT.to_owned()));
    for error in
        [CallError::Timeout, CallError::Refused, CallError::Closed].iter().chain(&with_text)
    {
        assert_eq!(root_cause(|| error.clone()), error.to_string());
    }

    {
        let refused = hustings::agent::StepError::FenceRefused;
        assert_eq!(root_cause(|| refused), refused.to_string());
    }
}

#[test]
fn the_root_cause_of_a_refused_token_has_the_reason() {
    for (fence, reason) in [(1, "is outdated"), (3, "another cluster"), (u64::MAX, "implausible")] {
        let root = root_cause(|| OutdatedFence { fence, newest: 2 });
        assert!(root.contains(reason), "{root}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_root_cause_that_anyhow_repeats_is_reported_once() {
    let work = |lead: Leadership| {
        lead.fail(anyhow::Error::from(GiveUp::new("key: expired")).context("load"));
        "a later error".into()
    };
    assert_eq!(failure_of(work).await, "load: key: expired");
}

#[tokio::test(start_paused = true)]
async fn a_reported_failure_has_its_causes() {
    struct LikeAnyhow;
    impl fmt::Display for LikeAnyhow {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            if f.alternate() { write!(f, "db error: {ROOT}") } else { f.write_str("db error") }
        }
    }

    let reports: [fn(Leadership); 2] =
        [|lead| lead.fail(LikeAnyhow), |lead| lead.fail_with(db_error())];
    for report in reports {
        let work = move |lead| {
            report(lead);
            "a later error".into()
        };
        assert_eq!(failure_of(work).await, format!("db error: {ROOT}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_error_of_the_work_keeps_its_root_cause() {
    log::start();
    for messages in long_chains("the work") {
        let returned = messages.clone();
        assert_kept(&failure_of(move |_| chain(&returned)).await, &messages);
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_error_of_a_job_keeps_its_root_cause() {
    log::start();
    for messages in long_chains("a job") {
        let returned = messages.clone();
        let job =
            Job::scheduled("digest", "5s", move |_, _| std::future::ready(Err(chain(&returned))));
        let jobs = Jobs::new([job]).unwrap();
        let cluster = TestCluster::builder(1).start(move |lead| jobs.run(lead)).await.unwrap();
        sleep(30 * SECOND).await;

        let status = cluster.elector("node-0").status().await;
        assert_kept(status.jobs[0].error.as_ref().unwrap(), &messages);
        assert_kept(&status.work.unwrap().last_failure.unwrap().message, &messages);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_step_is_logged_with_its_causes() {
    use hustings::agent::{Retry, Task};

    log::start();
    let (cluster, mut commits) = super::jobs::start(TestCluster::builder(1), SECOND).await;
    let lead = commits.next(&cluster).await.lead;

    let task = Task::announce("ticket");
    let step = async |_| Err::<(), _>(db_error());
    let _ =
        task.attempt_stored(&lead, "store", Retry::times(0), async |_| Ok(()), step).await.unwrap();

    let lines = log::lines(|line| line.name == "agent.task.step_failed");
    assert!(lines.iter().any(|line| line.field("error").contains(ROOT)));
}
