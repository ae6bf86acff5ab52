//! An observer that records events in counters and histograms, and exports gauges.

use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

use opentelemetry::global;
use opentelemetry::metrics::MeterProvider;

use crate::host::sync::{Arc, Mutex, OnceLock};
use crate::observe::gauges::requests::WaitRecorder;
use crate::observe::gauges::{DriverGauges, Gauges};
use crate::observe::observer::{InternalNotice, Notice, Observer};
use crate::observe::reports::Report;
use crate::raft::event::Event;
use crate::raft::types::GroupId;

mod cardinality;
mod fold;
mod instruments;
mod observed;
mod stopwatch;

#[cfg(feature = "otlp")]
pub(super) use cardinality::view;
use fold::Fold;
use instruments::Instruments;
pub(crate) use instruments::Provider;
pub(super) use observed::Drops;
use observed::WatchedNode;

/// An observer that records a node's metrics of elections, heartbeats, leases, disk and driver.
///
/// [`Spans`](super::Spans) includes a `Metrics`, so use `Metrics` directly only if you want no
/// traces. Clones share their state. A dropped node is exported once more, as stopped.
///
/// Instruments come from the provider given to [`Metrics::with_provider`], or else from the global
/// provider, which may be installed later: it is looked up for each event and sampled heartbeat.
///
/// Every measurement has the cluster and the node as attributes, and also the group unless it
/// measures the whole driver. Terms, elections and incarnations are never attributes, because their
/// cardinality is unbounded.
///
/// With more than 33 groups, most series appear only when they first count something. These are
/// `raft.elections`, `raft.votes`, `raft.leadership.ends`, `raft.handovers`, `raft.alarms`, the
/// failures in `raft.heartbeats`, and the states in `raft.work.status`.
///
/// If you feed events to a `Metrics` yourself, for example from a closure or a `Node`, it does not
/// know the number of groups, and creates every series at zero. With many groups, pass it to
/// `observer` directly, or raise your provider's cardinality limit. Members that share a provider
/// share that limit. The built-in exporter and `/metrics` allow 32 series for each group.
#[derive(Debug, Clone, Default)]
pub struct Metrics {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// The provider from `Metrics::with_provider`; `None` selects the global one.
    given: Option<Provider>,
    /// The metrics of a second provider, which get the same measurements.
    mirror: OnceLock<Metrics>,
    /// Whether Prometheus scrapes the provider, so that vote counters must start at zero.
    is_scraped: bool,
    groups: Mutex<HashMap<GroupId, GroupMetrics>>,
}

/// One group's state, and the instruments cached for its most recent provider.
struct GroupMetrics {
    fold: Fold,
    gauges: Option<Arc<Gauges>>,
    /// Whether a driver updates the gauges. Otherwise they follow the events.
    attached: bool,
    drops: Arc<Drops>,
    cached: Option<(Provider, Arc<Instruments>)>,
    /// Handlers call this themselves: a burst of waits must not fill the observers' queue.
    wait_recorder: Option<Arc<WaitRecorder>>,
}

impl Metrics {
    /// Creates metrics that use the global meter provider.
    #[must_use]
    pub fn new() -> Metrics {
        Metrics::default()
    }

    /// Creates metrics that use `provider`.
    #[must_use]
    pub fn with_provider(provider: impl MeterProvider + Send + Sync + 'static) -> Metrics {
        Metrics {
            shared: Arc::new(Shared { given: Some(Arc::new(provider)), ..Shared::default() }),
        }
    }

    /// Creates metrics for a `provider` that Prometheus scrapes.
    #[cfg(feature = "service")]
    pub(super) fn scraped(provider: Provider) -> Metrics {
        let shared = Shared { given: Some(provider), is_scraped: true, ..Shared::default() };
        Metrics { shared: Arc::new(shared) }
    }

    /// Updates the metrics from `event`, like [`Observer::observe`] but through `&self`.
    pub fn record(&self, event: &Event) {
        super::last_event::note_metrics(event);
        if let Some(mirror) = self.shared.mirror.get() {
            mirror.record(event);
        }

        let provider = self.provider();
        let mut groups = self.shared.groups.lock();
        let group = self.group(&mut groups, &event.who.group);
        group.ensure_gauges(event);
        if let Some(instruments) = group.instruments(provider) {
            group.fold.record(event, &instruments);
        }
    }

    /// Records everything in `mirror` too. Call it before the first event.
    #[cfg(feature = "service")]
    pub(super) fn set_mirror(&self, mirror: Metrics) {
        let _ = self.shared.mirror.set(mirror);
    }

    pub(super) fn record_notice(&self, notice: &Notice) {
        if let Some(mirror) = self.shared.mirror.get() {
            mirror.record_notice(notice);
        }

        match notice {
            Notice::Internal(InternalNotice::Gauges(gauges)) => self.attach(gauges),
            Notice::Internal(InternalNotice::Heartbeat(sample)) => {
                self.measure(&sample.who.group, |fold, to| fold.sample(sample, to));
            }
            Notice::Internal(InternalNotice::Report(report)) => {
                if let Report::Handover(handover) = &report.content {
                    self.measure(&report.who.group, |fold, to| fold.handover(&handover.reason, to));
                }
            }
            _ => {}
        }
    }

