//! An observer that turns the events of one node into traces, for all of its groups.
//!
//! `calls` has the voter's span of a vote. `elections` and `requests` have the candidate's spans.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use opentelemetry::trace::{Span, Tracer, TracerProvider};

use crate::host::clock::Anchor;
use crate::host::debug::debug_in_one_line;
use crate::host::sync::{Arc, Mutex};
use crate::observe::observer::log::Log;
use crate::observe::observer::{
    InternalNotice, Notice, Observer, Propagator, Reservation, Reserver, UnlistedAddresses,
};
use crate::observe::reports::Report;
use crate::raft::event::{Event, EventKind};
use crate::raft::message::RequestId;
use crate::raft::types::{GroupId, NodeId, Time, TraceContext};
use crate::telemetry::Metrics;
use crate::telemetry::last_event::{self, WeakSpans};
use crate::telemetry::setup_check::{Origin, SetupCheck};

mod application;
mod budget;
mod calls;
mod elections;
mod group;
mod handover;
mod heartbeats;
mod late;
mod leaderless;
mod recorder;
mod records;
mod reports;
mod requests;
mod reserver;
mod source;
mod trace;
mod tree;
mod waits;
mod writes;

use group::Group;
pub(super) use reserver::Reservations;
#[cfg(feature = "otlp")]
pub(super) use source::Provider;
use source::Source;
use tree::{Clocks, Tree};

/// Turns the events of one node into spans, log lines and [`Metrics`], and gives its requests their
/// trace context.
///
/// An elector has one by default. Build one for another provider or other settings, and give it to
/// [`ElectorBuilder::telemetry`](crate::ElectorBuilder::telemetry).
///
/// Clones share their state, so that one can be the node's observer and another its propagator.
/// Each node needs its own `Spans`, which serves all of its groups.
///
/// Spans go to the provider given to [`SpansBuilder::provider`], or else to the global one. That
/// may be installed later: it is looked up for each trace. Without a provider, contexts are
/// [`TraceContext::NONE`], events are still logged, and one log line reports the missing provider.
///
/// Memory is bounded: a group has at most 1024 open spans, and a span ends after ten minutes
/// without activity. Dropping the last clone ends each open span at its last activity.
///
/// ```
/// use hustings::observer::{Observer, Propagator};
/// use hustings::telemetry::Spans;
///
/// let spans = Spans::builder().peers([("planner-1", "https://planner-1:7300")]).build();
/// let (observer, propagator): (Box<dyn Observer>, Box<dyn Propagator>) = (Box::new(spans.clone()), Box::new(spans));
/// # let _ = (observer, propagator);
/// ```
#[derive(Clone)]
pub struct Spans {
    shared: Arc<Shared>,
}

debug_in_one_line!(Spans);

/// A builder for [`Spans`], from [`Spans::builder`].
#[must_use]
pub struct SpansBuilder {
    source: Source,
    clocks: Clocks,
    setup: Setup,
    metrics: Option<Metrics>,
    is_implicit: bool,
    writes_log: bool,
}

/// The limit on backdating a span's start, because a viewer's search misses spans that began long
/// ago. The true durations are attributes.
const BACK_DATED_MAX: Duration = Duration::from_hours(1);

/// The default rate limit on traced elections, per group: [`SpansBuilder::elections_per_minute`].
pub const ELECTIONS_PER_MINUTE: u32 = 30;

#[derive(Debug)]
struct Shared {
    metrics: Option<Metrics>,
    source: Source,
    setup: Arc<Setup>,
    clocks: ClocksDebug,
    groups: Mutex<HashMap<GroupId, Box<Group>>>,
    /// The earliest `Time` at which a group may have open spans to export.
    export_due: AtomicU64,
    setup_check: Arc<SetupCheck>,
    gets_notices: AtomicBool,
    /// Whether it is an elector's default, which the application did not ask for.
    is_implicit: bool,
    writes_log: bool,
    log: Mutex<Log>,
}

/// The settings that every group reads.
#[derive(Debug)]
struct Setup {
    addresses: BTreeMap<String, Address>,
    /// The driver's newest announcement, which overrides `addresses`.
    unlisted: Mutex<Option<UnlistedAddresses>>,
    service_prefix: String,
    rpc_system: String,
    elections_per_minute: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Address {
    host: String,
    port: Option<u16>,
}

impl Setup {
    fn address(&self, node: &NodeId) -> Option<Address> {
        let unlisted = self.unlisted.lock().as_ref().and_then(|lookup| (lookup.0)(node));
        match unlisted {
            Some(text) => Some(Address::parse(&text)),
            None => self.addresses.get(node.as_str()).cloned(),
        }
    }

