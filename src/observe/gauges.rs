//! Gauges and counters that metrics read on demand. The driver updates them with atomics on the
//! heartbeat path. They only read the work, through a `WorkProbe`.

mod jobs;
pub(crate) mod peers;
#[cfg_attr(not(all(feature = "jobs", feature = "telemetry")), allow(dead_code))]
pub(crate) mod requests;
#[cfg_attr(not(feature = "telemetry"), allow(dead_code, reason = "only metrics read it"))]
mod work_probe;

pub(crate) use jobs::{JobProblem, JobSummary, StoredTable};
pub(crate) use peers::PeerGauges;
use peers::Peers;
pub(crate) use work_probe::{WorkProbe, WorkReading};

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::host::debug::debug_in_one_line;
use crate::host::sync::{Arc, Mutex, OnceLock};
use crate::observe::conditions::{CertificateReport, Condition};
use crate::observe::telemetry_status::TelemetryStatus;
use crate::raft::event::Role;
use crate::raft::message::{CallError, Identity};
use crate::raft::types::{Term, Time, nanos};

/// The roles, indexed by the value of `Gauges::role`.
const ROLES: [Role; 5] =
    [Role::Follower, Role::PreCandidate, Role::Candidate, Role::Leader, Role::Stopped];

/// Every [`CallError::code`], in the order of the `failed` counters.
const FAILURE_CODES: [&str; 6] =
    ["timeout", "connection_refused", "connection_closed", "unreachable", "tls", "malformed_reply"];

/// The length of `Lag`'s `current` and `previous` windows, each of which keeps its largest lag.
const LAG_WINDOW: Duration = Duration::from_mins(1);

/// The live metrics of one group on one node, such as its role, term and heartbeat counts. The
/// node's event loop updates them without locks or allocations; any thread may read them.
pub struct Gauges {
    who: Arc<Identity>,
    driver_gauges: Arc<DriverGauges>,
    role: AtomicU8,
    term: AtomicU64,
    sent: AtomicU64,
    received: AtomicU64,
    failed: [AtomicU64; FAILURE_CODES.len()],
    leader_contact: AtomicU64,
    /// This field and the next two hold a `Time`, or zero for `None`.
    quorum_contact: AtomicU64,
    lease_end: AtomicU64,
    idle_since: AtomicU64,
    /// `None` for a node that runs without the driver.
    work: Option<Arc<dyn WorkProbe>>,
    peers: Peers,
    wait_recorders: requests::WaitRecorders,
    conditions: Mutex<Option<watch::Receiver<Vec<Condition>>>>,
}

debug_in_one_line!(Gauges, |it| group: it.who.group.as_str(), node: it.who.node.as_str());

/// The gauges of a driver, shared by all of its groups.
#[derive(Default)]
pub struct DriverGauges {
    traffic: Arc<Traffic>,
    /// The number of groups with which the driver started.
    groups: AtomicUsize,
    busy_ns: AtomicU64,
    lag: Lag,
    observers: ObserverBacklog,
    turned_away: AtomicU64,
    has_custom_transport: AtomicBool,
    certificate_end: AtomicU64,
    certificate_threshold_ns: AtomicU64,
    certificate_report: Mutex<CertificateReport>,
    /// Counts changes of `certificate_report`, so that checking for one takes no lock.
    certificate_changes: AtomicU64,
    telemetry: Mutex<Option<Arc<dyn TelemetryProbe>>>,
    journal_error: OnceLock<Arc<Mutex<Option<String>>>>,
    #[cfg(any(all(feature = "jobs", feature = "telemetry"), feature = "otel-sdk"))]
    spans: Mutex<Option<WeakSpans>>,
}

debug_in_one_line!(DriverGauges);

/// The member's `Spans`, whose provider also gets the spans of jobs. This layer cannot name it.
#[cfg(any(all(feature = "jobs", feature = "telemetry"), feature = "otel-sdk"))]
type WeakSpans = std::sync::Weak<dyn std::any::Any + Send + Sync>;

/// Reports whether a member's elections are exported.
pub(crate) trait TelemetryProbe:
    std::fmt::Debug + Send + Sync + std::panic::RefUnwindSafe
{
    fn status(&self) -> TelemetryStatus;

    /// Whether the member's default telemetry has no tracer provider at this moment.
    fn lacks_provider(&self) -> bool;
}

