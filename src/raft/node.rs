//! The deterministic Raft election state machine: `(state, now, input) -> output`. Time and
//! randomness are arguments.
//!
//! A [`Node`] consists of a role and the state that all roles share. A role owns its data, handles
//! its inputs, and returns the next transition. Only `Node::enter` changes the role. Ids such as E3
//! and S11 name the rules in `src/properties.md`.
//!
//! | to read about | look into |
//! |---|---|
//! | elections and voting | `follower`, `pre_candidate`, `candidate`, `campaign`, `vote` |
//! | when a member campaigns | `succession` |
//! | what a leader does | `leader` and the files beside it |
//! | what must be on disk before it counts | `persistence` |
//! | elections on slow disks | `candidate`, `slow_vote` |
//! | a follower's shutdown | `linger`, `leader/leaving` |
//! | message validation | `admission`, `claims` (unknown senders), `starts` (copied disks) |
//! | bootstrap and disk admission | `bootstrap`, `disks` |
//! | replication of the record | `log`, `leader/commit` |
//! | what only the driver knows | `controls`, `report` |

mod admission;
mod bootstrap;
mod campaign;
mod candidate;
mod claims;
mod common;
mod controls;
mod disks;
mod evidence;
mod follower;
mod handover;
mod hint;
mod io;
mod leader;
mod linger;
mod log;
mod next;
mod outcome;
mod persistence;
mod pre_candidate;
mod receive;
mod refused;
mod reply;
mod report;
mod request;
mod role;
mod slow_vote;
mod split_vote;
mod starts;
mod storage;
mod succession;
mod timing;
mod view;
mod vote;

use crate::raft::config::{Config, Timing};
use crate::raft::event::{
    Change, EventKind, LeadershipEnd, LossOfLeader, LostLeader, Revocation, StopCause,
    TransferOutcome, Trigger,
};
use crate::raft::message::{HandoverReason, RequestId, Willingness};
use crate::raft::record::HardState;
use crate::raft::types::{Term, Time};

pub use crate::raft::promise::Lease;
pub(crate) use io::Consent;
pub use io::{Control, Input, Output, Persist};
pub use refused::{MembershipRefused, TransferRefused};

use bootstrap::Bootstrap;
use candidate::Candidate;
use claims::Claims;
use common::Common;
use follower::Follower;
use leader::Leader;
use next::Next;
use pre_candidate::PreCandidate;
use role::Role;
use succession::Wait;

/// The Raft state machine of one member of one group.
///
/// **Invariant:** no clock, no I/O, and no randomness except its own seeded generator. The same
/// configuration, state, seed and inputs give the same outputs.
///
/// After each [`step`](Self::step), carry out the [`Output`]:
///
/// | output | what to do | the input that follows |
/// |---|---|---|
/// | `persist` | Write it durably, from scratch if `afresh`. | `Persisted`, `PersistFailed` |
/// | `events` | Show them to your observers. | none |
/// | `requests` | Send each to its recipient, as its input `Request`. | `Reply`, `CallFailed` |
/// | `replies` | Return each to its caller. | none |
/// | `dropped` | Fail each of these calls, which get no reply. | none |
///
/// Give the node `Input::WorkStarted` before you act as the leader, and `Input::WorkEnded` once you
/// have stopped. Otherwise a handover, as after `Input::Shutdown`, does not wait for your step in
/// progress, and the successor may act at once.
///
/// To trace elections, give each node a `telemetry::Spans`. Pass each event to `Spans::record`.
/// Then send each request with the context from `Spans::request`, which the recipient puts in its
/// input `Request`.
#[derive(Debug)]
pub struct Node {
    role: Role,
    common: Common,
    bootstrap: Bootstrap,
    claims: Claims,
}

impl Node {
    /// Creates a node from a state read from disk, whose incarnation must already be raised and
    /// durable. The node's first effects are appended to `out`.
    ///
    /// A lease granted before the restart may still run, so the node refuses votes for a time (its
    /// quarantine), which its first event reports. `seed` must be random and new for each start: it
    /// also yields the id that distinguishes this process from one on a copy of its disk.
    pub fn new(config: Config, state: HardState, seed: u64, now: Time, out: &mut Output) -> Node {
        Node::with_bootstrap(Bootstrap::new(), config, state, seed, now, out)
    }

    /// Like [`Node::new`], but the node does not bootstrap before [`Node::set_consent`].
    pub(crate) fn without_consent(
        config: Config,
        state: HardState,
        seed: u64,
        now: Time,
        out: &mut Output,
    ) -> Node {
        Node::with_bootstrap(Bootstrap::without_consent(), config, state, seed, now, out)
    }

