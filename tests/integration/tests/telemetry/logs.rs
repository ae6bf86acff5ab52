//! Log lines, and the trace and span ids that link them to their spans.

use std::cell::RefCell;
use std::sync::Once;

use hustings::event::{Alarm, EventKind, Outcome};
use hustings::internal::{OPENTELEMETRY_VERSION, TARGET};
use hustings::telemetry::Spans;
use opentelemetry_sdk::trace::SpanData;
use serde_json::Value as Json;
use tracing::Level;
use tracing::subscriber::set_global_default;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

use super::elections::elect;
use super::stage::*;
use crate::support::log::{Buffer, Line};

#[derive(Default)]
pub(crate) struct Lines(Vec<Line>);

thread_local! {
    static CAPTURED: RefCell<Option<Lines>> = const { RefCell::new(None) };
    /// The JSON lines of this thread.
    static WRITTEN: RefCell<Buffer> = RefCell::default();
}

/// Captures lines per thread. The subscriber is global because, with a thread-local one, `tracing`
/// disables a call site for all threads if a thread without a subscriber reaches it first.
pub(crate) struct Listener;

impl<S: tracing::Subscriber> Layer<S> for Listener {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        if event.metadata().target() != TARGET {
            return;
        }
        CAPTURED.with_borrow_mut(|captured| {
            captured.iter_mut().for_each(|it| it.0.push(Line::of(event)));
        });
    }
}

impl Lines {
    pub(crate) fn named(&self, name: &str) -> Vec<Line> {
        self.0.iter().filter(|line| line.name == name).cloned().collect()
    }
}

/// Installs the global subscriber, once.
pub(crate) fn listen() {
    static LISTENING: Once = Once::new();
    LISTENING.call_once(|| {
        let json = tracing_subscriber::fmt::layer()
            .json()
            .flatten_event(true)
            .with_writer(|| WRITTEN.with_borrow(Buffer::clone));
        let subscriber = tracing_subscriber::registry().with(Listener).with(json);
        set_global_default(subscriber).expect("no other subscriber in these tests");
    });
}

/// Returns the lines that `action` logs on this thread.
pub(crate) fn logged_by(action: impl FnOnce()) -> Lines {
    listen();
    CAPTURED.set(Some(Lines::default()));
    WRITTEN.take();
    action();
    CAPTURED.take().expect("set above")
}

/// Returns the lines that `action` logs, as the JSON formatter writes them.
fn json_logged_by(action: impl FnOnce()) -> Vec<Json> {
    logged_by(action);
    let text = WRITTEN.take().text();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns the lines that carry the ids of `span`.
fn lines_of<'a>(span: &SpanData, lines: &'a [Json]) -> Vec<&'a Json> {
    let (trace, id) =
        (span.span_context.trace_id().to_string(), span.span_context.span_id().to_string());
    lines.iter().filter(|line| line["trace_id"] == trace && line["span_id"] == id).collect()
}

/// Emits a cancelled election with an alarm, and the start of a second election.
fn campaign_twice(a: &mut Player) {
    a.start_election(10, 1);
    a.emit(20, EventKind::Alarmed { alarm: Alarm::WrongCluster, about: Some(node("x")) });
    a.end_election(30, Outcome::Cancelled, 1, None);
    a.start_election(40, 2);
}

#[test]
fn a_log_line_has_its_span_ids_fields_and_level() {
    let exported = Exported::default();
    let lines = logged_by(|| campaign_twice(&mut Player::new("a", &exported)));

    let started = &lines.named("raft.election.started")[0];
    let root = &exported.named("raft.election")[0];
    assert_eq!(started.fields["trace_id"], root.span_context.trace_id().to_string());
    assert_eq!(started.fields["span_id"], root.span_context.span_id().to_string());
    assert_eq!((started.fields["node"].as_str(), started.fields["term"].as_str()), ("a", "4"));
    assert_eq!(started.level, Level::INFO);
    assert!(started.fields["message"].starts_with("campaign 1 (election timeout"), "{started:?}");
    assert_eq!(lines.named("raft.alarm.raised")[0].level, Level::WARN);
    assert!(lines.named("raft.telemetry.provider_missing").is_empty());
}

#[test]
fn a_missing_provider_is_logged_once_with_the_required_version() {
    if crate::support::process::passed_in_child() {
        return;
    }

    let lines = logged_by(|| {
        campaign_twice(&mut Player::with("a", Spans::builder().anchor(anchor).build()));
    });

    let missing = lines.named("raft.telemetry.provider_missing");
    assert_eq!(missing.len(), 1, "two elections, one line");
    assert_eq!(missing[0].fields["opentelemetry"], OPENTELEMETRY_VERSION);

    let started = lines.named("raft.election.started");
    assert_eq!(started.len(), 2);
    assert!(
        started.iter().all(|line| !line.fields.contains_key("trace_id")),
        "no ids rather than zeros"
    );
}

/// An operator navigates from a refused vote in the trace to the voter's log line, and back.
#[test]
fn the_line_of_a_vote_is_found_from_its_span_and_the_span_from_the_line() {
    let exported = Exported::default();
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|name| Player::new(name, &exported));
    let lines = json_logged_by(|| elect(&mut a, &mut b, &mut c));

    let wanted = [("b", "raft.vote.grant", "ok"), ("c", "raft.pre_vote.deny", "leader_alive")];
    for (voter, span, reason) in wanted {
        let span = exported.on(voter, span);
        let answers: Vec<_> = lines_of(&span, &lines)
            .into_iter()
            .filter(|line| line["event"] == "raft.request.answered")
            .collect();
        let [line] = answers[..] else { panic!("{answers:?}") };
        let fields = ["node", "peer", "reason", "level", "target"]
            .map(|key| line[key].as_str().unwrap_or_default());
        assert_eq!(fields, [voter, "a", reason, "INFO", TARGET], "{line}");
        assert!(line["term"].is_i64() && line["message"].is_string(), "{line}");
    }

    // In the other direction, each line's ids match exactly one span, of the same node.
    drop((a, b, c));
    let spans = exported.all();
    let traced: Vec<_> = lines.iter().filter(|line| !line["trace_id"].is_null()).collect();
    assert!(traced.len() > 20, "{} of {} lines have a trace", traced.len(), lines.len());
    for line in traced {
        let named: Vec<_> = spans
            .iter()
            .filter(|span| !lines_of(span, std::slice::from_ref(line)).is_empty())
            .collect();
        let [span] = named[..] else { panic!("{line} leads to {named:?}") };
        assert_eq!(line["node"], text(span, "raft.node.id"));
    }
}
