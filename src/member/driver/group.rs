//! One election group: its core, its published state, and the API calls that wait for it.
//!
//! `Group` holds the state, and `step.rs` and `settle.rs` act on it. Labels such as E5 name rules in `src/properties.md`.

mod handover;
mod outcomes;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;

use super::calls::ReplyRoute;
use super::monitor::diagnosis::Diagnosis;
use super::monitor::heartbeats::HeartbeatSampler;
use super::monitor::members::MemberMonitor;
use super::monitor::observers::Observed;
use super::monitor::stalls::Stalls;
use super::monitor::view::{self, Cause, EventSender, View};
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
use crate::raft::event::{Change, ChangeOutcome, Event, EventKind, Role};
use crate::raft::message::{HandoverNote, Willingness};
use crate::raft::node::{Control, Input, Node, Output};
use crate::raft::record::{Member, RecordId};
use crate::raft::types::{GroupId, NodeId, Term, Time};

/// At most this many groups check for stalls: in an outage each wakes the loop twice a timeout.
const WATCHED_GROUPS_MAX: usize = 16;

/// The channels through which the elector watches a group.
#[derive(Debug)]
pub(crate) struct Published {
    pub(crate) view: watch::Sender<View>,
    pub(crate) events: Arc<EventSender>,
    pub(crate) proclaimed: watch::Sender<Option<Bytes>>,
    pub(crate) members: watch::Sender<Vec<Member>>,
}

/// The results of the last full step, while only heartbeats have followed: see `settle/steady.rs`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Steady {
    /// When a full step is due again: at `policy_deadline`, or at the next check of the jobs.
    pub(super) until: Time,
    /// The first of the group's deadlines that no heartbeat moves.
    pub(super) policy_deadline: Time,
    /// The core changes this without an event, as at the end of a quarantine.
    pub(super) willingness: Willingness,
    /// It also stretches its timing to the distance without one, which moves deadlines.
    pub(super) round_trip_max: Duration,
}

#[derive(Debug)]
pub(super) struct Group {
    pub(super) index: usize,
    pub(super) id: GroupId,
    pub(super) options: Arc<Options>,
    pub(super) node: Node,
    pub(super) peers: Peers,
    /// Posts the outcomes of this group's requests to the loop's mailbox.
    pub(super) route: Arc<ReplyRoute>,
    pub(super) heartbeats: HeartbeatSampler,
    pub(super) members: MemberMonitor,
    pub(super) diagnosis: Diagnosis,
    /// The value, such as a URL, that the leader advertises on its heartbeats.
    pub(super) advertisement: Advertisement,
    /// The non-members that ask to join.
    pub(super) applicants: Applicants,
    /// The state of planned handovers: requested transfers, drains and failback.
    pub(super) maintenance: Maintenance,
    pub(super) commits: Commits,
    #[cfg(feature = "jobs")]
    pub(super) orders: Arc<super::order_box::OrderBox>,
    pub(super) work: Supervisor,
    pub(super) switches: Switches,
    /// The newest change of leader whose reason is known: the term that it ends, and why.
    pub(super) handover: Option<(Term, HandoverNote)>,
    pub(super) pace: Option<Pace>,
    pub(super) stalls: Stalls,
    pub(super) steady: Option<Steady>,
    /// The core has been given `Input::Paused` for the current pause.
    pub(super) pause_reported: bool,
    /// A follower's election timeout is deferred until then: see [`Group::notice_pause`].
    listen_until: Time,
    /// An extra deadline, whose only purpose is to detect a stall of the driver.
    stall_check_at: Time,
    published: Published,
    committed: Option<RecordId>,
    /// The members of the latest record.
    listed: Vec<NodeId>,
    /// The record whose members the inbox knows.
    pub(super) published_members: Option<RecordId>,
    clock: Clock,
    /// A shutdown has begun.
    pub(super) is_leaving: bool,
    pub(super) shutdown_deadline: Time,
    /// A shutdown waits until then for the admission of a disk.
    pub(super) admission_wait_until: Option<Time>,
    /// The API calls that wait for the outcome of a command.
    waiters: Vec<Waiter>,
    pub(super) willingness: WillingnessTracker,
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
        let sample_every = options.heartbeats_per_trace.into();
        let heartbeats = HeartbeatSampler::new(route.gauges.clone(), sample_every);
        let published = Published {
            view: watch::Sender::new(view::of(&node, Cause::Started)),
            events: Arc::default(),
            proclaimed: watch::Sender::new(None),
            members: watch::Sender::new(Vec::new()),
        };