    /// The `service.name` of another member.
    fn service(&self, node: &NodeId) -> String {
        format!("{}{node}", self.service_prefix)
    }
}

#[derive(Clone)]
struct ClocksDebug(Clocks);

impl fmt::Debug for ClocksDebug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Clocks")
    }
}

impl Default for Spans {
    fn default() -> Self {
        Spans::new()
    }
}

impl Spans {
    /// Creates `Spans` with the global providers, the system clocks and no peer addresses.
    #[must_use]
    pub fn new() -> Spans {
        Spans::builder().build()
    }

    /// Returns a builder with the defaults of [`Spans::new`].
    pub fn builder() -> SpansBuilder {
        SpansBuilder {
            source: Source::Global,
            clocks: Arc::new(Anchor::now),
            setup: Setup {
                addresses: BTreeMap::new(),
                unlisted: Mutex::default(),
                service_prefix: String::new(),
                rpc_system: "hustings".to_owned(),
                elections_per_minute: ELECTIONS_PER_MINUTE,
            },
            metrics: Some(Metrics::new()),
            is_implicit: false,
            writes_log: true,
        }
    }

    /// Turns `event` into spans, logs and metrics, like [`Observer::observe`] but through `&self`.
    pub fn record(&self, event: &Event) {
        if let Some(metrics) = &self.shared.metrics {
            metrics.record(event);
        }

        let mut groups = self.shared.groups.lock();
        let group = groups
            .entry(event.who.group.clone())
            .or_insert_with(|| Box::new(self.shared.group(&event.who.group)));
        let context = group.record_event(event);
        let root = group.take_newest_root();
        self.shared.schedule_export(group);
        drop(groups);

        let Shared { setup_check, metrics, is_implicit, writes_log, .. } = &*self.shared;
        root.into_iter().for_each(|root| setup_check.record_root(root));
        if matches!(event.kind, EventKind::ElectionStarted { .. } | EventKind::LeaderChanged { .. })
        {
            setup_check.warn(|| metrics.as_ref().is_some_and(Metrics::lacks_provider));
        }

        // Tell the elector's default telemetry, so that it does not record the event again.
        if !is_implicit {
            last_event::note_spans(event, Arc::<Shared>::downgrade(&self.shared));
        }
        if *writes_log {
            self.shared.log.lock().write(event, context);
        }
    }

    /// Returns the trace context of this node's latest election in `group`; [`TraceContext::NONE`]
    /// if there is none.
    #[must_use]
    pub fn election(&self, group: &GroupId) -> TraceContext {
        self.shared
            .groups
            .lock()
            .get(group)
            .map_or(TraceContext::NONE, |group| group.newest_election())
    }

    /// Returns the trace context of the in-flight request `id`; [`TraceContext::NONE`] if unknown.
    #[must_use]
    pub fn request(&self, group: &GroupId, id: RequestId) -> TraceContext {
        self.shared.groups.lock().get(group).map_or(TraceContext::NONE, |group| group.request(id))
    }

    #[cfg(feature = "jobs")]
    pub(super) fn omitted_commit(&self, group: &GroupId) -> Option<crate::raft::record::RecordId> {
        self.shared.groups.lock().get(group)?.omitted_commit()
    }

    /// Runs `action` on the group, unless no event of it has been seen.
    fn with_group(&self, id: &GroupId, action: impl FnOnce(&mut Group)) {
        if let Some(group) = self.shared.groups.lock().get_mut(id) {
            action(group);
            self.shared.schedule_export(group);
            group
                .take_newest_root()
                .into_iter()
                .for_each(|it| self.shared.setup_check.record_root(it));
        }
    }

    /// Whether the observer that feeds it passes notices on.
    pub(super) fn gets_notices(&self) -> bool {
        self.shared.gets_notices.load(Ordering::Relaxed)
    }

    pub(super) fn upgrade(weak: &WeakSpans) -> Option<Spans> {
        Some(Spans { shared: weak.upgrade()?.downcast().ok()? })
    }
}

impl Shared {
    fn schedule_export(&self, group: &Group) {
        self.export_due.fetch_min(group.export_due().0, Ordering::Relaxed);
    }

    fn group(&self, id: &GroupId) -> Group {
        let drops = self.metrics.as_ref().map(|metrics| metrics.drops(id)).unwrap_or_default();
        Group::new(
            Tree::new(self.source.clone(), Arc::clone(&self.clocks.0), drops),
            Arc::clone(&self.setup),
        )
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        for group in self.groups.lock().values_mut() {
            group.abandon();
        }
    }
}

impl Observer for Spans {
    fn observe(&mut self, event: &Event) {
        self.record(event);
    }

