//! Checks exported agent spans against the table of conventions.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, SystemTime};

use hustings::agent::{
    Activity, Agent, AgentSpan, AgentState, Content, Happening, Price, Prices, Relation, Sender,
    Task, Usage, inject,
};
use hustings::elector::LinkOutcome;
use hustings::internal::conventions::{
    ANY_SPAN, ATTRIBUTES, EVENTS, Entry, METRICS, RESOURCE, SPANS, page,
};
use hustings::types::TraceContext;
use opentelemetry::trace::{SpanKind, Status, TracerProvider};
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider, SpanData};
use tracing_subscriber::Layer as _;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt;

use crate::support::process;

/// Attributes that the `tracing-opentelemetry` layer adds itself.
const OF_THE_LAYER: &[&str] = &["code.", "thread.", "busy_ns", "idle_ns", "target", "level"];

/// Runs `play` under a subscriber with the layer, and gives what it exports.
pub(crate) fn exported(play: impl FnOnce()) -> Vec<SpanData> {
    // Keeps call sites enabled that a thread without a subscriber reaches first.
    crate::telemetry::logs::listen();
    let spans = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(spans.clone()).build();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("agents"));

    // OpenTelemetry logs the first use of a meter without a provider, in whichever test comes first.
    let layer = layer.with_filter(filter_fn(|it| !it.target().starts_with("opentelemetry")));
    tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), play);
    spans.get_finished_spans().expect("spans")
}

pub(super) fn attributes(span: &SpanData) -> BTreeMap<&str, String> {
    let own = span.attributes.iter().map(|pair| (pair.key.as_str(), pair.value.to_string()));
    own.filter(|(key, _)| !OF_THE_LAYER.iter().any(|added| key.starts_with(added))).collect()
}

pub(super) fn named<'s>(spans: &'s [SpanData], name: &str) -> &'s SpanData {
    spans.iter().find(|span| span.name == name).unwrap_or_else(|| panic!("no {name} in {spans:#?}"))
}