    fn with_bootstrap(
        bootstrap: Bootstrap,
        config: Config,
        state: HardState,
        seed: u64,
        now: Time,
        out: &mut Output,
    ) -> Node {
        let common = Common::new(config, state, seed, now);
        let follower = Follower::waiting(&common, Wait::for_leader(Trigger::Startup));
        let mut node =
            Node { role: Role::Follower(follower), common, bootstrap, claims: Claims::default() };

        std::mem::swap(&mut node.common.out, out);
        node.begin();
        node.common.write_changes();
        std::mem::swap(&mut node.common.out, out);
        node
    }

    fn begin(&mut self) {
        let common = &mut self.common;
        common.emit(EventKind::Started {
            amnesiac: common.is_amnesiac(),
            quarantine: common.promises.quarantine(common.now),
            record: common.hard.last(),
        });

        if common.hard.record.is_none() {
            return self.bootstrap.begin(common);
        }

        common.warn_if_not_voting();
        let wait = common.election_timeout(Trigger::Startup);
        self.enter(Next::Wait(wait));
    }

    /// Processes `input` at `now`, and appends its effects to `out`. It never fails or panics.
    pub fn step(&mut self, now: Time, input: Input, out: &mut Output) {
        self.common.now = self.common.now.max(now);
        if let Input::Control(control) = input {
            return self.apply_control(control);
        }

        // The roles append to `common.out`, which holds the caller's buffers during the step.
        std::mem::swap(&mut self.common.out, out);

        self.check_quorum(&input);
        self.handle(&input);
        self.finish_shutdown();

        self.common.write_changes();
        std::mem::swap(&mut self.common.out, out);
    }

    /// The slower of the current and the configured timing, for waits that involve disks or work.
    pub(crate) fn slowest_timing(&self) -> &Timing {
        let in_force = self.timing();
        let configured = &self.config().timing;
        if in_force.heartbeat < configured.heartbeat { configured } else { in_force }
    }

    /// Returns the time at which to call `step` with [`Input::Tick`] next.
    #[must_use]
    pub fn deadline(&self) -> Time {
        if let Role::Stopped(_) = self.role {
            return Time::NEVER;
        }

        let storage = &self.common.storage;
        self.role
            .deadline(&self.common)
            .min(self.bootstrap.deadline(&self.common))
            .min(storage.resets_at())
            .min(storage.stalls_at(self.common.config.storage_stall))
            .min(self.common.handover_deadline())
            .min(self.common.newer_start_deadline())
            .min(self.common.linger_deadline(matches!(self.role, Role::Follower(_))))
    }
}

impl Node {
    /// E6: a leader whose lease has ended steps down before it handles any input.
    fn check_quorum(&mut self, input: &Input) {
        let cause = match input {
            Input::Paused(duration) => {
                self.common.emit(EventKind::Paused { duration: *duration });
                LeadershipEnd::Paused
            }
            _ => LeadershipEnd::LeaseLapsed,
        };

        if let Role::Leader(leader) = &mut self.role {
            let next = leader.check_quorum(&mut self.common, cause);
            self.enter(next);
        }
    }