    fn export_open_spans(&mut self, now: Time) -> Time {
        let due = &self.shared.export_due;
        if due.load(Ordering::Relaxed) <= now.0 {
            due.store(Time::NEVER.0, Ordering::Relaxed);
            for group in self.shared.groups.lock().values_mut() {
                if group.export_due() <= now {
                    group.export_open(now);
                }
                self.shared.schedule_export(group);
            }
        }
        Time(due.load(Ordering::Relaxed))
    }

    fn notice(&mut self, notice: &Notice) {
        if let Some(metrics) = &self.shared.metrics {
            metrics.record_notice(notice);
        }

        match notice {
            Notice::Internal(InternalNotice::Heartbeat(sample)) => {
                self.with_group(&sample.who.group, |group| group.record_heartbeat(sample));
            }
            Notice::Internal(InternalNotice::Command(command)) => {
                self.with_group(&command.who.group, |group| group.record_command(command));
            }
            Notice::Collective(state) => {
                self.with_group(&state.who.group, |group| group.record_state(state));
            }
            Notice::Internal(InternalNotice::Report(report))
                if matches!(report.content, Report::StartFailed(_)) =>
            {
                self.shared.group(&report.who.group).record_failed_start(report);
            }
            Notice::Internal(InternalNotice::Report(report)) => {
                self.with_group(&report.who.group, |group| group.record_report(report));
            }
            Notice::Internal(InternalNotice::Routine(events)) => {
                self.with_group(&events.who.group, |group| group.announce_routine(events));
            }
            Notice::Internal(InternalNotice::LateRequest(request)) => {
                self.with_group(&request.group, |group| group.announce_late(request));
            }
            Notice::Internal(InternalNotice::Addresses(addresses)) => {
                *self.shared.setup.unlisted.lock() = Some(addresses.clone());
            }
            Notice::Condition(change) if self.shared.writes_log => {
                self.shared.log.lock().write_condition(change);
            }
            Notice::Condition(_) | Notice::Internal(InternalNotice::ElectionTrace(_)) => {}
            Notice::Internal(InternalNotice::Gauges(gauges)) => {
                self.shared.gets_notices.store(true, Ordering::Relaxed);
                gauges.driver_gauges().set_telemetry(self.shared.setup_check.clone());
                #[cfg(any(feature = "jobs", feature = "otel-sdk"))]
                gauges.driver_gauges().set_spans(Arc::<Shared>::downgrade(&self.shared));
            }
        }
    }
}

impl Propagator for Spans {
    fn request(&mut self, group: &GroupId, id: RequestId) -> TraceContext {
        Spans::request(self, group, id)
    }

    fn election(&mut self, group: &GroupId) -> TraceContext {
        Spans::election(self, group)
    }

    fn is_tracing(&mut self, group: &GroupId) -> bool {
        self.shared.groups.lock().get(group).is_none_or(|group| group.is_traced())
    }

    fn reserver(&mut self) -> Option<Arc<dyn Reserver>> {
        let reservations = Reservations::new();
        reservations.configure(self);
        Some(Arc::new(reservations))
    }

    fn set_reservation(&mut self, group: &GroupId, ids: Option<Reservation>) {
        self.with_group(group, |group| group.set_reservation(ids));
    }
}

impl SpansBuilder {
    /// Sends spans to `provider` instead of the global one. With a provider per node whose
    /// `service.name` names the node, a viewer shows who voted; `telemetry::init` sets that up.
    pub fn provider<P, T, S>(mut self, provider: P) -> Self
    where
        P: TracerProvider<Tracer = T> + Send + Sync + 'static,
        T: Tracer<Span = S> + Send + Sync + 'static,
        S: Span + Send + Sync + 'static,
    {
        self.source = Source::Given(Arc::new(provider));
        self
    }

    /// Sets a function that selects the provider for each incarnation of a node.
    #[cfg(feature = "otlp")]
    pub(super) fn providers(
        mut self,
        provider: impl Fn(&crate::raft::message::Identity) -> Option<Provider> + Send + Sync + 'static,
    ) -> Self {
        self.source = Source::ByIdentity(Arc::new(provider));
        self
    }

    #[cfg(feature = "otlp")]
    pub(super) fn service_prefix(mut self, prefix: String) -> Self {
        self.setup.service_prefix = prefix;
        self
    }

    /// Sets the function that reads the node's clock and the wall clock as a pair, once per trace,
    /// to date spans. Use it in tests with virtual time. The default reads both system clocks.
    pub fn anchor(mut self, anchor: impl Fn() -> Anchor + Send + Sync + 'static) -> Self {
        self.clocks = Arc::new(anchor);
        self
    }