/// Counts the notifications that are queued for the observers, and those dropped because the queue
/// was too long. A slow observer raises these counts, but delays no heartbeat.
#[derive(Debug, Default)]
pub struct ObserverBacklog {
    waiting: AtomicUsize,
    late: AtomicBool,
    /// This field and the next two count dropped samples, dropped events and missed trace contexts.
    samples: AtomicU64,
    events: AtomicU64,
    contexts: AtomicU64,
}

/// Counters of the bytes that a transport has sent and received. Each transport decides what it
/// counts; the built-in transports include their message framing.
#[derive(Debug, Default)]
pub struct Traffic {
    sent: AtomicU64,
    received: AtomicU64,
}

/// Timer lag: how long after its deadline the driver handled a timer.
#[derive(Debug, Default)]
pub struct Lag {
    newest: AtomicU64,
    largest: AtomicU64,
    window_start: AtomicU64,
    current: AtomicU64,
    previous: AtomicU64,
}

impl Gauges {
    pub(crate) fn new(who: Arc<Identity>, driver_gauges: Arc<DriverGauges>) -> Gauges {
        Gauges {
            who,
            driver_gauges,
            role: AtomicU8::new(0),
            term: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
            failed: [const { AtomicU64::new(0) }; FAILURE_CODES.len()],
            leader_contact: AtomicU64::new(0),
            quorum_contact: AtomicU64::new(0),
            lease_end: AtomicU64::new(0),
            idle_since: AtomicU64::new(0),
            work: None,
            peers: Peers::default(),
            wait_recorders: requests::WaitRecorders::default(),
            conditions: Mutex::default(),
        }
    }

    pub(crate) fn with_work(self, work: Arc<dyn WorkProbe>) -> Gauges {
        Gauges { work: Some(work), ..self }
    }

    /// Returns the identity (cluster, group and node) that these gauges describe.
    #[must_use]
    pub fn who(&self) -> &Arc<Identity> {
        &self.who
    }

    /// Returns the gauges of the node's driver, which all of its groups share.
    #[must_use]
    pub fn driver_gauges(&self) -> &Arc<DriverGauges> {
        &self.driver_gauges
    }

    /// The node's current Raft role.
    #[must_use]
    pub fn role(&self) -> Role {
        ROLES.get(usize::from(self.role.load(Ordering::Relaxed))).copied().unwrap_or(Role::Stopped)
    }

    /// The node's current term.
    #[must_use]
    pub fn term(&self) -> Term {
        Term(self.term.load(Ordering::Relaxed))
    }

    /// The number of heartbeats that this node sent to its followers.
    #[must_use]
    #[cfg_attr(not(feature = "telemetry"), allow(dead_code))]
    pub(crate) fn heartbeats_sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// The number of heartbeats received.
    #[must_use]
    pub fn heartbeats_received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    /// The number of sent heartbeats that got no reply, by [`CallError::code`].
    pub fn heartbeats_failed(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        FAILURE_CODES
            .iter()
            .zip(&self.failed)
            .map(|(code, count)| (*code, count.load(Ordering::Relaxed)))
    }

    /// The time since the last contact with a leader, or since the start if there was none; zero
    /// while this node leads with a quorum. `None` if no driver updates these gauges.
    #[must_use]
    #[cfg_attr(not(feature = "telemetry"), allow(dead_code))]
    pub(crate) fn leader_contact_age(&self, now: Time) -> Option<Duration> {
        if self.lease_end().is_some_and(|end| end > now) {
            return Some(Duration::ZERO);
        }
        load_time(&self.leader_contact).map(|contact| now.since(contact))
    }

    /// Returns when this leader was last in contact with a quorum; `None` if it is not the leader.
    #[must_use]
    pub fn quorum_contact(&self) -> Option<Time> {
        load_time(&self.quorum_contact)
    }

    /// Returns when this node's leader lease ends unless renewed; `None` if it has no lease.
    #[must_use]
    pub fn lease_end(&self) -> Option<Time> {
        load_time(&self.lease_end)
    }

    /// Returns when this leader became idle; `None` if it is not the leader, or has not reported
    /// `LeaderIdled`. A leader is idle if it is not running the application's work, and has no
    /// reachable member to hand over to that would run it.
    #[must_use]
    pub fn idle_since(&self) -> Option<Time> {
        load_time(&self.idle_since)
    }