    /// Passes the input to its handler, by reference because `Input` is large.
    fn handle(&mut self, input: &Input) {
        let common = &mut self.common;
        let next = match (&mut self.role, input) {
            (Role::Stopped(_), input) => return self.refuse_when_stopped(input),

            (_, Input::Tick) => return self.tick(),
            (_, Input::Request { call, request, context, peer }) => {
                return self.receive_request(*call, request, *context, peer.as_ref());
            }
            (_, Input::Reply(reply)) => return self.receive_reply(reply),
            (_, Input::CallFailed { id, to, error }) => {
                return self.receive_call_failed(*id, to, error.clone());
            }
            (_, Input::Persisted(write)) => return self.receive_persisted(*write),
            (_, Input::PersistFailed(write, error)) => {
                return self.receive_persist_failed(*write, error.clone());
            }
            (_, Input::PeerConnected(peer)) => return common.receive_peer_connected(peer),
            (_, Input::PeerClosed(peer)) => return common.receive_peer_closed(peer),
            (_, Input::PeerLost { peer, refused }) => {
                return self.receive_peer_lost(peer, *refused);
            }
            (_, Input::WorkEnded) => return self.end_work(),
            (_, Input::SetWillingness(willingness, why)) => {
                return self.change_willingness(*willingness, why.clone());
            }
            (_, Input::Shutdown) => return self.shut_down(),

            (Role::Follower(follower), Input::Campaign) => follower.campaign_on_request(common),

            (Role::Leader(leader), Input::Transfer(to)) => {
                leader.transfer_on_request(common, to.as_ref(), HandoverReason::Request)
            }
            (Role::Leader(leader), Input::TransferFor(to, reason)) => {
                leader.transfer_on_request(common, Some(to), *reason)
            }
            (Role::Leader(leader), Input::Resign) => leader.revoke(common, Revocation::Resigning),
            (Role::Leader(leader), Input::Revoke(cause)) => leader.revoke(common, *cause),
            (Role::Leader(leader), Input::RevokeFor(cause, reason)) => {
                leader.revoke_for(common, *cause, Some(*reason))
            }
            (Role::Leader(leader), Input::DrainExpired) => leader.expire_drain(common),
            (Role::Leader(leader), Input::WorkStarted) => return leader.start_work(common),
            (Role::Leader(leader), Input::Heartbeat) => return leader.send_heartbeats(common),
            (Role::Leader(leader), Input::Proclaim(value)) => {
                return leader.proclaim(common, value.clone());
            }
            (Role::Leader(leader), Input::AddMember(node)) => {
                return leader.begin_change(common, Change::Add, node);
            }
            (Role::Leader(leader), Input::RemoveMember(node)) => {
                return leader.begin_change(common, Change::Remove, node);
            }
            (Role::Leader(leader), Input::AskPromise(promise)) => {
                return leader.ask_promise(common, *promise);
            }
            (Role::Leader(leader), Input::Pace(heartbeat)) => {
                return leader.change_pace(common, *heartbeat);
            }

            // A command for another role, or a pause that `check_quorum` has already reported.
            _ => return,
        };
        self.enter(next);
    }

    fn tick(&mut self) {
        if self.common.now >= self.common.handover_deadline() {
            self.fail_transfer();
        }

        self.common.reset_storage_if_due();
        if self.common.detect_stall() {
            let next = match &mut self.role {
                Role::Leader(leader) => leader.yield_if_needed(&mut self.common),
                // A candidate may be the only member that can win. If not, the others time out.
                Role::Follower(_) | Role::Candidate(_) => Next::Stay,
                role => role.give_up(&mut self.common, LeadershipEnd::StorageStalled),
            };
            self.enter(next);
        }

        self.common.recheck_newer_start();
        self.bootstrap.tick(&mut self.common);

        let next = self.role.tick(&mut self.common);
        self.enter(next);
    }
}

impl Node {
    /// Applies a transition. Most steps have none, so that check is inlined.
    #[inline]
    fn enter(&mut self, next: Next) {
        if !matches!(next, Next::Stay) {
            self.change_role(next);
        }
    }

    /// Applies transitions until the role is stable: a cluster of one wins its pre-vote at once.
    #[cold]
    fn change_role(&mut self, mut next: Next) {
        loop {
            let common = &mut self.common;
            let role = match next {
                Next::Stay => return,
                Next::Wait(wait) => Role::Follower(Follower::waiting(common, wait)),
                Next::PreVote(campaign) => Role::PreCandidate(PreCandidate::new(campaign)),
                Next::Vote(campaign) => Role::Candidate(Candidate::new(campaign, common)),
                Next::Lead(victory) => {
                    common.use_own_timing_at(common.known_distance());
                    common.vote_write = None;
                    Role::Leader(Box::new(Leader::new(&victory, common)))
                }
                Next::StepDown => return self.step_down(),
                Next::EnterTerm(term) => return self.enter_term(term),
            };

            self.set_role(role);
            next = self.role.begin(&mut self.common);
        }
    }

    fn set_role(&mut self, role: Role) {
        let from = std::mem::replace(&mut self.common.role, role.name());
        self.common.leader = match role {
            Role::Leader(_) => Some(self.common.config.node.clone()),
            _ => None,
        };
        self.role = role;

        if self.common.role != from {
            self.common.emit(EventKind::RoleChanged { from });
        }
    }

    /// Paper §5.1: becomes a follower in a later term that another node has reached.
    fn enter_term(&mut self, term: Term) {
        let next = self.role.leave_term(&mut self.common);
        self.enter(next);
        self.common.advance_term(term);
    }

