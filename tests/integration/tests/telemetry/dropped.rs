//! Work that `while_leader` drops: its spans, its report in journals and spans, and `why`.

use std::time::Duration;

use hustings::agent::Agent;
use hustings::elector::{ElectorBuilder, Leadership};
use hustings::transport::memory::MemoryNetwork;
use hustings_trace::internal::explain::{Histories, Review, Wanted, review};
use hustings_trace::{Evidence, Reader, Record};
use opentelemetry::trace::{Status, TracerProvider};
use tracing::Instrument;
use tracing_subscriber::layer::SubscriberExt;

use super::stage::{Exported, text, virtual_spans};
use crate::support::electors::node;
use crate::support::virtual_time::{self, members_with};
use crate::support::waiting::patiently;

#[tokio::test]
pub(crate) async fn work_that_is_dropped_at_the_drain_limit_is_reported() {
    for review in drop_work("drain_limit").await {
        let brief = review.brief();
        assert!(brief.contains("reached its drain limit of 300"), "{brief}");
        assert!(review.advice().contains("`drain_limit`"), "{brief}");
    }
}

#[tokio::test]
pub(crate) async fn work_that_is_dropped_with_its_lease_is_reported() {
    for review in drop_work("lease_lost").await {
        let brief = review.brief();
        assert!(brief.contains("lost its lease"), "{brief}");
        assert!(!review.advice().contains("`tolerate_pauses`"), "no stall was measured: {brief}");
    }
}

/// Drops the first leader's work, and returns what `why` makes of the journals and of the spans.
async fn drop_work(cause: &str) -> [Review; 2] {
    let (exported, application) = (Exported::default(), Exported::default());
    let provider = application.provider();
    let layer = tracing_opentelemetry::layer().with_tracer(provider.tracer("application"));
    let _subscriber = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
    let (network, directory) = (MemoryNetwork::new(1), tempfile::tempdir().expect("a directory"));
    let file = |at: usize| directory.path().join(format!("{at}.journal"));
    let build = |at, builder: ElectorBuilder| {
        let spans = virtual_spans(exported.provider());
        builder
            .timing(virtual_time::timing())
            .drain_limit(Duration::from_millis(300))
            .journal(file(at))
            .telemetry(spans)
    };
    let electors = members_with(&network, 3, build).await;
    let (begin, mut begun) = tokio::sync::mpsc::unbounded_channel();
    for (at, elector) in electors.iter().cloned().enumerate() {
        let begin = begin.clone();
        let work = move |lead: Leadership| {
            let _ = begin.send((at, lead.fence().get()));
            job(lead)
        };
        tokio::spawn(async move { elector.while_leader(work).await });
    }
    let (leader, term) = patiently(begun.recv()).await.expect("work begins");
    assert_eq!(application.one("finished").status, Status::Unset, "a linked span is not kept open");
    match cause {
        "drain_limit" => patiently(electors[leader].shutdown()).await,
        _ => network.isolate(&node(leader), &[node((leader + 1) % 3), node((leader + 2) % 3)]),
    }
    let (next, next_term) = patiently(begun.recv()).await.expect("work begins again");
    for span in [application.one("step"), application.one("chat small")] {
        assert_eq!(span.status, Status::error(format!("work dropped: {cause}")));
        assert_eq!(text(&span, "error.type"), "work_dropped");
    }
    for at in [leader, 3 - leader - next, next] {
        patiently(electors[at].shutdown()).await;
    }
    let own = exported.on(node(leader).as_str(), "raft.work.dropped");
    assert_eq!(own.status, Status::error(format!("work dropped: {cause}")));

    let (mut journals, mut spans) = (Vec::new(), Vec::new());
    for at in 0..3 {
        let lines = std::fs::read(file(at)).expect("a journal");
        Reader::new().read("journal", &lines[..], &mut |read| journals.push(read.expect("a line")));
    }
    exported.all().read(&mut Reader::new(), &mut |read| spans.push(read.expect("a span")));
    [journals, spans].map(|records| {
        let review = why(records, next_term);
        let (json, brief) = (review.to_json(), review.brief());
        let dropped = &json["dropped_work"][0];
        assert_eq!((&dropped["cause"], &dropped["term"]), (&cause.into(), &term.into()), "{json}");
        assert_eq!(dropped["node"], node(leader).as_str());
        let workless = |json: &serde_json::Value| json["workless_s"].as_f64().expect("it is known");
        assert!(
            workless(dropped) > 0.0 && (workless(dropped) - workless(&json)).abs() < 0.1,
            "{json}"
        );
        assert!(brief.contains("Gap: no work for") && !review.is_nothing_to_do(), "{brief}");
        review
    })
}

async fn job(lead: Leadership) -> Result<(), hustings::elector::BoxError> {
    lead.link(&tracing::info_span!("finished"));
    let step = tracing::info_span!("step");
    lead.link(&step);
    let call = async {
        std::future::pending().instrument(Agent::new("writer").chat("openai", "small")).await
    };
    call.instrument(step).await
}

fn why(records: Vec<Record>, term: u64) -> Review {
    let mut histories = Histories::lean();
    records.into_iter().for_each(|record| histories.add(record));
    review(&histories.finish()[0], Wanted::Term(term)).expect("the term is in the evidence")
}