    /// Returns `(voters, voters in contact)`, both including this leader; `(0, 0)` on a non-leader.
    /// A voter is in contact if it was heard from within the minimum election timeout before `now`.
    #[must_use]
    pub fn voters(&self, now: Time) -> (u32, u32) {
        if self.role() != Role::Leader {
            return (0, 0);
        }
        let (voters, in_contact) = self.peers.count(now, PeerGauges::votes);
        (voters + 1, in_contact + 1)
    }

    /// Counts the voters in contact that could vote now, including this leader; 0 on a non-leader.
    #[cfg(any(feature = "telemetry", feature = "sim"))]
    pub(crate) fn able_voters(&self, now: Time) -> u32 {
        if self.role() != Role::Leader {
            return 0;
        }

        let (_, followers) = self.peers.count(now, PeerGauges::can_vote);
        let conditions = self.conditions();
        let has_failed = conditions
            .iter()
            .any(|it| it.kind == crate::observe::conditions::ConditionKind::StorageFailed);
        followers + u32::from(!has_failed)
    }

    /// Returns the conditions that the status shows. A stopped node has none.
    #[cfg(any(feature = "telemetry", feature = "sim"))]
    pub(crate) fn conditions(&self) -> Vec<Condition> {
        match &*self.conditions.lock() {
            Some(published) if self.role() != Role::Stopped => published.borrow().clone(),
            _ => Vec::new(),
        }
    }

    pub(crate) fn watch_conditions(&self, published: watch::Receiver<Vec<Condition>>) {
        *self.conditions.lock() = Some(published);
    }

    /// The other members, as this node knows them.
    #[must_use]
    pub fn peers(&self) -> &Peers {
        &self.peers
    }

    pub(crate) fn set_state(&self, role: Role, term: Term) {
        let number = ROLES.iter().position(|known| *known == role).unwrap_or(0);
        self.role.store(u8::try_from(number).unwrap_or(0), Ordering::Relaxed);
        self.term.store(term.0, Ordering::Relaxed);
    }

    pub(crate) fn set_leader_contact(&self, at: Time) {
        self.leader_contact.store(at.0, Ordering::Relaxed);
    }

    /// Both times are `None` unless this node leads.
    pub(crate) fn set_leadership(&self, quorum_contact: Option<Time>, lease_end: Option<Time>) {
        self.quorum_contact.store(quorum_contact.unwrap_or_default().0, Ordering::Relaxed);
        self.lease_end.store(lease_end.unwrap_or_default().0, Ordering::Relaxed);
    }

    pub(crate) fn set_idle(&self, since: Option<Time>) {
        self.idle_since.store(since.unwrap_or_default().0, Ordering::Relaxed);
    }

    pub(crate) fn count_sent(&self, heartbeats: u64) {
        self.sent.fetch_add(heartbeats, Ordering::Relaxed);
    }

