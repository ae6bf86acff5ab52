//! The state of one election group, in parts by who changes them. `step.rs` and `settle.rs` act on
//! it. Labels such as E5 name rules in `src/properties.md`.

mod handover;
mod outcomes;
pub(super) mod pause;
mod published;
mod shutdown;

use std::sync::Arc;
use std::time::Duration;

use self::pause::Pause;
use self::published::Published;
use self::shutdown::Shutdown;
use super::calls::ReplyRoute;
use super::monitor::diagnosis::Diagnosis;
use super::monitor::heartbeats::HeartbeatSampler;
use super::monitor::members::MemberMonitor;
use super::monitor::observers::Observed;
use super::monitor::stalls::Stalls;
use super::options::Options;
use super::peers::Peers;
use super::policy::advertisement::Advertisement;
use super::policy::applicants::Applicants;
use super::policy::commits::Commits;
use super::policy::maintenance::Maintenance;
use super::policy::pace::Pace;
use super::policy::willingness::WillingnessTracker;
use super::standby::NoWork;
use crate::host::clock::Clock;
use crate::member::driver::waiter::Waiter;
use crate::member::work::link::Link;
use crate::member::work::news::WorkEnd;
use crate::member::work::running::RunningWork;
use crate::member::work::supervisor::Supervisor;
use crate::raft::event::{Event, Role};
use crate::raft::message::{HandoverNote, Willingness};
use crate::raft::node::{Control, Input, Node, Output};
use crate::raft::types::{GroupId, NodeId, Term, Time};

/// The results of the last full step, while only heartbeats have followed: see `settle/steady.rs`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Steady {
    /// When a full step is due again: at `policy_deadline`, or at the next check of the jobs.
    pub(super) until: Time,
    /// The first of the group's deadlines that no heartbeat moves.
    pub(super) policy_deadline: Time,
    /// A bit for each policy that a heartbeat could give an input.
    pub(super) heeding: u64,
    /// The core changes this without an event, as at the end of a quarantine.
    pub(super) willingness: Willingness,
    /// It also stretches its timing to the distance without one, which moves deadlines.
    pub(super) round_trip_max: Duration,
}

#[derive(Debug)]
pub(super) struct Group {
    // These never change.
    pub(super) index: usize,
    pub(super) id: GroupId,
    pub(super) options: Arc<Options>,
    /// Posts the outcomes of this group's requests to the loop's mailbox.
    pub(super) route: Arc<ReplyRoute>,
    #[cfg(feature = "jobs")]
    pub(super) orders: Arc<super::order_box::OrderBox>,
    clock: Clock,

    // Each step changes these, from its input or its output.
    pub(super) node: Node,
    pub(super) switches: Switches,
    pub(super) pause: Pause,
    pub(super) peers: Peers,
    pub(super) monitors: Monitors,
    pub(super) published: Published,

    // Commands change these, and `settle` acts on them.
    pub(super) work: Supervisor,
    pub(super) plans: Plans,
    pub(super) shutdown: Shutdown,
    /// The API calls that wait for the outcome of a command.
    waiters: Vec<Waiter>,

    /// Set by a heartbeat that leaves the group at rest, and cleared by anything else.
    pub(super) steady: Option<Steady>,
}

/// The state of `monitor/`, which derives readiness, conditions, status and telemetry.
#[derive(Debug)]
pub(super) struct Monitors {
    pub(super) heartbeats: HeartbeatSampler,
    pub(super) members: MemberMonitor,
    pub(super) diagnosis: Diagnosis,
    pub(super) stalls: Stalls,
}

/// The state of `policy/`, which handlers record and policies decide on.
#[derive(Debug)]
pub(super) struct Plans {
    pub(super) willingness: WillingnessTracker,
    /// The state of planned handovers: requested transfers, drains and failback.
    pub(super) maintenance: Maintenance,
    /// The newest change of leader whose reason is known: the term that it ends, and why.
    pub(super) handover: Option<(Term, HandoverNote)>,
    pub(super) commits: Commits,
    pub(super) pace: Option<Pace>,
    /// The value, such as a URL, that the leader advertises on its heartbeats.
    pub(super) advertisement: Advertisement,
    /// The non-members that ask to join.
    pub(super) applicants: Applicants,
}

/// The values that the core last got for the controls that each heartbeat checks.
#[derive(Debug, Default)]
pub(super) struct Switches {
    pub(super) is_work_idle: bool,
    pub(super) defers_stall: bool,
    pub(super) avoids_succession: bool,
    /// The core has got a control outside a step, and has yet to act on it.
    pub(super) awaits_tick: bool,
}

impl Group {
    pub(super) fn new(
        route: ReplyRoute,
        node: Node,
        peers: Peers,
        mut diagnosis: Diagnosis,
        running_work: Arc<RunningWork>,
        options: Arc<Options>,
        clock: Clock,
    ) -> Group {
        let published = Published::new(&node);
        let link = Link {
            outbox: route.mail.outbox(route.group),
            running_work: running_work.clone(),
            proclaimed: published.proclaimed.subscribe(),
            gauges: route.gauges.clone(),
        };

        diagnosis.reports.record_settings(node.config(), options.drain_limit);
        let sample_every = options.heartbeats_per_trace.into();
        let monitors = Monitors {
            heartbeats: HeartbeatSampler::new(route.gauges.clone(), sample_every),
            members: MemberMonitor::new(running_work),
            diagnosis,
            stalls: Stalls::default(),
        };

        let plans = Plans {
            willingness: WillingnessTracker::new(),
            maintenance: Maintenance::new(options.clone()),
            handover: None,
            commits: Commits::default(),
            pace: Pace::of(&node),
            advertisement: Advertisement::new(options.advertised.clone()),
            applicants: Applicants::default(),
        };

        Group {
            index: route.group,
            id: node.config().group.clone(),
            work: Supervisor::new(link, &node, options.drain_limit, clock.clone()),
            pause: Pause::new(route.group),
            options,
            route: Arc::new(route),
            #[cfg(feature = "jobs")]
            orders: Arc::default(),
            clock,
            node,
            switches: Switches::default(),
            peers,
            monitors,
            published,
            plans,
            shutdown: Shutdown::NOT_BEGUN,
            waiters: Vec::new(),
            steady: None,
        }
    }

