//! An elector's default telemetry: [`Spans`] for the global providers, unless one of the
//! application's observers already feeds a `Spans` or a `Metrics`.
//!
//! A second one would record everything twice. As the `Propagator`, this also supplies the trace
//! context of outgoing requests, from whichever `Spans` is in use.

use super::spans::{Reservations, Spans, SpansBuilder};
use super::{Metrics, last_event};
use crate::host::sync::{Arc, Mutex, MutexGuard};
use crate::observe::observer::{
    InternalNotice, Notice, Observer, Propagator, Reservation, Reserver,
};
use crate::observe::reports::Report;
use crate::raft::event::Event;
use crate::raft::message::{Identity, RequestId};
use crate::raft::types::{GroupId, Time, TraceContext};

/// The default observer and propagator. It must run last: it checks what the other observers did
/// with an event, and so also finds a `Spans` inside a closure or a wrapper.
#[derive(Clone)]
pub(crate) struct Automatic(Arc<Mutex<State>>);

/// Applies the elector's settings to the default builder.
type Configure = Box<dyn FnOnce(SpansBuilder) -> SpansBuilder + Send>;

struct State {
    configure: Option<Configure>,
    /// The notices that arrived before the first event, which decides which `Spans` to use.
    early_notices: Vec<Notice>,
    spans: Option<Spans>,
    /// The metrics of `/metrics`, until the default `Spans` takes them over.
    page: Option<Metrics>,
    reservations: Arc<Reservations>,
    /// Whether `spans` belongs to the application, whose observer feeds it.
    is_adopted: bool,
    /// False if the application's observer already passes notices to `spans`.
    forwards_notices: bool,
}

impl Automatic {
    pub(crate) fn new(
        configure: impl FnOnce(SpansBuilder) -> SpansBuilder + Send + 'static,
    ) -> Automatic {
        let configure: Option<Configure> = Some(Box::new(configure));
        let state = State {
            configure,
            early_notices: Vec::new(),
            spans: None,
            page: None,
            reservations: Arc::new(Reservations::new()),
            is_adopted: false,
            forwards_notices: true,
        };
        Automatic(Arc::new(Mutex::new(state)))
    }

    /// Feeds `page` too, whoever records the member's other metrics.
    #[cfg(feature = "service")]
    pub(crate) fn feed(&self, page: Metrics) {
        self.state().page = Some(page);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl State {
    /// Builds the default `Spans`, once. `is_measured`: the application already feeds a `Metrics`.
    fn start(&mut self, who: &Identity, is_measured: bool) {
        let Some(configure) = self.configure.take() else { return };
        let builder = configure(default_builder(who).implicit());
        #[cfg(feature = "service")]
        let builder = builder.mirror_metrics(self.page.take_if(|_| !is_measured));
        let mut spans = if is_measured { builder.without_metrics() } else { builder }.build();
        self.early_notices.iter().for_each(|notice| spans.notice(notice));
        self.reservations.configure(&spans);
        self.spans = Some(spans);
    }

    /// Uses the application's `Spans` in place of the default one.
    fn adopt(&mut self, mut spans: Spans) {
        // An observer that is a closure gives `spans` no notices, so they are forwarded here.
        self.forwards_notices = !spans.gets_notices();
        if self.forwards_notices {
            self.early_notices.iter().for_each(|notice| spans.notice(notice));
        }
        self.reservations.configure(&spans);
        (self.configure, self.spans, self.is_adopted) = (None, Some(spans), true);
    }

    /// Records the event in the default `Spans`, unless the application's has done so.
    fn record(&mut self, event: &Event) {
        // A `Spans` or a `Metrics` that has recorded this event has left a note in last_event.rs.
        let (spans, is_measured) = last_event::take_recorders(event);
        if let Some(spans) = spans.as_ref().and_then(Spans::upgrade) {
            return self.adopt(spans);
        }

        self.start(&event.who, is_measured);
        if let Some(spans) = &self.spans {
            spans.record(event);
        }
    }
}

impl Observer for Automatic {
    fn observe(&mut self, event: &Event) {
        let state = &mut *self.state();
        let is_first = state.spans.is_none();
        if !state.is_adopted {
            state.record(event);
        }

        if let Some(page) = &state.page {
            if is_first {
                state.early_notices.iter().for_each(|notice| page.record_notice(notice));
            }
            page.record(event);
        }
    }

    fn export_open_spans(&mut self, now: Time) -> Time {
        self.state().spans.as_mut().map_or(Time::NEVER, |spans| spans.export_open_spans(now))
    }

    fn notice(&mut self, notice: &Notice) {
        // No event follows a failed start.
        if let Notice::Internal(InternalNotice::Report(report)) = notice
            && matches!(report.content, Report::StartFailed(_))
        {
            self.state().start(&report.who, true);
        }

        if let State { page: Some(page), spans: Some(_), .. } = &*self.state() {
            page.record_notice(notice);
        }

        match &mut *self.state() {
            State { forwards_notices: false, .. } => {}
            State { spans: Some(spans), .. } => spans.notice(notice),
            State { early_notices, .. } => early_notices.push(notice.clone()),
        }
    }
}

impl Propagator for Automatic {
    fn request(&mut self, group: &GroupId, id: RequestId) -> TraceContext {
        self.state().spans.as_ref().map_or(TraceContext::NONE, |spans| spans.request(group, id))
    }

    fn election(&mut self, group: &GroupId) -> TraceContext {
        self.state().spans.as_ref().map_or(TraceContext::NONE, |spans| spans.election(group))
    }

    fn is_tracing(&mut self, group: &GroupId) -> bool {
        self.state().spans.as_mut().is_none_or(|spans| spans.is_tracing(group))
    }

    fn reserver(&mut self) -> Option<Arc<dyn Reserver>> {
        Some(self.state().reservations.clone())
    }

    fn set_reservation(&mut self, group: &GroupId, ids: Option<Reservation>) {
        if let Some(spans) = &mut self.state().spans {
            spans.set_reservation(group, ids);
        }
    }
}

/// After `telemetry::init`, each member gets providers of its own, as from `Exporter::spans_for`.
fn default_builder(_who: &Identity) -> SpansBuilder {
    #[cfg(feature = "otlp")]
    if let Some(builder) = super::otlp::default_spans(_who.cluster.as_str(), _who.node.as_str()) {
        return builder;
    }
    Spans::builder()
}
