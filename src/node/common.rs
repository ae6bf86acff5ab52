//! What a node keeps whatever its role is (paper, figure 2: the state on all servers), and what
//! every role does with it: emit an event, send a request, enter a term.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::io::Output;
use super::storage::Storage;
use crate::config::{Config, Timing};
use crate::event::{Alarm, Event, EventKind, LostLeader, PersistCause, Role};
use crate::message::{
    Identity, Instance, LeaderHint, Request, RequestBody, RequestId, Willingness,
};
use crate::promise::Promises;
use crate::quorum::quorum;
use crate::record::{HardState, Member, Record};
use crate::types::{NodeId, StartId, Term, Time, nanos};

/// Alarms that are remembered, so that each is raised once.
const ALARMS_MAX: usize = 16;

/// How many times longer than usual a node waits for slow disks.
const SLOW_DISK_FACTOR_MAX: u32 = 16;

/// The state of a node that outlives its roles.
#[derive(Debug)]
pub(super) struct Common {
    pub(super) config: Config,
    /// Before there is a record: nodes beyond the list whose record this node would take.
    pub(super) unlisted: Vec<NodeId>,
    /// The timing in force: that of the leader of the term, or else the configured one (E10).
    /// Heartbeats that tell of it share it.
    pub(super) timing: Arc<Timing>,
    /// What this node says of itself in every message.
    pub(super) identity: Arc<Identity>,
    /// Term, vote and record as decided in memory; the disk may be behind (S12).
    pub(super) hard: HardState,
    /// What the disk is known to hold, and what waits for it.
    pub(super) storage: Storage,
    /// The largest bound on the drift of clocks that this node was told of, its own included.
    pub(super) drift_ppm: u32,
    /// The newest record known to be committed. Memory only: unknown after a restart.
    pub(super) committed: Option<Arc<Record>>,
    /// What this node owes to leaders, former leaders and itself.
    pub(super) promises: Promises,
    /// The start of the candidate that got this term's vote, unless that was before a restart.
    pub(super) voted_instance: Option<Instance>,
    /// The lost connection that permits a vote before a promise is over (E2).
    pub(super) evidence: Option<CrashEvidence>,
    /// The leader that this node follows, or itself. Every event carries it, and the role.
    pub(super) leader: Option<NodeId>,
    pub(super) role: Role,
    /// A leader that only a neighbour is in contact with, and when the neighbour said so.
    pub(super) leader_hint: Option<(LeaderHint, Time)>,
    pub(super) history: History,
    pub(super) peers: Vec<Peer>,
    pub(super) newer_start: NewerStartState,
    /// The term under which user work runs; the work may outlive the leadership.
    pub(super) working: Option<Term>,
    pub(super) handover: Option<Handover>,
    /// What the user said last: see [`Common::willingness`].
    pub(super) wants_to_lead: Willingness,
    /// The user has asked for a shutdown.
    pub(super) stopping: bool,
    pub(super) now: Time,
    pub(super) next_request: RequestId,
    /// The first request that carried the cluster's hash, if this node joined since its start.
    pub(super) joined_at: RequestId,
    pub(super) out: Output,
    next_event: u64,
    alarms: Vec<(Alarm, Option<NodeId>)>,
    rng: Xoshiro256PlusPlus,
}

/// A leader that is gone. The promise to it in that term no longer forbids a vote; its remainder
/// still delays the next leader's lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CrashEvidence {
    pub(super) leader: Instance,
    pub(super) term: Term,
}

/// `TimeoutNow` has left, and the successor has until the deadline to lead.
#[derive(Debug)]
pub(super) struct Handover {
    pub(super) to: NodeId,
    pub(super) request: RequestId,
    pub(super) deadline: Time,
}

/// What is remembered of the last leader, and of the elections since.
#[derive(Debug)]
pub(super) struct History {
    pub(super) lost: Option<LostLeader>,
    pub(super) leaderless_since: Time,
    /// The rank that the last leader gave to this node.
    pub(super) rank: Option<u8>,
    pub(super) attempts: u64,
    pub(super) evidence_retries: u32,
}

impl History {
    pub(super) fn since(start: Time) -> History {
        History {
            lost: None,
            leaderless_since: start,
            rank: None,
            attempts: 0,
            evidence_retries: 0,
        }
    }

    pub(super) fn lose_leader(&mut self, lost: LostLeader, rank: Option<u8>) {
        self.leaderless_since = lost.last_contact;
        self.lost = Some(lost);
        self.rank = rank;
        self.attempts = 0;
    }
}

