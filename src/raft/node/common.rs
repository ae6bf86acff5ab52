//! The state that all roles share (paper, figure 2: the state on all servers), and the shared
//! operations: emitting an event, sending a request and advancing the term.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::hint::ReceivedHint;
use super::io::Output;
use super::linger::Linger;
use super::report::Report;
use super::slow_vote::VoteWrite;
use super::storage::Storage;
use crate::raft::config::{Config, Timing};
use crate::raft::event::{Alarm, Event, EventKind, LostLeader, PersistCause, Role};
use crate::raft::message::{Identity, Instance, Request, RequestBody, RequestId, Willingness};
use crate::raft::promise::Promises;
use crate::raft::quorum::quorum;
use crate::raft::record::{HardState, Member, Record, RecordId};
use crate::raft::types::{NodeId, StartId, Term, Time, nanos};

/// The number of raised alarms that are remembered to suppress repeats.
const ALARMS_MAX: usize = 16;

/// The part of a node that outlives a change of role. Other modules add methods for their topics.
#[derive(Debug)]
pub(super) struct Common {
    pub(super) config: Config,
    /// Nodes outside the configured list whose record is accepted while this node has none.
    pub(super) unlisted: Vec<NodeId>,
    /// This node's place in the order of the first campaigns, if its member has several groups.
    pub(super) first_place: Option<usize>,
    /// The timing in force: that of the term's leader, or else the configured one (E10). The `Arc`
    /// is shared with the heartbeats that carry it.
    pub(super) timing: Arc<Timing>,
    pub(super) identity: Arc<Identity>,
    /// Term, vote and record as decided in memory; the disk may be behind (S12).
    pub(super) hard: HardState,
    /// The durable state, the pending writes, and the replies that wait for them.
    pub(super) storage: Storage,
    /// The largest bound on clock drift that this node has seen, including its own.
    pub(super) drift_ppm: u32,
    /// The newest record known to be committed. Memory only: unknown after a restart.
    pub(super) committed: Option<Arc<Record>>,
    /// The lease grants that bind this node.
    pub(super) promises: Promises,
    /// The candidate process that got this term's vote; `None` if the vote predates a restart.
    pub(super) voted_instance: Option<Instance>,
    /// The disk write that this node's newest vote depends on: see `slow_vote.rs`.
    pub(super) vote_write: Option<VoteWrite>,
    /// Evidence of a crash, which permits a vote before the lease grant has ended (E2).
    pub(super) evidence: Option<CrashEvidence>,
    /// Whether that evidence starts a campaign at once.
    pub(super) early_election: bool,
    /// The leader that this node follows, or itself. Every event carries it, and the role.
    pub(super) leader: Option<NodeId>,
    pub(super) role: Role,
    pub(super) leader_hint: Option<ReceivedHint>,
    pub(super) history: History,
    pub(super) peers: Vec<Peer>,
    pub(super) newer_start: NewerStartState,
    /// The term in which this process last took a new id for a replaced disk (`disks.rs`).
    pub(super) renewed_in: Option<Term>,
    /// The first committed record of this term that names this disk, until the disk is admitted.
    pub(super) admitting_record: Option<RecordId>,
    /// The term under which user work runs; the work may outlive the leadership.
    pub(super) working: Option<Term>,
    /// That work is a scheduler which runs no job.
    pub(super) is_work_idle: bool,
    /// The term of work for which a shutdown does not wait.
    pub(super) abandoned_work: Option<Term>,
    /// A leader does not resign for a stalled disk, because the work has runs to finish.
    pub(super) defers_stall_resignation: bool,
    pub(super) handover: Option<Handover>,
    /// The members to which this node, while it had no work to run, has failed to hand over since
    /// its last handover that succeeded. The latest is last.
    pub(super) failed_successors: Vec<NodeId>,
    /// The willingness that the user last set. [`Common::willingness`] is the effective one.
    pub(super) wants_to_lead: Willingness,
    pub(super) report: Report,
    pub(super) stopping: bool,
    /// Set while a follower delays its shutdown because the leader needs its grants (`linger.rs`).
    pub(super) linger: Option<Linger>,
    pub(super) now: Time,
    pub(super) next_request: RequestId,
    /// The first request that carried the cluster's hash, if this node joined since its start.
    pub(super) joined_at: RequestId,
    /// When this process bootstrapped the cluster, if it did.
    pub(super) formed_at: Option<Time>,
    pub(super) out: Output,
    next_event: u64,
    alarms: Vec<(Alarm, Option<NodeId>)>,
    rng: Xoshiro256PlusPlus,
}

/// A leader that appears to have crashed. The lease grant to it in that term no longer forbids a
/// vote, but its remainder still delays the next leader's lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CrashEvidence {
    pub(super) leader: Instance,
    pub(super) term: Term,
}

