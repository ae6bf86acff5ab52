//! `Task::run` and `Task::take_over` under real leaderships.

use std::assert_matches;
use std::collections::HashMap;
use std::future::pending;
use std::time::{Duration, SystemTime};

use hustings::agent::{Retry, Step, StepError, Task};
use hustings::elector::{Fence, Leadership};
use hustings::transport::memory::MemoryNetwork;
use hustings::{BoxError, Elector};
use opentelemetry::trace::{SpanKind, Status, TracerProvider};
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use tracing_subscriber::layer::SubscriberExt;

use super::spans::{attributes, named};
use crate::support::electors::{first_to_lead, members, node};
use crate::support::waiting::patiently;
use crate::support::{process, virtual_time};

/// Installs global telemetry, and returns a reader of one task's spans.
pub(super) fn record() -> impl Fn(&str) -> Vec<SpanData> {
    let spans = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(spans.clone()).build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("steps"));
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(layer)).unwrap();
    opentelemetry::global::set_tracer_provider(provider);
    move |id| {
        let mut spans = spans.get_finished_spans().unwrap();
        spans.retain(|span| attributes(span).get("agent.task.id").is_some_and(|task| task == id));
        spans
    }
}

fn names(spans: &[SpanData]) -> Vec<&str> {
    spans.iter().map(|span| &*span.name).collect()
}

pub(super) async fn alone() -> (Elector, Leadership) {
    let elector = virtual_time::single(|builder| builder.timing(virtual_time::timing())).await;
    let lead = patiently(elector.campaign()).await.unwrap();
    (elector, lead)
}

fn step_error<T>(result: Result<T, BoxError>) -> StepError {
    *result.err().expect("an error").downcast().expect("a StepError")
}

async fn never(_: Step) -> Result<(), BoxError> {
    pending().await
}

#[tokio::test]
async fn a_step_has_its_fence_key_headers_and_spans() {
    if process::passed_in_child() {
        return;
    }
    let (spans, (_elector, lead), task) = (record(), alone().await, Task::announce("trip"));
    let step = task.run_on(&lead, "book", "hotels", async |step| {
        assert_eq!(names(&spans("trip")), ["task.announce", "task.award"], "begun, and exported");
        Ok(step)
    });
    let (step, mut headers) = (step.await.unwrap(), HashMap::new());
    step.inject(&mut headers);
    assert_eq!((step.fence(), step.key()), (lead.fence(), "trip/book"));
    assert_eq!(headers["idempotency-key"], "trip/book");
    assert_eq!(headers["traceparent"], task.traceparent());
    assert_eq!(Fence::from_carrier("test", "main", step.headers()), Ok(lead.fence()));

    let spans = spans("trip");
    let span = named(&spans, "task.step");
    assert_eq!((&span.span_kind, &span.status), (&SpanKind::Client, &Status::Unset));
    assert_eq!(span.parent_span_id, named(&spans, "task.announce").span_context.span_id());
    for span in [span, named(&spans, "task.award")] {
        let has = attributes(span);
        assert_eq!([&has["agent.task.step"], &has["agent.task.worker"]], ["book", "hotels"]);
        assert_eq!(has["raft.election.id"], format!("test/main/{}", lead.fence()));
    }
}

#[tokio::test]
async fn a_step_that_fails_panics_or_is_dropped_has_an_error_status() {
    if process::passed_in_child() {
        return;
    }
    let (spans, (_elector, lead)) = (record(), alone().await);
    let fails = async |_| Err::<(), _>("refused".into());
    let failed = Task::announce("error").run(&lead, "a", fails).await;
    assert_eq!(failed.unwrap_err().to_string(), "refused");
    let dropped = Task::announce("dropped");
    tokio::select! {
        biased;
        _ = dropped.run(&lead, "a", never) => unreachable!(),
        () = async {} => {}
    }
    let panics = async |_| -> Result<(), BoxError> { panic!("a bug") };
    let panicked = async move { Task::announce("panic").run(&lead, "a", panics).await };
    assert!(tokio::spawn(panicked).await.unwrap_err().is_panic());
    for (id, text) in
        [("error", "refused"), ("dropped", "dropped"), ("panic", "it panicked: a bug")]
    {
        let spans = spans(id);
        let span = named(&spans, "task.step");
        assert_eq!((&span.status, &*attributes(span)["error.type"]), (&Status::error(text), id));
    }
}