    pub(crate) fn count_received(&self) {
        self.received.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_failed(&self, error: &CallError) {
        let at = FAILURE_CODES.iter().position(|code| *code == error.code());
        if let Some(count) = at.and_then(|at| self.failed.get(at)) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn load_time(at: &AtomicU64) -> Option<Time> {
    Some(Time(at.load(Ordering::Relaxed))).filter(|at| *at != Time::ZERO)
}

impl DriverGauges {
    /// Shows the error that the journal's writer keeps in `error`.
    pub(crate) fn watch_journal(&self, error: Arc<Mutex<Option<String>>>) {
        self.journal_error.get_or_init(|| error);
    }

    /// Returns why the journal cannot be written at present.
    pub(crate) fn journal_error(&self) -> Option<String> {
        self.journal_error.get()?.lock().clone()
    }

    pub(crate) fn new(traffic: Arc<Traffic>) -> DriverGauges {
        DriverGauges { traffic, ..DriverGauges::default() }
    }

    pub(crate) fn set_groups(&self, groups: usize) {
        self.groups.store(groups, Ordering::Relaxed);
    }

    #[cfg(feature = "telemetry")]
    pub(crate) fn groups(&self) -> usize {
        self.groups.load(Ordering::Relaxed)
    }

    pub(crate) fn set_custom_transport(&self, is_custom: bool) {
        self.has_custom_transport.store(is_custom, Ordering::Relaxed);
    }

    pub(crate) fn has_custom_transport(&self) -> bool {
        self.has_custom_transport.load(Ordering::Relaxed)
    }

    #[cfg(feature = "telemetry")]
    pub(crate) fn set_telemetry(&self, probe: Arc<dyn TelemetryProbe>) {
        *self.telemetry.lock() = Some(probe);
    }

    #[cfg(any(all(feature = "jobs", feature = "telemetry"), feature = "otel-sdk"))]
    pub(crate) fn set_spans(&self, spans: WeakSpans) {
        *self.spans.lock() = Some(spans);
    }

    #[cfg(any(all(feature = "jobs", feature = "telemetry"), feature = "otel-sdk"))]
    pub(crate) fn spans(&self) -> Option<WeakSpans> {
        self.spans.lock().clone()
    }

    /// `None` unless a `Spans` observes this member.
    pub(crate) fn telemetry(&self) -> Option<TelemetryStatus> {
        let probe = self.telemetry.lock().clone();
        probe.map(|probe| probe.status())
    }

    pub(crate) fn lacks_tracer_provider(&self) -> bool {
        let probe = self.telemetry.lock();
        probe.as_ref().is_some_and(|probe| probe.lacks_provider())
    }

    /// The byte counters of the transport.
    #[must_use]
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// Returns the total time that the node's event loop has spent working rather than waiting.
    #[must_use]
    pub fn busy(&self) -> Duration {
        Duration::from_nanos(self.busy_ns.load(Ordering::Relaxed))
    }

    /// Returns how late the driver has been in handling its timers.
    #[must_use]
    pub fn lag(&self) -> &Lag {
        &self.lag
    }

    /// The counts of items that are queued for the observers, or were dropped because they lagged.
    #[must_use]
    pub fn observers(&self) -> &ObserverBacklog {
        &self.observers
    }

    /// Returns the time from `now` until this node's certificate chain expires; `None` without TLS.
    #[must_use]
    pub fn certificate_remaining(&self, now: Time) -> Option<Duration> {
        load_time(&self.certificate_end).map(|end| end.since(now))
    }

    /// Sets when the transport's certificate chain expires, on the clock of `clock::now`.
    #[cfg_attr(not(feature = "tls-no-provider"), allow(dead_code))]
    pub(crate) fn set_certificate_end(&self, end: Time) {
        self.certificate_end.store(end.0, Ordering::Relaxed);
    }

    /// The [remaining validity](DriverGauges::certificate_remaining) below which the condition
    /// `certificate_expiring` holds; `None` without the built-in TLS.
    #[must_use]
    pub fn certificate_threshold(&self) -> Option<Duration> {
        let threshold = self.certificate_threshold_ns.load(Ordering::Relaxed);
        (threshold > 0).then(|| Duration::from_nanos(threshold))
    }

    #[cfg(feature = "tls-no-provider")]
    pub(crate) fn set_certificate_threshold(&self, threshold: Duration) {
        self.certificate_threshold_ns.store(nanos(threshold), Ordering::Relaxed);
    }

    #[cfg(feature = "tls-no-provider")]
    pub(crate) fn report_certificate(&self, report: CertificateReport) {
        let mut known = self.certificate_report.lock();
        if *known != report {
            *known = report;
            self.certificate_changes.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The report, if it has changed since the call that set `seen`.
    pub(crate) fn changed_certificate_report(&self, seen: &mut u64) -> Option<CertificateReport> {
        let changes = self.certificate_changes.load(Ordering::Relaxed);
        (std::mem::replace(seen, changes) != changes)
            .then(|| self.certificate_report.lock().clone())
    }

    /// The number of requests rejected before they reached a node, because they came from another
    /// cluster or too many were queued.
    #[must_use]
    pub fn turned_away(&self) -> u64 {
        self.turned_away.load(Ordering::Relaxed)
    }

    pub(crate) fn count_turned_away(&self) {
        self.turned_away.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_busy(&self, busy: Duration) {
        self.busy_ns.fetch_add(nanos(busy), Ordering::Relaxed);
    }

    pub(crate) fn record_lag(&self, now: Time, late: Duration) {
        self.lag.record(now, late);
    }
}

impl ObserverBacklog {
    /// Returns the number of events and other notifications that are queued for the observers.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Returns how many heartbeat samples and group snapshots were dropped as observers lagged.
    #[must_use]
    pub(crate) fn samples_left_out(&self) -> u64 {
        self.samples.load(Ordering::Relaxed)
    }

    /// Returns how many events were dropped because the observers' queue was too long.
    #[must_use]
    pub(crate) fn events_left_out(&self) -> u64 {
        self.events.load(Ordering::Relaxed)
    }

    /// The number of requests sent without a trace context because the observers were too slow.
    #[must_use]
    pub fn contexts_missed(&self) -> u64 {
        self.contexts.load(Ordering::Relaxed)
    }

    /// Whether a request timed out waiting for the observers, and they have not caught up since.
    pub(crate) fn is_late(&self) -> bool {
        self.late.load(Ordering::Relaxed)
    }

    pub(crate) fn count_missed_context(&self) {
        self.contexts.fetch_add(1, Ordering::Relaxed);
        // If the queue has emptied meanwhile, later requests may wait for a context again.
        self.late.store(self.waiting() > 0, Ordering::Relaxed);
    }

    pub(crate) fn count_dropped_sample(&self) {
        self.samples.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_dropped_event(&self) {
        self.events.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_queued(&self, items: usize) {
        self.waiting.fetch_add(items, Ordering::Relaxed);
    }

    pub(crate) fn count_delivered(&self) {
        let before = self
            .waiting
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |n| Some(n.saturating_sub(1)));
        if before.is_ok_and(|before| before <= 1) {
            self.late.store(false, Ordering::Relaxed);
        }
    }
}

impl Traffic {
    /// Adds to the bytes sent.
    pub fn count_sent(&self, bytes: usize) {
        self.sent.fetch_add(u64::try_from(bytes).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Adds to the bytes received.
    pub fn count_received(&self, bytes: usize) {
        self.received.fetch_add(u64::try_from(bytes).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// The total bytes sent.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// The total bytes received.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }
}

impl Lag {
    /// Returns how late the most recent timer was handled.
    #[must_use]
    pub fn newest(&self) -> Duration {
        Duration::from_nanos(self.newest.load(Ordering::Relaxed))
    }

    /// Returns the longest delay in handling a timer since the driver started.
    #[must_use]
    pub fn largest(&self) -> Duration {
        Duration::from_nanos(self.largest.load(Ordering::Relaxed))
    }

    /// Returns the longest delay in handling a timer in the one to two minutes before `now`.
    #[must_use]
    #[cfg_attr(not(feature = "telemetry"), allow(dead_code))]
    pub(crate) fn largest_lately(&self, now: Time) -> Duration {
        let age = now.since(Time(self.window_start.load(Ordering::Relaxed)));
        let current = if age < LAG_WINDOW * 2 { self.current.load(Ordering::Relaxed) } else { 0 };
        let previous = if age < LAG_WINDOW { self.previous.load(Ordering::Relaxed) } else { 0 };
        Duration::from_nanos(current.max(previous))
    }

    /// Records a lag. Only the driver calls this, so the window can advance without a lock.
    fn record(&self, now: Time, late: Duration) {
        let age = now.since(Time(self.window_start.load(Ordering::Relaxed)));
        if age >= LAG_WINDOW {
            let before =
                if age < LAG_WINDOW * 2 { self.current.load(Ordering::Relaxed) } else { 0 };
            self.previous.store(before, Ordering::Relaxed);
            self.current.store(0, Ordering::Relaxed);
            self.window_start.store(now.0, Ordering::Relaxed);
        }
        let late = nanos(late);
        self.newest.store(late, Ordering::Relaxed);
        self.largest.fetch_max(late, Ordering::Relaxed);
        self.current.fetch_max(late, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_lag_is_kept_for_a_window_or_two() {
        let (lag, ms) = (Lag::default(), Duration::from_millis);
        let at = |seconds: u64| Time::ZERO + Duration::from_secs(1_000 + seconds);
        lag.record(at(0), ms(5));
        lag.record(at(1), ms(2));
        assert_eq!(lag.largest_lately(at(2)), ms(5));
        lag.record(at(70), ms(3));
        assert_eq!(lag.largest_lately(at(80)), ms(5), "the window before still counts");
        lag.record(at(131), ms(1));
        assert_eq!(lag.largest_lately(at(131)), ms(3));
        assert_eq!(
            lag.largest_lately(at(400)),
            Duration::ZERO,
            "a driver that has nothing to do is not late"
        );
        assert_eq!((lag.newest(), lag.largest()), (ms(1), ms(5)));
    }

    #[test]
    fn every_call_error_has_a_counter() {
        use crate::raft::message::CallError::{
            Closed, Malformed, Refused, Timeout, Tls, Unreachable,
        };
        let text = String::new;
        for error in [Timeout, Refused, Closed, Unreachable(text()), Tls(text()), Malformed(text())]
        {
            assert!(FAILURE_CODES.contains(&error.code()), "{error}");
        }
    }
}