/// Emits every agent span, event and attribute, except those of `task.wait` and `task.step`.
pub(crate) fn play_all() {
    let writer = Agent::new("writer").id("w-1").version("1.4").role("worker").conversation("c-7");
    let writer = writer.recording(|_, text| Some(text.replace("secret-number", "****")));
    let price = Price { input: 1.0, output: 2.0, cached_input: None };
    let prices = Prices::new("EUR", [("small", price)]).expect("prices");
    let usage = Usage {
        input_tokens: 900,
        output_tokens: 120,
        cached_input_tokens: 300,
        reasoning_tokens: 40,
    };
    writer.workflow("trip").in_scope(|| writer.call().failed("timeout"));
    let work = writer.invoke();
    let other = TraceContext { trace_id: 7, span_id: 8, flags: 1 };
    for relation in [Relation::TriggeredBy, Relation::ResumedFrom, Relation::DelegatedBy] {
        assert_eq!(work.relate(relation, other), LinkOutcome::Linked);
    }
    let _guard = work.enter();
    writer.plan().tell(Happening::Planned { steps: 3 });
    let tool = writer.tool("pay", "trip-44/pay");
    writer.said(&tool, Content::Arguments, "card secret-number 2222");
    writer.said(&tool, Content::Result, "paid");
    let chat = writer.chat("openai", "small");
    writer.said(&chat, Content::Prompt, "who pays?");
    writer.said(&chat, Content::Instructions, "be brief");
    writer.answered(&chat, "secret-number does", "stop");
    writer.wrote_cache(&chat, 200);
    chat.used(usage);
    chat.cost(&prices.cost("small", usage).expect("a price"));
    for happening in [
        Happening::ToolCalled { tool: "search", call: "1" },
        Happening::ToolAnswered { tool: "search", call: "1", error: Some("timeout") },
        Happening::Reflected { verdict: "retry" },
        Happening::StateChanged { from: "idle", to: "busy" },
        Happening::Failed { error: "timeout" },
    ] {
        work.tell(happening);
    }
    drop(writer.wait("approval"));
    let task = Task::announce("trip-44");
    drop(task.compensating("reserve").award("book", "writer"));
    drop(task.resume("planner-0/fence 4/book"));
    drop(task.report("done"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let _inside = runtime.enter();
    drop(writer.publish(&AgentState::new(Activity::Idle)));
}

#[test]
fn agent_spans_match_the_conventions_table() {
    let spans = exported(play_all);
    let entry = |table: &'static [Entry], name: &str| {
        let found = table.iter().find(|entry| name.split(' ').next() == Some(entry.name));
        found.unwrap_or_else(|| panic!("{name} is not in the table"))
    };
    let mut seen = BTreeSet::new();
    let mut note = |entry: &Entry, key: &str| {
        let is_known = entry.attributes.contains(&key) || ANY_SPAN.contains(&key);
        assert!(is_known, "{key} of {} is not in the table", entry.name);
        seen.insert((entry.name, key.to_owned()));
        seen.insert(("any", key.to_owned()));
    };
    for span in &spans {
        let of_span = entry(SPANS, &span.name);
        attributes(span).keys().for_each(|key| note(of_span, key));
        for event in &span.events.events {
            let of_event = entry(EVENTS, &event.name);
            event.attributes.iter().for_each(|pair| note(of_event, pair.key.as_str()));
        }
    }
    // `task.wait` goes to the global provider, and has its own test below. `task.step` needs a
    // leadership, and is tested in `steps.rs`.
    let played = SPANS
        .iter()
        .chain(EVENTS)
        .filter(|entry| !["task.wait", "task.step"].contains(&entry.name));
    let promised = played.flat_map(|entry| entry.attributes.iter().map(|key| (entry.name, *key)));
    for (name, key) in promised.chain(ANY_SPAN.iter().map(|key| ("any", *key))) {
        assert!(seen.contains(&(name, key.to_owned())), "no {name} had {key}");
    }
    let known: BTreeSet<&str> = ATTRIBUTES.iter().map(|attribute| attribute.name).collect();
    assert_eq!(known.len(), ATTRIBUTES.len(), "each attribute is explained once");
    let used = SPANS.iter().chain(EVENTS).flat_map(|entry| entry.attributes).chain(ANY_SPAN);
    let resource = Agent::new("writer").id("w-1").version("1.4").role("worker").resource();
    let resource: BTreeSet<&str> = resource.map(|(key, _)| key).collect();
    assert_eq!(resource, RESOURCE.iter().copied().collect());
    let used = used.chain(RESOURCE).chain(METRICS.iter().flat_map(|metric| metric.attributes));
    let used: BTreeSet<&str> = used.copied().chain(["agent.link.type"]).collect();
    assert_eq!(used, known);
}

#[test]
fn the_conventions_page_matches_the_table() {
    let path = crate::support::root().join("src/app/agent/conventions.md");
    if std::env::var_os("HUSTINGS_REWRITE").is_some() {
        std::fs::write(&path, page()).expect("a page");
    }
    let text = std::fs::read_to_string(path).expect("a page");
    assert!(text == page(), "src/app/agent/conventions.md is outdated: set HUSTINGS_REWRITE=1");
}

#[test]
fn spans_are_named_and_linked_as_viewers_need_it() {
    let spans = exported(play_all);
    let chat = named(&spans, "chat small");
    assert_eq!(chat.span_kind, SpanKind::Client);
    assert_eq!(attributes(chat)["agent.cost.amount"], "0.00114");
    assert_eq!(named(&spans, "invoke_workflow trip").span_kind, SpanKind::Internal);
    let failed = spans.iter().find(|span| span.status != Status::Unset).expect("a failure");
    assert_eq!((&*failed.name, &failed.status), ("invoke_agent writer", &Status::error("timeout")));
    let work = spans.iter().find(|span| span.links.links.len() == 3).expect("links");
    let types = work.links.links.iter().map(|link| link.attributes[0].value.to_string());
    assert_eq!(types.collect::<Vec<_>>(), ["triggered_by", "resumed_from", "delegated_by"]);
}

/// The rule removes sensitive content. Without a rule, no content is recorded.
#[test]
fn content_is_recorded_only_through_the_applications_redaction_rule() {
    let spans = exported(play_all);
    assert_eq!(
        attributes(named(&spans, "execute_tool pay"))["gen_ai.tool.call.arguments"],
        r#"{"value":"card **** 2222"}"#
    );
    assert!(!format!("{spans:?}").contains("secret-number"));
    let silent = exported(|| {
        let writer = Agent::new("writer");
        writer.said(&writer.chat("openai", "small"), Content::Prompt, "a secret");
    });
    assert!(!format!("{silent:?}").contains("secret"));
}

/// A successor continues the task's trace from the `traceparent` that the first leader stored.
#[test]
fn a_task_stays_in_its_trace_across_leaders() {
    let mut kept = String::new();
    let first = exported(|| kept = Task::announce("trip-44").traceparent());
    let announced = &named(&first, "task.announce").span_context;
    // Act as the successor, which resumes the task inside an unrelated span.
    let second = exported(|| {
        Agent::new("planner").invoke().in_scope(|| {
            let task = Task::recall("trip-44", &kept);
            drop(task.resume("planner-0/fence 4/book"));
            drop(task.award("book", "writer"));
        });
    });
    let mut headers = HashMap::new();
    Task::recall("trip-44", &kept).inject(&mut headers);
    assert_eq!(
        Sender::of(&headers).context(),
        TraceContext::from_traceparent(&kept).expect("a context")
    );
    for name in ["task.resume", "task.award"] {
        let part = named(&second, name);
        assert_eq!(part.span_context.trace_id(), announced.trace_id());
        assert_eq!(part.parent_span_id, announced.span_id(), "{name}");
    }
    let lost = exported(|| drop(Task::recall("trip-44", "nonsense").report("done")));
    assert_eq!(named(&lost, "task.report").parent_span_id.to_string(), "0000000000000000");
}

/// The span is created when the wait ends, so its start must be backdated.
#[test]
fn a_wait_span_covers_the_whole_wait() {
    if process::passed_in_child() {
        return;
    }
    let spans = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(spans.clone()).build();
    opentelemetry::global::set_tracer_provider(provider);
    let context = TraceContext { trace_id: 5, span_id: 6, flags: 1 };
    let task = Task::recall("trip-44", &String::from(context));
    task.waited("leader", SystemTime::now() - Duration::from_secs(30));
    task.waited("leader", SystemTime::now() + Duration::from_secs(30));
    let spans = spans.get_finished_spans().expect("spans");
    let lasted = |span: &SpanData| span.end_time.duration_since(span.start_time);
    assert!(lasted(&spans[0]).expect("forward") >= Duration::from_secs(30));
    assert!(
        lasted(&spans[1])
            .expect("a clock that was set back ends no span before it began")
            .as_secs()
            < 30
    );
    assert_eq!(spans[0].parent_span_id.to_string(), "0000000000000006");
    let keys: BTreeSet<&str> = attributes(&spans[0]).into_keys().collect();
    assert_eq!(keys, BTreeSet::from(["agent.task.id", "agent.wait.for"]));
}

/// Incoming `tracestate` and baggage are passed on, and the outgoing message keeps its own baggage.
#[test]
fn a_message_carries_the_trace_from_agent_to_agent() {
    let mut headers = HashMap::from([
        ("traceparent".to_owned(), format!("00-{:032x}-{:016x}-01", 0xa, 0xb)),
        ("tracestate".to_owned(), "vendor=x".to_owned()),
        ("baggage".to_owned(), "user=al%20ice;ttl=3,raft.fence.planner.main=7".to_owned()),
    ]);
    let mut meta = serde_json::Map::new();
    meta.insert("baggage".to_owned(), "tenant=b".into());
    let spans = exported(|| {
        let span = Agent::new("writer").invoke();
        let sender = Sender::of(&headers);
        assert!(sender.parents(&span));
        assert_eq!(sender.authorizes(&span, "planner", "main"), LinkOutcome::NoElection);
        inject(&span, &mut meta);
    });
    let span = named(&spans, "invoke_agent writer");
    assert_eq!(span.parent_span_id.to_string(), format!("{:016x}", 0xb));
    assert_eq!(attributes(span)["raft.fence"], "7");
    let on = |key: &str| meta[key].as_str().expect("text").to_owned();
    assert!(on("traceparent").starts_with(&format!("00-{:032x}-", 0xa)));
    assert_eq!(on("tracestate"), "vendor=x");
    let mut members: Vec<_> = on("baggage").split(',').map(str::to_owned).collect();
    members.sort();
    assert_eq!(members, ["raft.fence.planner.main=7", "tenant=b", "user=al%20ice;ttl=3"]);

    // An invalid `traceparent` with oversized baggage gives the span neither a parent nor a link.
    for parent in ["", "00-0-0-00", "00-00000000000000000000000000000000-0000000000000001-01"] {
        headers.insert("traceparent".to_owned(), parent.to_owned());
        headers.insert("baggage".to_owned(), "x".repeat(9000) + "=1");
        let spans = exported(|| {
            let span = Agent::new("writer").invoke();
            let sender = Sender::of(&headers);
            assert!(!sender.parents(&span));
            assert_eq!(
                span.relate(Relation::TriggeredBy, sender.context()),
                LinkOutcome::NoContext
            );
            assert_eq!(sender.authorizes(&span, "planner", "main"), LinkOutcome::NoElection);
        });
        assert_eq!(spans.len(), 1);
    }
}

/// The worker finds the leader's election in the request's baggage, and links its span to it.
#[test]
fn a_worker_links_to_the_election_behind_its_order() {
    let election = format!("00-{:032x}-{:016x}-01", 0xe, 0xf);
    let baggage = format!("raft.fence.planner.main=7,raft.election.planner.main={election}");
    let headers = HashMap::from([("baggage".to_owned(), baggage)]);
    let spans = exported(|| {
        let span = Agent::new("writer").invoke();
        let outcome = Sender::of(&headers).authorizes(&span, "planner", "main");
        assert_eq!(outcome, LinkOutcome::Linked);
        let stranger = Sender::of(&headers).authorizes(&span, "other", "main");
        assert_eq!(stranger, LinkOutcome::NoElection, "a fence from another cluster");
    });
    let span = named(&spans, "invoke_agent writer");
    assert_eq!(span.links.links[0].span_context.trace_id().to_string(), format!("{:032x}", 0xe));
    assert_eq!(attributes(span)["raft.election.id"], "planner/main/7");
}