/// What is remembered of another node.
#[derive(Debug)]
pub(super) struct Peer {
    /// Its newest start.
    pub(super) newest: Instance,
    /// This node's outbound connection to it closed, and has not come back.
    pub(super) disconnected: bool,
    pub(super) earlier: Option<EarlierStart>,
}

/// An earlier start of a peer's disk, heard after the newest one was known.
#[derive(Debug, Clone)]
pub(super) struct EarlierStart {
    pub(super) instance: Instance,
    /// The newest start has spoken since: both are alive.
    pub(super) both_alive: bool,
    pub(super) first_seen: Time,
    pub(super) last_seen: Time,
}

/// What this node knows of a newer start of its own disk.
#[derive(Debug, Default)]
pub(super) struct NewerStartState {
    /// From then on this disk counts for nothing.
    pub(super) known_since: Option<Time>,
    pub(super) next_probe: Time,
}

impl Common {
    pub(super) fn new(config: Config, hard: HardState, seed: u64, now: Time) -> Common {
        // E3. What an empty disk has forgotten may have been the longest promise that is permitted,
        // should it turn out that the cluster exists (D2).
        let forgotten = match hard.record {
            Some(_) => Duration::ZERO,
            None => config.timing.promise_max,
        };
        let longest = hard.promise_max.max(forgotten);
        Common {
            identity: Arc::new(Identity::of(&config, &hard, start_id(seed))),
            storage: Storage::holding(&hard),
            unlisted: Vec::new(),
            committed: None,
            promises: Promises::after_start(now, longest),
            voted_instance: None,
            evidence: None,
            leader: None,
            role: Role::Follower,
            leader_hint: None,
            history: History::since(now),
            peers: Vec::new(),
            newer_start: NewerStartState::default(),
            working: None,
            handover: None,
            wants_to_lead: Willingness::Willing,
            stopping: false,
            now,
            next_request: RequestId(1),
            joined_at: RequestId(0),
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

    /// Every event leaves here, with the state after the change that it tells of.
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

    /// Tells the operator of a condition, once.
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

    /// The condition is over: if it comes back, the operator is told again.
    pub(super) fn clear_alarm(&mut self, alarm: Alarm) {
        self.alarms.retain(|(raised, _)| *raised != alarm);
    }

    /// Sends a request without an event: heartbeats and questions that repeat without end.
    #[inline]
    pub(super) fn send(&mut self, to: NodeId, term: Term, body: RequestBody) -> RequestId {
        let id = self.next_request;
        self.next_request.0 += 1;
        let newer_start = self.newer_start_of(&to);
        let from = self.identity.clone();
        self.out.requests.push(Request { from, to, id, term, body, newer_start });
        id
    }

    /// Sends a request, and announces it in an event before.
    pub(super) fn send_announced(
        &mut self,
        to: &NodeId,
        term: Term,
        body: RequestBody,
    ) -> RequestId {
        let (id, kind) = (self.next_request, body.kind());
        self.emit(EventKind::RequestSent { id, to: to.clone(), kind, asked_term: term });
        self.send(to.clone(), term, body)
    }

    /// This start of this node on this disk.
    pub(super) fn instance(&self) -> Instance {
        self.identity.instance()
    }

    /// The members of the newest record, this node among them; nobody before there is a record.
    pub(super) fn members(&self) -> &[Member] {
        self.hard.record.as_ref().map_or(&[], |record| &record.members)
    }

    pub(super) fn is_member(&self, node: &NodeId) -> bool {
        self.members().iter().any(|member| member.node == *node)
    }

    /// How many nodes vote: by the record, or by the configured list before there is one.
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

    /// How long this node waits for what takes a write here and on the disks of others, which are no
    /// quicker as a rule: `usual`, and longer where its own disk is slow.
    pub(super) fn write_timeout(&self, usual: Duration) -> Duration {
        (self.storage.last_write_time * 3).clamp(usual, usual * SLOW_DISK_FACTOR_MAX)
    }

    /// A random duration between the bounds, drawn in nanoseconds: ticks would collide.
    pub(super) fn draw(&mut self, min: Duration, max: Duration) -> Duration {
        if min >= max {
            return min;
        }
        Duration::from_nanos(self.rng.random_range(nanos(min)..=nanos(max)))
    }

    /// 128 random bits, never 0.
    pub(super) fn draw_id(&mut self) -> u128 {
        let halves: (u64, u64) = (self.rng.random(), self.rng.random());
        (u128::from(halves.0) << 64 | u128::from(halves.1)).max(1)
    }
}

/// The number of this start, from a generator of its own: it tells nothing of what else is drawn.
fn start_id(seed: u64) -> StartId {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed.rotate_left(32) ^ 0x6c69_6665);
    StartId(rng.random_range(1..=u64::MAX))
}