        let record = node.hard_state().record.as_ref();
        let listed = match record {
            Some(record) => record.members.iter().map(|member| member.node.clone()).collect(),
            None => node.config().members.clone(),
        };

        diagnosis.reports.record_settings(node.config(), options.drain_limit);

        let link = Link {
            outbox: route.mail.outbox(route.group),
            running_work: running_work.clone(),
            proclaimed: published.proclaimed.subscribe(),
            gauges: route.gauges.clone(),
        };
        let work = Supervisor::new(link, &node, options.drain_limit, clock.clone());

        Group {
            index: route.group,
            route: Arc::new(route),
            id: node.config().group.clone(),
            listed,
            pace: Pace::of(&node),
            stalls: Stalls::default(),
            steady: None,
            node,
            members: MemberMonitor::new(running_work),
            switches: Switches::default(),
            handover: None,
            heartbeats,
            peers,
            diagnosis,
            advertisement: Advertisement::new(options.advertised.clone()),
            applicants: Applicants::default(),
            maintenance: Maintenance::new(options.clone()),
            commits: Commits::default(),
            #[cfg(feature = "jobs")]
            orders: Arc::default(),
            pause_reported: false,
            listen_until: Time::ZERO,
            stall_check_at: Time::NEVER,
            published,
            committed: None,
            published_members: None,
            work,
            options,
            clock,
            is_leaving: false,
            shutdown_deadline: Time::NEVER,
            admission_wait_until: None,
            waiters: Vec::new(),
            willingness: WillingnessTracker::new(),
        }
    }

    pub(super) fn published(&self) -> &Published {
        &self.published
    }

    /// Publishes a step's outcome to guards and users. Call before sending its messages, so that
    /// work loses its lease before a peer can learn of a step-down (E5).
    pub(super) fn publish(&mut self, events: &[Event]) {
        self.work.publish_lease(&self.node, events);
        let advertised = self.advertisement.of_leader(&self.node);
        view::publish(&self.node, events, advertised, &self.published.view);

        let committed = self.node.committed();
        if committed.map(|record| record.id) != self.committed {
            self.committed = committed.map(|record| record.id);
            let value = committed.map(|record| record.proclaimed.clone());
            self.published.proclaimed.send_replace(value);

            let members = committed.map(|record| record.members.clone()).unwrap_or_default();
            self.published.members.send_if_modified(|known| {
                let changed = *known != members;
                *known = members;
                changed
            });
        }
    }

    pub(super) fn publish_events(&self, events: &[Event]) {
        if !events.is_empty()
            && let Some(sender) = self.published.events.get().filter(|to| to.receiver_count() > 0)
        {
            for event in events {
                let _ = sender.send(Arc::new(event.clone()));
            }
        }
    }

    /// The first deadline of the shutdown and the diagnosis. No heartbeat moves it.
    pub(super) fn fixed_deadline(&self, now: Time) -> Time {
        self.shutdown_deadline
            .min(self.diagnosis.next_at(&self.node, &self.peers))
            .min(self.work.survey_due())
            .min(self.diagnosis.reports.alive_at())
            .min(self.work.lifecycle.application.changes_at(now))
    }

    /// The first of the deadlines that heartbeats postpone.
    pub(super) fn heartbeat_deadline(&self) -> Time {
        self.node_deadline().min(self.stall_check_at).min(self.work.lease_deadline(&self.node))
    }

    /// Whether no API call, transfer or shutdown waits for something that a heartbeat may bring.
    /// Only then may heartbeats take the short step in `settle/steady.rs`.
    pub(super) fn is_at_rest(&self) -> bool {
        if self.is_leaving || self.maintenance.requested.is_some() || self.work.is_stalled() {
            return false;
        }
        self.waiters.is_empty()
            && self.node.lease().is_none_or(|lease| !lease.revoked && !self.work.has_calls())
    }

    pub(super) fn observed(&mut self) -> Observed<'_> {
        let Group { index, node, peers, work, members, heartbeats, .. } = self;
        Observed { index: *index, node, peers, lease: work.lease(), members, heartbeats }
    }

    /// When the core wants its next tick. After a pause a follower listens first.
    pub(super) fn node_deadline(&self) -> Time {
        match self.node.role() {
            Role::Follower => self.node.deadline().max(self.listen_until),
            _ => self.node.deadline(),
        }
    }

    /// Whether this is a follower that still waits for a heartbeat after a pause.
    pub(super) fn is_listening(&self, now: Time) -> bool {
        now < self.listen_until && self.node.role() == Role::Follower
    }

    /// Gives the core `Input::Paused`, once per pause. Returns whether it did.
    ///
    /// A paused node cannot know whether its leader was silent: the leader's calls have timed out,
    /// and the connection may be closed. So a follower first waits for the next heartbeat.
    pub(super) fn notice_pause(&mut self, now: Time, deadline: Time, out: &mut Output) -> bool {
        self.schedule_stall_check(now);
        if self.pause_reported || !self.is_late(now, deadline) {
            return false;
        }

        self.pause_reported = true;
        self.node.step(now, Input::Paused(now.since(deadline)), out);
        let timing = self.node.timing();
        self.listen_until = now + timing.heartbeat + timing.round_trip_max;
        true
    }

    /// Sets an extra deadline, because a stall is noticed only as a missed deadline. A follower's
    /// own is up to two election timeouts away. This one reveals every stall longer than one
    /// timeout. Each heartbeat postpones it, so it never wakes an idle member.
    fn schedule_stall_check(&mut self, now: Time) {
        if self.index < WATCHED_GROUPS_MAX {
            let timing = self.node.timing();
            // `is_late` allows half a lease grant, so the two add up to one election timeout.
            let silence = timing.election_timeout_min.saturating_sub(timing.promise / 2);
            self.stall_check_at = now + silence.max(timing.heartbeat + timing.heartbeat / 4);
        }
    }

    /// Whether `deadline` is so far past that the driver must have been paused.
    pub(super) fn is_late(&self, now: Time, deadline: Time) -> bool {
        let lag = now.since(deadline);
        let timing = self.node.timing();
        if lag <= timing.promise / 2 {
            return false;
        }

        let judged = super::peers::judged_timeout(&self.node);
        judged == timing.election_timeout_min || lag > judged / 2
    }

    /// Whether the loop may postpone this group's deadline while too many groups campaign at once.
    /// A campaign can wait, but the end of work and a shutdown cannot.
    pub(super) fn can_wait(&self) -> bool {
        self.node.role() == Role::Follower && !self.work.is_running() && !self.is_leaving
    }

    /// Whether to campaign at the first evidence of the leader's crash, which may be a proxy's
    /// restart. Only work that starts at election gains by that: any other waits out the lease.
    pub(super) fn wants_early_election(&self) -> bool {
        self.options.early_election || self.work.starts_at_election()
    }

    /// Why this leader runs no work and will start none, if that is so.
    pub(super) fn idle_reason(&self) -> Option<NoWork> {
        let established = self.node.lease().is_some_and(|lease| lease.committed_at != Time::NEVER);
        if !established || self.is_leaving || self.work.is_running() {
            return None;
        }

        match (self.maintenance.standby(), self.work.lifecycle.end_in(self.node.term())) {
            (Some(standby), _) => Some(NoWork::Standby(standby)),
            (None, Some((WorkEnd::FinishedUntilNextTerm, _))) => Some(NoWork::Finished),
            (None, _) => (!self.work.is_wanted()).then_some(NoWork::Unwanted),
        }
    }

    pub(super) fn set_fit(&mut self, fit: bool, why: String) {
        self.willingness.set_fit(fit, why);
    }

    #[cfg(feature = "jobs")]
    pub(super) fn set_check_failure(&mut self, why: Option<String>) {
        self.willingness.check_failure = why;
    }

    pub(super) fn fails_check(&self) -> bool {
        self.willingness.check_failure.is_some()
    }

    /// Sets whether an operator has barred this member from work. A witness runs none either way.
    pub(super) fn set_drained(&mut self, drained: bool) {
        self.maintenance.is_drained = drained;
        self.set_drained_until(None);
    }

    /// Sets the end of a provisional drain, which is not stored.
    pub(super) fn set_drained_until(&mut self, until: Option<Time>) {
        self.maintenance.drained_until = until;
        self.willingness.set_standby(self.maintenance.standby());
        self.work.is_on_standby = self.maintenance.standby().is_some();
    }

    /// Returns the input that updates the core's willingness to lead, if that has changed.
    pub(super) fn willingness_input(&mut self, now: Time) -> Option<Input> {
        let wanted = self.work.is_wanted();
        self.willingness.has_failed = self.work.lifecycle.has_failed_recently();
        self.willingness.has_given_up = self.work.lifecycle.application.has_given_up;
        self.willingness.is_runtime_blocked = self.work.is_runtime_unfit();
        self.willingness.next_input(now, wanted, self.node.timing().heartbeat)
    }

    /// Returns the nodes that were removed, or whose addition failed.
    pub(super) fn departed(&mut self, events: &[Event]) -> Vec<NodeId> {
        let mut departed = Vec::new();
        for event in events {
            match &event.kind {
                EventKind::MembersChanged { voters, non_voters, .. } => {
                    let listed: Vec<NodeId> = voters.iter().chain(non_voters).cloned().collect();
                    let before = std::mem::replace(&mut self.listed, listed);
                    departed.extend(before.into_iter().filter(|node| !self.listed.contains(node)));
                }
                EventKind::ChangeEnded { change: Change::Add, node, outcome }
                    if *outcome != ChangeOutcome::Completed =>
                {
                    departed.push(node.clone());
                }
                _ => {}
            }
        }
        departed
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

    /// Sets the shutdown deadline: the drain limit for the work, plus time for the handover.
    pub(super) fn begin_shutdown(&mut self, now: Time, signalled_at: Time) {
        // A follower stays while the leader's work needs its lease grants (`raft/node/linger.rs`).
        let signalled_ago = now.since(signalled_at);
        let drain_limit = self.options.drain_limit;
        self.control(now, Control::Linger { signalled_ago, limit: drain_limit });

        let limit = drain_limit.saturating_add(self.node.slowest_timing().election_timeout_max * 2);
        self.is_leaving = true;
        self.shutdown_deadline = self.shutdown_deadline.min(now + limit);
    }

    /// Whether a shutdown must wait for a member's new disk to be admitted. Otherwise that disk
    /// stays without a vote, which may cost the quorum. Half the drain limit remains for the work.
    pub(super) fn shutdown_must_wait(&mut self, now: Time) -> bool {
        if self.node.is_admitting_disk() {
            self.admission_wait_until.get_or_insert(now + self.options.drain_limit / 2);
        }
        self.admission_wait_until.is_some()
    }

    /// Returns `true` once, when a shutdown no longer needs to wait for the admission.
    pub(super) fn resumes_shutdown(&mut self, now: Time) -> bool {
        let is_over = |until: &mut Time| now >= *until || !self.node.is_admitting_disk();
        self.admission_wait_until.take_if(is_over).is_some()
    }

    pub(super) fn committed(&self) -> Option<RecordId> {
        self.committed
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