    /// Adds the members' addresses (`host:port` or a URL), for `server.address` and `server.port`.
    /// An elector supplies those of the members that were added or moved.
    pub fn peers<N: Into<String>, A: AsRef<str>>(
        mut self,
        peers: impl IntoIterator<Item = (N, A)>,
    ) -> Self {
        self.setup.addresses.extend(
            peers
                .into_iter()
                .map(|(node, address)| (node.into(), Address::parse(address.as_ref()))),
        );
        self
    }

    /// Sets `rpc.system.name`, such as `grpc`. The default is `hustings`.
    pub fn rpc_system(mut self, name: impl Into<String>) -> Self {
        self.setup.rpc_system = name.into();
        self
    }

    /// Limits how many of this node's elections are traced per minute and group, since an isolated
    /// node campaigns several times a second. Bursts may reach twice the limit. The default is
    /// [`ELECTIONS_PER_MINUTE`]; 0 means no limit. Each new leader resets the count.
    ///
    /// An election over the limit is still exported if it is won, fails in a way not seen since the
    /// last leader, or gets past the pre-vote. The last exception has its own limit of the same
    /// size, as has each other candidate that asks this node for a vote. Dropped elections are
    /// logged, and counted in the metric `raft.telemetry.dropped` and in the attribute
    /// `raft.elections.suppressed` of the next exported election.
    pub fn elections_per_minute(mut self, elections: u32) -> Self {
        self.setup.elections_per_minute = elections;
        self
    }

    /// Records metrics with `metrics` instead of the global meter provider.
    pub fn metrics(mut self, metrics: Metrics) -> Self {
        self.metrics = Some(metrics);
        self
    }

    /// Disables metrics.
    pub fn without_metrics(mut self) -> Self {
        self.metrics = None;
        self
    }

    /// Records the metrics in `mirror` too, if there is one.
    #[cfg(feature = "service")]
    pub(crate) fn mirror_metrics(self, mirror: Option<Metrics>) -> Self {
        if let (Some(metrics), Some(mirror)) = (&self.metrics, mirror) {
            metrics.set_mirror(mirror);
        }
        self
    }

    pub(super) fn implicit(mut self) -> Self {
        self.is_implicit = true;
        self
    }

    pub(crate) fn writes_log(mut self, writes_log: bool) -> Self {
        self.writes_log = writes_log;
        self
    }

    /// Builds the [`Spans`].
    #[must_use]
    pub fn build(self) -> Spans {
        let origin = match self.source {
            Source::Global if self.is_implicit => Origin::Default,
            Source::Global => Origin::Global,
            Source::Given(_) => Origin::Given,
            Source::ByIdentity(_) | Source::Nowhere => Origin::Init,
        };

        Spans {
            shared: Arc::new(Shared {
                metrics: self.metrics,
                source: self.source,
                setup: Arc::new(self.setup),
                clocks: ClocksDebug(self.clocks),
                groups: Mutex::default(),
                export_due: AtomicU64::new(Time::NEVER.0),
                setup_check: Arc::new(SetupCheck::new(origin)),
                gets_notices: AtomicBool::new(false),
                is_implicit: self.is_implicit,
                writes_log: self.writes_log,
                log: Mutex::default(),
            }),
        }
    }
}

impl fmt::Debug for SpansBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SpansBuilder")
            .field("addresses", &self.setup.addresses)
            .finish_non_exhaustive()
    }
}

impl Address {
    /// Parses `host:port` or a URL. It never fails, because the result is only used in attributes.
    fn parse(text: &str) -> Address {
        let authority = text.split_once("://").map_or(text, |(_, rest)| rest);
        let authority = authority.split(['/', '?']).next().unwrap_or(authority);
        let authority = authority.rsplit_once('@').map_or(authority, |(_credentials, rest)| rest);
        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !host.ends_with(':') => (host, port.parse().ok()),
            _ => (authority, None),
        };
        let host = if port.is_none() && !authority.starts_with('[') { authority } else { host };
        Address { host: host.trim_start_matches('[').trim_end_matches(']').to_owned(), port }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_split_into_host_and_port() {
        let parsed = |text| {
            let Address { host, port } = Address::parse(text);
            (host, port)
        };
        assert_eq!(parsed("https://planner-0:7300"), ("planner-0".to_owned(), Some(7300)));
        assert_eq!(parsed("10.0.0.1:7300/x"), ("10.0.0.1".to_owned(), Some(7300)));
        assert_eq!(parsed("http://[::1]:7300"), ("::1".to_owned(), Some(7300)));
        assert_eq!(parsed("https://me:secret@planner-0"), ("planner-0".to_owned(), None));
        assert_eq!(parsed("planner-0"), ("planner-0".to_owned(), None));
    }
}