    /// Publishes a step's outcome to guards and users. Call before sending its messages, so that
    /// work loses its lease before a peer can learn of a step-down (E5).
    pub(super) fn publish(&mut self, events: &[Event]) {
        self.work.publish_lease(&self.node, events);
        self.published.update(&self.node, events, &self.plans.advertisement);
    }

    /// The first deadline of the shutdown and the diagnosis. No heartbeat moves it.
    pub(super) fn fixed_deadline(&self, now: Time) -> Time {
        self.shutdown
            .deadline
            .min(self.monitors.diagnosis.next_at(&self.node, &self.peers))
            .min(self.work.survey_due())
            .min(self.monitors.diagnosis.reports.alive_at())
            .min(self.work.lifecycle.application.changes_at(now))
    }

    /// The first of the deadlines that heartbeats postpone.
    pub(super) fn heartbeat_deadline(&self) -> Time {
        self.node_deadline()
            .min(self.pause.stall_check_at)
            .min(self.work.lease_deadline(&self.node))
    }

    /// Whether no API call, transfer or shutdown waits for something that a heartbeat may bring.
    /// Only then may heartbeats take the short step in `settle/steady.rs`.
    pub(super) fn is_at_rest(&self) -> bool {
        if self.shutdown.has_begun
            || self.plans.maintenance.requested.is_some()
            || self.work.is_stalled()
        {
            return false;
        }
        self.waiters.is_empty()
            && self.node.lease().is_none_or(|lease| !lease.revoked && !self.work.has_calls())
    }

    pub(super) fn observed(&mut self) -> Observed<'_> {
        let Group { index, node, peers, work, monitors, .. } = self;
        let Monitors { members, heartbeats, .. } = monitors;
        Observed { index: *index, node, peers, lease: work.lease(), members, heartbeats }
    }

    /// When the core wants its next tick.
    pub(super) fn node_deadline(&self) -> Time {
        self.pause.node_deadline(&self.node)
    }

    /// Whether the loop may postpone this group's deadline while too many groups campaign at once.
    /// A campaign can wait, but the end of work and a shutdown cannot.
    pub(super) fn can_wait(&self) -> bool {
        self.node.role() == Role::Follower && !self.work.is_running() && !self.shutdown.has_begun
    }

    /// Whether to campaign at the first evidence of the leader's crash, which may be a proxy's
    /// restart. Only work that starts at election gains by that: any other waits out the lease.
    pub(super) fn wants_early_election(&self) -> bool {
        self.options.early_election || self.work.starts_at_election()
    }

    /// Why this leader runs no work and will start none, if that is so.
    pub(super) fn idle_reason(&self) -> Option<NoWork> {
        let established = self.node.lease().is_some_and(|lease| lease.committed_at != Time::NEVER);
        if !established || self.shutdown.was_ordered() || self.work.is_running() {
            return None;
        }

        match (self.plans.maintenance.standby(), self.work.lifecycle.end_in(self.node.term())) {
            (Some(standby), _) => Some(NoWork::Standby(standby)),
            (None, Some((WorkEnd::FinishedUntilNextTerm, _))) => Some(NoWork::Finished),
            (None, _) => (!self.work.is_wanted()).then_some(NoWork::Unwanted),
        }
    }

    /// Sets whether an operator has barred this member from work. A witness runs none either way.
    pub(super) fn set_drained(&mut self, drained: bool) {
        self.plans.maintenance.is_drained = drained;
        self.set_drained_until(None);
    }

    /// Sets the end of a provisional drain, which is not stored.
    pub(super) fn set_drained_until(&mut self, until: Option<Time>) {
        self.plans.maintenance.drained_until = until;
        self.plans.willingness.set_standby(self.plans.maintenance.standby());
        self.work.is_on_standby = self.plans.maintenance.standby().is_some();
    }

    /// Sets a value in the core, which `settle` then lets the core act on.
    pub(super) fn control(&mut self, now: Time, control: Control) {
        self.control_before_step(now, control);
        self.switches.awaits_tick = true;
    }

    /// Sets a value in the core that only the coming step needs.
    pub(super) fn control_before_step(&mut self, now: Time, control: Control) {
        self.node.step(now, Input::Control(control), &mut Output::default());
    }

    /// The known leader, unless that is this node.
    pub(super) fn other_leader(&self) -> Option<NodeId> {
        self.node.leader().filter(|leader| **leader != self.node.config().node).cloned()
    }

    pub(super) fn wait(&mut self, waiter: Waiter) {
        self.waiters.push(waiter);
    }

    pub(super) fn answer_waiters(&mut self, events: &[Event]) {
        if self.waiters.is_empty() {
            return;
        }
        let mut waiters = std::mem::take(&mut self.waiters);
        waiters.retain_mut(|waiter| !waiter.is_gone() && !waiter.answer(self, events));
        self.waiters = waiters;
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.work.stop();
        for mut waiter in std::mem::take(&mut self.waiters) {
            waiter.answer_last(self);
        }
    }
}