/// A handover in progress: `TimeoutNow` was sent, and the successor must lead by the deadline.
#[derive(Debug)]
pub(super) struct Handover {
    pub(super) to: NodeId,
    pub(super) request: RequestId,
    pub(super) deadline: Time,
}

/// The last known leader, and the election attempts since it was lost.
#[derive(Debug)]
pub(super) struct History {
    pub(super) lost: Option<LostLeader>,
    pub(super) leaderless_since: Time,
    /// This node's place in the last leader's order of succession; 0 campaigns first.
    pub(super) rank: Option<u8>,
    pub(super) attempts: u64,
    /// The votes that have split since a leader was known (`split_vote.rs`).
    pub(super) splits: u32,
    /// The last term in which a vote has split, and how long this node let its rivals go first.
    pub(super) yielded: Option<(Term, Duration)>,
    /// The length of the last wait for the election deadline. For telemetry only.
    pub(super) waited: Duration,
    /// The pre-votes repeated since the leader appeared to crash; the exponent of their backoff.
    pub(super) evidence_retries: u32,
}

impl History {
    pub(super) fn since(start: Time) -> History {
        History {
            lost: None,
            leaderless_since: start,
            rank: None,
            attempts: 0,
            splits: 0,
            yielded: None,
            waited: Duration::ZERO,
            evidence_retries: 0,
        }
    }

    pub(super) fn lose_leader(&mut self, lost: LostLeader, rank: Option<u8>) {
        self.leaderless_since = lost.last_contact;
        self.lost = Some(lost);
        self.rank = rank;
        self.attempts = 0;
        self.splits = 0;
    }
}

/// The known starts of another node, and the state of the connection to it.
#[derive(Debug)]
pub(super) struct Peer {
    /// The peer's newest start.
    pub(super) newest: Instance,
    /// The outbound connection to the peer closed, and has not been re-established.
    pub(super) disconnected: bool,
    pub(super) earlier: Option<EarlierStart>,
}

/// An earlier start of a peer's disk that sent a message after the newest start was known.
#[derive(Debug, Clone)]
pub(super) struct EarlierStart {
    pub(super) instance: Instance,
    /// The newest start has sent a message since, so both processes are running.
    pub(super) both_alive: bool,
    pub(super) first_seen: Time,
    pub(super) last_seen: Time,
}

/// Tracks reports of a newer start of this node's own disk (D1).
#[derive(Debug, Default)]
pub(super) struct NewerStartState {
    /// When a member confirmed the newer start. From then on this disk may not vote.
    pub(super) known_since: Option<Time>,
    pub(super) next_probe: Time,
    /// When to ask again whether the newer start is running, and the member that reported it.
    pub(super) recheck: Option<(Time, NodeId)>,
}

impl Common {
    pub(super) fn new(config: Config, hard: HardState, seed: u64, now: Time) -> Common {
        // E3: after a start, a node does not vote until any earlier lease grant has expired. The
        // disk stores their longest length. An empty disk may replace a lost one, so assume the
        // longest permitted grant (D2).
        let forgotten = match hard.record {
            Some(_) => Duration::ZERO,
            None => config.timing.promise_max,
        };
        let longest = hard.promise_max.max(forgotten);

        Common {
            identity: Arc::new(Identity::of(&config, &hard, start_id(seed))),
            storage: Storage::holding(&hard),
            unlisted: Vec::new(),
            first_place: None,
            is_work_idle: false,
            report: Report::default(),
            committed: None,
            promises: Promises::after_start(now, longest),
            voted_instance: None,
            vote_write: None,
            evidence: None,
            early_election: true,
            leader: None,
            role: Role::Follower,
            leader_hint: None,
            history: History::since(now),
            peers: Vec::new(),
            newer_start: NewerStartState::default(),
            renewed_in: None,
            admitting_record: None,
            working: None,
            abandoned_work: None,
            defers_stall_resignation: false,
            handover: None,
            failed_successors: Vec::new(),
            wants_to_lead: Willingness::Willing,
            stopping: false,
            linger: None,
            now,
            next_request: RequestId(1),
            joined_at: RequestId(0),
            formed_at: None,
            out: Output::default(),
            next_event: 1,
            alarms: Vec::new(),
            rng: Xoshiro256PlusPlus::seed_from_u64(seed),
            hard,
            drift_ppm: config.timing.drift_ppm,
            timing: Arc::new(config.timing.clone()),
            config,
        }
    }

