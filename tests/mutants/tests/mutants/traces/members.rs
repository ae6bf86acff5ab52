//! Collects the journals and spans of a simulated cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use hustings::clock::Anchor;
use hustings::event::Event;
use hustings::internal::sim::swarm;
use hustings::internal::sim::swarm::Bias;
use hustings::message::RequestId;
use hustings::observer::journal::Journal;
use hustings::observer::{Notice, Observer, Propagator};
use hustings::telemetry::Spans;
use hustings::types::{GroupId, Time, TraceContext};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SdkTracerProvider;

use super::evidence::{Form, Trace};
use super::otlp::Exporter;
use crate::support::log::Buffer;

/// The wall clock at the start of a run, in Unix nanoseconds.
const BEGINNING: u64 = 1_797_765_238_000_000_000;

/// The events and spans of a member, over all its starts.
#[derive(Clone)]
struct Member {
    events: Arc<Mutex<Vec<Event>>>,
    spans: Exporter,
    provider: SdkTracerProvider,
}

/// A start of a member.
struct Process {
    events: Arc<Mutex<Vec<Event>>>,
    spans: Spans,
}

impl Member {
    fn new() -> Member {
        let spans = Exporter::default();
        let provider = SdkTracerProvider::builder()
            .with_resource(Resource::builder_empty().build())
            .with_span_processor(spans.clone())
            .build();
        Member { events: Arc::default(), spans, provider }
    }

    fn start(&self) -> Process {
        let wall = SystemTime::UNIX_EPOCH + Duration::from_nanos(BEGINNING);
        let spans = Spans::builder()
            .provider(self.provider.clone())
            .anchor(move || Anchor { wall, at: Time::ZERO })
            .without_metrics()
            .build();
        Process { events: Arc::clone(&self.events), spans }
    }
}

impl Observer for Process {
    fn observe(&mut self, event: &Event) {
        lock(&self.events).push(event.clone());
        self.spans.observe(event);
    }

    fn notice(&mut self, notice: &Notice) {
        self.spans.notice(notice);
    }
}

impl Propagator for Process {
    fn request(&mut self, group: &GroupId, id: RequestId) -> TraceContext {
        Propagator::request(&mut self.spans, group, id)
    }

    fn election(&mut self, group: &GroupId) -> TraceContext {
        Propagator::election(&mut self.spans, group)
    }
}

/// The traces of a seed's run, in each form.
pub(crate) fn play(seed: u64, bias: Bias) -> [Trace; 2] {
    let members: Arc<Mutex<BTreeMap<String, Member>>> = Arc::default();
    let known = Arc::clone(&members);
    swarm::observe(seed, bias, move |node| {
        lock(&known).entry(node.to_string()).or_insert_with(Member::new).start()
    });

    let members = std::mem::take(&mut *lock(&members));
    let journals = members.iter().map(|(name, member)| (name.clone(), journal(&member.events)));
    let spans = members.iter().map(|(name, member)| (name.clone(), member.spans.take()));
    [Trace::read(Form::Journals, journals), Trace::read(Form::Spans, spans)]
}

/// Serializes events as a journal.
fn journal(events: &Mutex<Vec<Event>>) -> String {
    let events = lock(events);
    let buffer = Buffer::default();
    let mut journal = Journal::to_writer(buffer.clone(), events.len()).expect("a thread");
    events.iter().for_each(|event| journal.observe(event));
    journal.flush().expect("memory");
    drop(journal);
    buffer.text()
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