#[derive(Debug, thiserror::Error)]
#[error("cannot ask the model")]
struct Unanswered(#[source] BoxError);

#[tokio::test]
async fn every_way_to_run_a_step_records_its_error_and_causes_without_passwords() {
    if process::passed_in_child() {
        return;
    }
    let (spans, (_elector, lead)) = (record(), alone().await);
    let fails = async |_| Err::<(), _>(Unanswered("500 from http://me:s3cret@model".into()).into());
    let (task, retry, save) = (Task::announce("trip"), Retry::times(0), async |_| Ok(()));

    task.run(&lead, "a", fails).await.unwrap_err();
    task.run_on(&lead, "b", "worker", fails).await.unwrap_err();
    drop(task.attempt_stored(&lead, "e", retry, save, fails).await.unwrap());
    drop(task.attempt_stored_on(&lead, "f", "worker", retry, save, fails).await.unwrap());

    let steps = spans("trip").into_iter().filter(|span| span.name == "task.step");
    let statuses: Vec<Status> = steps.map(|span| span.status).collect();
    let expected = Status::error("cannot ask the model: 500 from http://***@model");
    assert_eq!(statuses, vec![expected; 4]);
}

#[tokio::test]
async fn a_long_error_of_a_step_is_shortened_and_keeps_its_root_cause() {
    if process::passed_in_child() {
        return;
    }
    let (spans, (_elector, lead)) = (record(), alone().await);
    let cause = format!("{}: connection refused", "é".repeat(5000));
    let fails = async |_| Err::<(), _>(Unanswered(cause.into()).into());

    Task::announce("trip").run(&lead, "a", fails).await.unwrap_err();

    let status = named(&spans("trip"), "task.step").status.clone();
    let Status::Error { description: text } = status else { panic!("{status:?}") };
    assert!(text.len() <= 256 && text.starts_with("cannot ask the model: "), "{text}");
    assert!(text.ends_with(": connection refused"), "{text}");
}

#[tokio::test]
async fn after_a_request_to_stop_the_step_in_hand_finishes_and_no_other_starts() {
    let ((_elector, lead), task) = (alone().await, Task::announce("trip"));
    let in_hand = task.run(&lead, "a", async |_| {
        lead.resign();
        tokio::task::yield_now().await;
        Ok(7)
    });
    assert_eq!(in_hand.await.unwrap(), 7);
    let next = patiently(task.run(&lead, "b", never)).await;
    assert_matches!(step_error(next), StepError::NotStarted(_));
}

#[tokio::test]
async fn a_lost_lease_ends_the_step_and_the_successor_records_only_the_outage() {
    if process::passed_in_child() {
        return;
    }
    let (spans, network) = (record(), MemoryNetwork::new(1));
    let mut electors = members(&network, 3).await;
    let early = Task::announce("early");
    let (at, old) = first_to_lead(&electors).await;
    early.take_over(&old);
    assert_eq!(names(&spans("early")), ["task.announce"], "the first leader resumes nothing");

    let (task, mut cut_at) = (Task::announce("trip"), None);
    let lost = task.run(&old, "a", async |step| {
        // Long enough that the step's start is not taken for the start of the outage.
        tokio::time::sleep(Duration::from_secs(2)).await;
        network.isolate(&node(at), &[0, 1, 2].map(node));
        cut_at = Some(SystemTime::now());
        never(step).await
    });
    assert_matches!(step_error(patiently(lost).await), StepError::LeaseLost(_));
    assert_eq!(named(&spans("trip"), "task.step").status, Status::error("lease_lost"));

    let (_cut_off, during) = (electors.remove(at), Task::announce("during"));
    let (_, new) = first_to_lead(&electors).await;
    let (began_by, after) = (SystemTime::now(), Task::announce("after"));
    let stored: Task = serde_json::from_str(&serde_json::to_string(&task).unwrap()).unwrap();
    let undated = Task::recall("undated", &task.traceparent());
    for task in [&stored, &during, &after, &undated] {
        task.take_over(&new);
    }
    let trip = spans("trip");
    let wait = named(&trip, "task.wait");
    let early_by = cut_at.unwrap().duration_since(wait.start_time).unwrap_or_default();
    assert!(early_by < Duration::from_secs(1) && wait.start_time < wait.end_time, "{wait:?}");
    assert!(wait.end_time <= began_by, "it ends when the work began");
    let former = format!("n{at}/fence {}", old.fence());
    assert_eq!(attributes(named(&trip, "task.resume"))["agent.task.resumed_from"], former);
    let during = spans("during");
    assert_eq!(names(&during), ["task.announce", "task.wait"]);
    let (announced, waited) = (during[0].end_time, during[1].start_time);
    let apart = announced.duration_since(waited).unwrap_or_else(|error| error.duration());
    assert!(apart < Duration::from_millis(20), "the wait begins with the task: {apart:?}");
    assert_eq!(names(&spans("after")), ["task.announce"]);
    assert_eq!(names(&spans("undated")), ["task.resume"]);
}

#[tokio::test]
async fn after_a_restart_of_all_members_no_gap_is_recorded() {
    if process::passed_in_child() {
        return;
    }
    let (spans, folder) = (record(), tempfile::tempdir().unwrap());
    let task = Task::announce("trip");
    for _start in 0..2 {
        let elector = Elector::builder().cluster("test").node("n0").members(["n0"]);
        let elector = elector.transport(MemoryNetwork::new(1).transport(&node(0)));
        let elector = elector.data_dir(folder.path()).start().await.unwrap();
        task.take_over(&patiently(elector.campaign()).await.unwrap());
        elector.shutdown().await;
    }
    let spans = spans("trip");
    assert_eq!(names(&spans), ["task.announce", "task.resume"]);
    assert!(!attributes(&spans[1]).contains_key("agent.task.resumed_from"));
}

#[test]
fn different_steps_have_different_keys() {
    let key = |task: &str, step: &str| Task::recall(task, "").key(step);
    assert_eq!(key("trip-44", "book"), "trip-44/book");
    assert_ne!(key("a/b", "c"), key("a", "b/c"));
    assert_ne!(key("a", "~2F"), key("a", "/"));
    assert!(key("Zürich\n", "\u{0}").bytes().all(|byte| byte.is_ascii_graphic()));
}