    /// The one place where the term changes.
    pub(super) fn advance_term(&mut self, term: Term) {
        debug_assert!(term > self.hard.term, "a term never decreases (S4)");
        let from = self.hard.term;
        self.hard.term = term;
        // S5: a vote belongs to its term.
        self.hard.voted_for = None;
        self.voted_instance = None;

        self.storage.changed(PersistCause::Term);
        self.emit(EventKind::TermAdvanced { from });
    }

    /// Emits an event, with the node's state after the change that it reports.
    #[inline]
    pub(super) fn emit(&mut self, kind: EventKind) {
        let event = Event {
            at: self.now,
            sequence: self.next_event,
            who: self.identity.clone(),
            term: self.hard.term,
            role: self.role,
            leader: self.leader.clone(),
            voted_for: self.hard.voted_for.clone(),
            kind,
        };
        self.next_event += 1;
        self.out.events.push(event);
    }

    /// Raises an alarm, unless it has been raised already.
    pub(super) fn alarm(&mut self, alarm: Alarm, about: Option<NodeId>) {
        let raised = (alarm, about);
        if self.alarms.contains(&raised) {
            return;
        }

        if self.alarms.len() >= ALARMS_MAX {
            self.alarms.remove(0);
        }
        self.alarms.push(raised.clone());
        self.emit(EventKind::Alarmed { alarm, about: raised.1 });
    }

    /// Forgets an alarm, so that it is raised again if its cause returns.
    pub(super) fn clear_alarm(&mut self, alarm: Alarm) {
        self.alarms.retain(|(raised, _)| *raised != alarm);
    }

    /// Sends a request without an event, for periodic requests: heartbeats and probes.
    #[inline]
    pub(super) fn send(&mut self, to: NodeId, term: Term, body: RequestBody) -> RequestId {
        let id = self.next_request;
        self.next_request.0 += 1;

        // If an outdated start of the receiver's disk was recently active, report the newer one.
        let newer_start = self.newer_start_of(&to);
        let from = self.identity.clone();
        self.out.requests.push(Request { newer_start, ..Request::new(from, to, id, term, body) });
        id
    }

    /// Sends a *probe*: a pre-vote without a record, which is always refused and changes no term.
    /// Does nothing if the terms are exhausted.
    pub(super) fn send_probe(&mut self, to: &NodeId) {
        if let Some(term) = self.hard.term.next() {
            self.send(to.clone(), term, RequestBody::PreVote { last: None });
        }
    }

    /// Sends a request, and emits `RequestSent`.
    pub(super) fn send_announced(
        &mut self,
        to: &NodeId,
        term: Term,
        body: RequestBody,
    ) -> RequestId {
        let id = self.next_request;
        let kind = body.kind();
        self.emit(EventKind::RequestSent { id, to: to.clone(), kind, asked_term: term });
        self.send(to.clone(), term, body)
    }

    /// Identifies this process: its node, disk and start.
    pub(super) fn instance(&self) -> Instance {
        self.identity.instance()
    }

    /// The members of the newest record; empty before there is a record.
    pub(super) fn members(&self) -> &[Member] {
        self.hard.record.as_ref().map_or(&[], |record| &record.members)
    }

    pub(super) fn is_member(&self, node: &NodeId) -> bool {
        self.members().iter().any(|member| member.node == *node)
    }

    /// The number of voters in the record, or in the configured list before there is one.
    pub(super) fn voters(&self) -> usize {
        self.hard.record.as_ref().map_or(self.config.members.len(), |record| record.voters())
    }

    pub(super) fn quorum(&self) -> usize {
        quorum(self.voters())
    }

    /// Every other node of the record, or of the configured list before there is one.
    pub(super) fn others(&self) -> Vec<NodeId> {
        let me = &self.config.node;
        match &self.hard.record {
            Some(record) => {
                let nodes = record.members.iter().map(|member| &member.node);
                nodes.filter(|node| *node != me).cloned().collect()
            }
            None => self
                .config
                .members
                .iter()
                .chain(&self.unlisted)
                .filter(|node| *node != me)
                .cloned()
                .collect(),
        }
    }

    /// A random duration between the bounds. It is in nanoseconds, as coarser values would collide.
    pub(super) fn draw(&mut self, min: Duration, max: Duration) -> Duration {
        if min >= max {
            return min;
        }
        Duration::from_nanos(self.rng.random_range(nanos(min)..=nanos(max)))
    }

    /// 128 random bits, never 0.
    pub(super) fn draw_id(&mut self) -> u128 {
        let high: u64 = self.rng.random();
        let low: u64 = self.rng.random();
        (u128::from(high) << 64 | u128::from(low)).max(1)
    }
}

/// Draws the start id from a separate generator, so that it reveals nothing about other draws.
fn start_id(seed: u64) -> StartId {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed.rotate_left(32) ^ 0x6c69_6665);
    StartId(rng.random_range(1..=u64::MAX))
}