    /// Turns the leader into a follower. `Resign` releases the followers' lease grants, so it is
    /// sent only once no work runs (E5).
    fn step_down(&mut self) {
        let common = &mut self.common;
        let last_contact = match &self.role {
            Role::Leader(leader) => leader.led_until(common),
            _ => common.now,
        };

        let me = common.config.node.clone();
        let term = common.hard.term;
        let cause = LossOfLeader::SteppedDown;
        let lost = LostLeader { leader: me.clone(), term, last_contact, cause };
        common.history.lose_leader(lost, None);

        let wait = match &self.role {
            Role::Leader(leader) if leader.successor_after_failure.as_ref() == Some(&me) => {
                Wait::until(Trigger::LeaderResigned, common.now)
            }
            // With the newest record it would win. The others may miss its `Resign`, so they need
            // time to campaign after their own timeouts.
            Role::Leader(leader) if leader.cannot_commit => {
                let until = common.now + common.config.timing.election_timeout_max * 2;
                Wait::until(Trigger::ElectionTimeout, until)
            }
            _ => common.election_timeout(Trigger::ElectionTimeout),
        };
        self.enter(Next::Wait(wait));

        self.common.emit(EventKind::LeaderLost {
            leader: me,
            leader_term: term,
            last_contact,
            cause,
        });

        if self.common.working.is_none() {
            self.common.send_resign(term);
        }
    }

    /// The successor did not take over. A leader that has given up its lease never resumes: it
    /// resigns, and campaigns for the next term at once (E4).
    fn fail_transfer(&mut self) {
        self.common.end_handover(TransferOutcome::Failed);
        if let Role::Leader(leader) = &mut self.role
            && leader.has_handed_over()
        {
            let next = leader.step_down(&mut self.common, LeadershipEnd::Resigned);
            self.enter(next);
            self.enter(Next::Wait(Wait::until(Trigger::LeaderResigned, self.common.now)));
        }
    }

    /// Whether `id` is the `TimeoutNow` of a handover that still waits for the successor.
    fn awaits_successor(&self, id: RequestId) -> bool {
        let handover = self.common.handover.as_ref();
        matches!(&self.role, Role::Leader(leader) if leader.has_handed_over())
            && handover.is_some_and(|handover| handover.request == id)
    }
}

impl Node {
    /// Whether this node leads with a stalled disk, and a member with a healthy one can take over.
    pub(crate) fn should_yield_for_stall(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.should_yield_for_stall(&self.common))
    }

    fn change_willingness(&mut self, willingness: Willingness, why: Option<String>) {
        let before = std::mem::replace(&mut self.common.wants_to_lead, willingness);
        if before == willingness {
            return;
        }

        if let Role::Leader(leader) = &mut self.role {
            leader.change_willingness(&self.common, before, willingness);
        }
        self.common.emit(EventKind::WillingnessChanged { willingness, why });
    }

    /// Handles the end of the user's work, which may belong to a former leadership.
    fn end_work(&mut self) {
        let common = &mut self.common;
        let Some(work_term) = common.working.take() else { return };
        common.emit(EventKind::WorkEnded { work_term });

        let is_former = !common.leads(work_term);
        if is_former {
            // E5: the guard was revoked with that leadership, and now the work has ended too.
            common.promises.end_own_lease();
            common.send_resign(work_term);
        }

        // A draining leader waits for the work of any term.
        if let Role::Leader(leader) = &mut self.role {
            let next = leader.finish_drain(common);
            self.enter(next);
        }
        if is_former {
            self.campaign_after_obstacle();
        }
    }

    /// Lets a follower campaign again after its `Common::obstacle` has cleared.
    fn campaign_after_obstacle(&mut self) {
        if let Role::Follower(follower) = &mut self.role {
            follower.campaign_after_obstacle(&mut self.common);
        }
    }

    fn shut_down(&mut self) {
        self.common.stopping = true;
        let next = match &mut self.role {
            Role::Follower(_) => Next::Stay,
            Role::Leader(leader) => leader.shut_down(&mut self.common),
            role => role.give_up(&mut self.common, LeadershipEnd::Shutdown),
        };
        self.enter(next);
    }

    /// Completes a requested shutdown once no leadership, work, handover or write is pending, and
    /// the leader can do without this node.
    fn finish_shutdown(&mut self) {
        let common = &mut self.common;
        if !common.stopping || !matches!(self.role, Role::Follower(_)) || common.keep_lingering() {
            return;
        }

        let awaits_work = common.working.is_some() && common.working != common.abandoned_work;
        let busy = awaits_work || common.handover.is_some();
        if !busy && common.storage.is_settled() {
            self.stop(StopCause::Shutdown);
        }
    }

    fn stop(&mut self, cause: StopCause) {
        // A stopped node cannot wait for the outcome of a handover.
        self.fail_transfer();
        let next = self.role.give_up(&mut self.common, LeadershipEnd::Shutdown);
        self.enter(next);

        let common = &mut self.common;
        common.out.dropped.extend(common.storage.drop_held());
        self.set_role(Role::Stopped(cause));
        self.common.emit(EventKind::Stopped { disk: self.common.identity.disk, cause });
    }
}