    /// Starts exporting the gauges that a driver updates.
    fn attach(&self, gauges: &Arc<Gauges>) {
        let driver = gauges.driver_gauges();
        cardinality::make_room(driver.groups());

        let provider = self.provider();
        let mut groups = self.shared.groups.lock();
        let group = self.group(&mut groups, &gauges.who().group);
        group.gauges = Some(Arc::clone(gauges));
        group.attached = true;
        group.cached = None;
        group.fold.set_identity(gauges.who());
        if let Some(instruments) = group.instruments(provider)
            && self.shared.is_scraped
            && cardinality::has_room_for_zeros(gauges)
        {
            group.fold.init_votes(&instruments);
        }

        // Warn at the last group. By then `Spans` has registered its check for a tracer provider.
        let is_last = groups.len() == driver.groups();
        drop(groups);
        if is_last
            && !self.shared.is_scraped
            && !(self.lacks_provider() && driver.lacks_tracer_provider())
        {
            cardinality::warn_beyond_limit(driver.groups());
        }
    }

    fn measure(&self, group: &GroupId, record: impl FnOnce(&mut Fold, &Instruments)) {
        let provider = self.provider();
        let mut groups = self.shared.groups.lock();
        let Some(group) = groups.get_mut(group) else { return };
        if let Some(instruments) = group.instruments(provider) {
            record(&mut group.fold, &instruments);
        }
    }

    pub(super) fn drops(&self, group: &GroupId) -> Arc<Drops> {
        Arc::clone(&self.group(&mut self.shared.groups.lock(), group).drops)
    }

    pub(super) fn lacks_provider(&self) -> bool {
        self.shared.given.is_none() && instruments::is_noop(&self.provider())
    }

    fn provider(&self) -> Provider {
        self.shared.given.clone().unwrap_or_else(global::meter_provider)
    }

    fn group<'a>(
        &self,
        groups: &'a mut HashMap<GroupId, GroupMetrics>,
        id: &GroupId,
    ) -> &'a mut GroupMetrics {
        groups.entry(id.clone()).or_insert_with(|| {
            // Lost spans are counted directly and not by events, so a mirror shares the counters.
            let drops = self.shared.mirror.get().map(|mirror| mirror.drops(id));
            GroupMetrics::new(drops.unwrap_or_default())
        })
    }
}

/// The global meter provider that the built-in exporter installed last.
#[cfg(feature = "otlp")]
static BUILT_IN: Mutex<Option<instruments::WeakProvider>> = Mutex::new(None);

/// Installs the built-in exporter's meter provider as the global one.
#[cfg(feature = "otlp")]
pub(super) fn install_built_in(provider: impl MeterProvider + Send + Sync + 'static) {
    let mut built_in = BUILT_IN.lock();
    global::set_meter_provider(provider);
    *built_in = Some(Arc::downgrade(&global::meter_provider()));
}

/// Whether the application has installed `provider`, which is the global one.
#[cfg(all(feature = "service", feature = "agent"))]
pub(super) fn is_of_application(provider: &Provider) -> bool {
    let built_in = BUILT_IN.lock();
    let is_built_in =
        built_in.as_ref().is_some_and(|it| std::ptr::addr_eq(it.as_ptr(), Arc::as_ptr(provider)));
    !is_built_in && !instruments::is_noop(provider)
}

impl GroupMetrics {
    fn new(drops: Arc<Drops>) -> GroupMetrics {
        GroupMetrics {
            fold: Fold::default(),
            gauges: None,
            attached: false,
            drops,
            cached: None,
            wait_recorder: None,
        }
    }

    /// Creates and updates gauges for a node that runs without this crate's driver.
    fn ensure_gauges(&mut self, event: &Event) {
        let same = |gauges: &Arc<Gauges>| {
            gauges.who().node == event.who.node && gauges.who().cluster == event.who.cluster
        };
        if !self.gauges.as_ref().is_some_and(same) {
            self.gauges = Some(Arc::new(Gauges::new(
                Arc::clone(&event.who),
                Arc::new(DriverGauges::default()),
            )));
            self.attached = false;
            self.cached = None;
            self.fold.set_identity(&event.who);
        }
        if let Some(gauges) = self.gauges.as_ref().filter(|_| !self.attached) {
            gauges.set_state(event.role, event.term);
        }
    }

    /// Returns the instruments of `provider`. They are recreated when the provider changes, because
    /// an instrument created before the SDK was installed never records.
    fn instruments(&mut self, provider: Provider) -> Option<Arc<Instruments>> {
        if let Some((known, instruments)) = &self.cached
            && std::ptr::addr_eq(Arc::as_ptr(known), Arc::as_ptr(&provider))
        {
            return Some(Arc::clone(instruments));
        }
        let gauges = self.gauges.as_ref()?;
        let instruments = Instruments::of(&provider);
        instruments.nodes.watch(WatchedNode {
            gauges: Arc::clone(gauges),
            drops: Arc::clone(&self.drops),
            leaderless: Arc::clone(self.fold.leaderless()),
            conditions: Arc::default(),
            work_states: Arc::default(),
        });

        let waits = instruments.request_wait.clone();
        let attributes = observed::group_attributes(gauges.who());
        let recorder = move |waited: Duration| waits.record(waited.as_secs_f64(), &attributes);
        gauges.add_wait_recorder(self.wait_recorder.insert(Arc::new(recorder)));

        self.fold.init_counters(&instruments);
        if cardinality::has_room_for_zeros(gauges) {
            self.fold.init_closed_sets(&instruments);
        }
        self.cached = Some((provider, Arc::clone(&instruments)));
        Some(instruments)
    }
}

impl Observer for Metrics {
    fn observe(&mut self, event: &Event) {
        self.record(event);
    }

    fn notice(&mut self, notice: &Notice) {
        self.record_notice(notice);
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").field("given", &self.given.is_some()).finish_non_exhaustive()
    }
}
