//! A test bench for one `Node`: a test chooses its hard state, feeds it inputs and checks its
//! outputs.
//!
//! The node is always `a` of a cluster `abc` (or of another size); the others exist only as
//! identities. Time advances only when a test advances it. Disk writes complete at once, unless the
//! test uses [`Setup::slow_disk`].
//!
//! A *promise* is a voter's lease grant: for that long, it votes for no other candidate. A *record*
//! is a membership record, and `(1,1)` is its id: the term and the index.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hustings::config::Config;
use hustings::event::{CallId, Event, EventKind, Role};
use hustings::message::{
    Identity, Instance, Reason, Reply, ReplyBody, Request, RequestBody, RequestId, RequestKind,
    Verdict, Willingness,
};
use hustings::node::{Input, Node, Output, Persist};
use hustings::record::{HardState, Member, Record, RecordId};
use hustings::types::{
    ClusterHash, ClusterId, DiskId, Incarnation, NodeId, StartId, Term, Time, TraceContext,
};

pub const MS: Duration = Duration::from_millis(1);
/// The default times: heartbeat 50 ms, election timeout 150 to 300 ms, promise 150 ms.
pub const HEARTBEAT: Duration = Duration::from_millis(50);
pub const ET_MIN: Duration = Duration::from_millis(150);
pub const ET_MAX: Duration = Duration::from_millis(300);
pub const PROMISE: Duration = Duration::from_millis(150);

pub fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a name")
}

pub fn id(term: u64, index: u64) -> RecordId {
    RecordId { term: Term(term), index }
}

/// Returns a member's disk id at bootstrap: 1 for `a`, 2 for `b`, and so on.
pub fn disk_of(name: &str) -> DiskId {
    DiskId(u128::from(name.as_bytes()[0] - b'a') + 1)
}

/// The first record of a cluster with one member for each letter.
pub fn first_record(members: &str) -> Record {
    let member =
        |c: char| Member { node: node(&c.to_string()), disk: disk_of(&c.to_string()), voter: true };
    Record::first(members.chars().map(member).collect())
}

/// The record `(term, index)` of that cluster.
pub fn record_of(members: &str, term: u64, index: u64) -> Record {
    let first = first_record(members);
    if (term, index) == (0, 0) {
        return first;
    }
    Record {
        id: id(term, index),
        parent: id(term.saturating_sub(1), index.saturating_sub(1)),
        ..first
    }
}

/// The initial configuration and hard state of node `a`.
pub struct Setup {
    pub config: Config,
    pub state: HardState,
    members: String,
    seed: u64,
    quarantined: bool,
    manual_disk: bool,
}

/// A member `a` of `abc` that has voted before: term 1, record (1,1).
pub fn abc() -> Setup {
    Setup::of("abc")
}

impl Setup {
    pub fn of(members: &str) -> Setup {
        let names: Vec<NodeId> = members.chars().map(|c| node(&c.to_string())).collect();
        let config = Config::new(ClusterId::new("test").expect("a name"), node("a"), names);

        let mut state = HardState::new(disk_of("a"), config.timing.promise_max);
        state.incarnation = Incarnation(1);
        state.votes_above = Some(Term(0));
        state.cluster_hash = first_record(members).cluster_hash();
        state.term = Term(1);
        state.record = Some(Arc::new(record_of(members, 1, 1)));

        Setup {
            config,
            state,
            members: members.to_owned(),
            seed: 7,
            quarantined: false,
            manual_disk: false,
        }
    }

    pub fn term(mut self, term: u64) -> Setup {
        self.state.term = Term(term);
        self
    }

    pub fn voted(mut self, name: &str) -> Setup {
        self.state.voted_for = Some(node(name));
        self
    }

    pub fn record(mut self, term: u64, index: u64) -> Setup {
        self.state.record = Some(Arc::new(record_of(&self.members, term, index)));
        self
    }

    pub fn seed(mut self, seed: u64) -> Setup {
        self.seed = seed;
        self
    }

    /// Starts with a disk that no record has admitted as a voter.
    pub fn amnesiac(mut self) -> Setup {
        self.state.votes_above = None;
        self
    }

    /// A disk that holds nothing: a first start, or a lost disk.
    pub fn blank(mut self) -> Setup {
        let incarnation = self.state.incarnation;
        self.state = HardState {
            incarnation,
            ..HardState::new(self.state.disk, self.config.timing.promise_max)
        };
        self
    }

    pub fn disk(mut self, disk: u128) -> Setup {
        self.state.disk = DiskId(disk);
        self
    }

    /// Starts within the restart quarantine. By default the clock skips past it.
    pub fn quarantined(mut self) -> Setup {
        self.quarantined = true;
        self
    }

    /// Keeps each write pending until [`Bench::persisted`] or [`Bench::persist_failed`].
    pub fn slow_disk(mut self) -> Setup {
        self.manual_disk = true;
        self
    }

    pub fn with(mut self, change: impl FnOnce(&mut Setup)) -> Setup {
        change(&mut self);
        self
    }

    pub fn start(self) -> Bench {
        let mut now = Time(1_000_000_000);
        let mut out = Output::default();
        let quarantine = self.state.promise_max;
        let machine = Node::new(self.config, self.state, self.seed, now, &mut out);
        if !self.quarantined {
            now = now + quarantine;
        }

        let mut bench = Bench {
            node: machine,
            now,
            members: self.members,
            manual_disk: self.manual_disk,
            writing: None,
            started: Output::default(),
            next_call: 0,
            next_request: 0,
            ticks: 0,
        };
        let started = bench.settle(out);
        bench.started = started;
        bench
    }
}

/// The node, its time and its disk.
pub struct Bench {
    pub node: Node,
    pub now: Time,
    /// The pending write, if `manual_disk` is set.
    pub writing: Option<Persist>,
    /// The output of the node's start.
    pub started: Output,
    pub manual_disk: bool,
    members: String,
    next_call: u64,
    next_request: u64,
    ticks: u32,
}

/// The identity that another member puts in its messages.
#[derive(Clone)]
pub struct Peer(pub Identity);

impl Peer {
    pub fn instance(&self) -> Instance {
        self.0.instance()
    }

    pub fn with(mut self, change: impl FnOnce(&mut Identity)) -> Peer {
        change(&mut self.0);
        self
    }
}

/// Accessors.
impl Bench {
    pub fn role(&self) -> Role {
        self.node.role()
    }

    pub fn term(&self) -> u64 {
        self.node.term().0
    }

    pub fn leader(&self) -> Option<&str> {
        self.node.leader().map(NodeId::as_str)
    }

    pub fn voted_for(&self) -> Option<&str> {
        self.node.hard_state().voted_for.as_ref().map(NodeId::as_str)
    }

    pub fn last(&self) -> RecordId {
        self.node.hard_state().last().expect("a record")
    }

    pub fn is_exclusive(&self) -> bool {
        self.node.lease().is_some_and(|lease| lease.is_exclusive(self.now))
    }

    /// Returns another member of this cluster, with its original disk.
    pub fn peer(&self, name: &str) -> Peer {
        let mut identity = Identity::new(ClusterId::new("test").expect("a name"), node(name));
        identity.cluster_hash = first_record(&self.members).cluster_hash();
        identity.disk = disk_of(name);
        identity.start_id = StartId(1);
        identity.timing = self.node.config().timing.fingerprint();
        identity.priority = 100;
        Peer(identity)
    }

    /// The other members' names.
    pub fn others(&self) -> Vec<String> {
        self.members.chars().skip(1).map(String::from).collect()
    }
}

/// Inputs.
impl Bench {
    pub fn step(&mut self, input: Input) -> Output {
        let mut out = Output::default();
        self.node.step(self.now, input, &mut out);
        self.settle(out)
    }

    /// Completes the write that `out` requests, or keeps it pending if `manual_disk` is set.
    fn settle(&mut self, mut out: Output) -> Output {
        let Some(persist) = out.persist.clone() else { return out };
        assert!(self.writing.is_none(), "one write at a time");
        if self.manual_disk {
            self.writing = Some(persist);
            return out;
        }

        let more = self.step(Input::Persisted(persist.write));
        append(&mut out, more);
        out
    }

    /// Completes the pending write.
    pub fn persisted(&mut self) -> Output {
        let persist = self.writing.take().expect("a write under way");
        self.step(Input::Persisted(persist.write))
    }

    /// Fails the pending write.
    pub fn persist_failed(&mut self) -> Output {
        let persist = self.writing.take().expect("a write under way");
        self.step(Input::PersistFailed(persist.write, "EIO".to_owned()))
    }

    /// Advances the clock without ticking the node.
    pub fn pass(&mut self, duration: Duration) {
        self.now = self.now + duration;
    }

    /// Advances the clock, with a tick at each deadline.
    pub fn wait(&mut self, duration: Duration) -> Output {
        let end = self.now + duration;
        let mut out = Output::default();
        while self.node.deadline() <= end {
            let ticked = self.tick();
            append(&mut out, ticked);
        }
        self.now = end;
        out
    }

    /// Advances the clock to the node's next deadline, and ticks.
    pub fn tick(&mut self) -> Output {
        self.now = self.now.max(self.node.deadline());
        self.ticks += 1;
        assert!(self.ticks < 10_000, "a deadline that was served comes again and again");
        assert!(
            self.now < Time(100_000_000_000),
            "nothing that a test waits for takes 100 s, and a deadline comes"
        );

        self.step(Input::Tick)
    }

    pub fn request(&mut self, from: &Peer, term: u64, body: RequestBody) -> Request {
        self.next_request += 1;
        let from = Arc::new(from.0.clone());
        Request::new(from, node("a"), RequestId(self.next_request), Term(term), body)
    }

    pub fn receive(&mut self, request: Request, peer: Option<&str>) -> Output {
        self.next_call += 1;
        let call = CallId(self.next_call);
        self.step(Input::Request {
            call,
            request,
            context: TraceContext::NONE,
            peer: peer.map(node),
        })
    }

    /// Delivers a request from a peer.
    pub fn ask(&mut self, from: &Peer, term: u64, body: RequestBody) -> Output {
        let request = self.request(from, term, body);
        self.receive(request, None)
    }

    pub fn request_vote(&mut self, from: &str, term: u64, last: RecordId) -> Output {
        let peer = self.peer(from);
        self.ask(&peer, term, RequestBody::RequestVote { last: Some(last), transfer: None })
    }

    pub fn pre_vote(&mut self, from: &str, term: u64, last: RecordId) -> Output {
        let peer = self.peer(from);
        self.ask(&peer, term, RequestBody::PreVote { last: Some(last) })
    }

    pub fn heartbeat(&mut self, from: &str, term: u64) -> Output {
        let peer = self.peer(from);
        self.ask(&peer, term, append_entries(None, None))
    }

    pub fn append(&mut self, from: &str, term: u64, record: Record) -> Output {
        let peer = self.peer(from);
        self.ask(&peer, term, append_entries(Some(record), None))
    }

    /// Builds the reply of the peer that `request` was sent to.
    pub fn reply(&self, request: &Request, term: u64, verdict: Verdict, body: ReplyBody) -> Reply {
        let from = self.peer(request.to.as_str());
        Reply::new(
            Arc::new(from.0),
            request.from.instance(),
            request.id,
            request.body.kind(),
            Term(term),
            verdict,
            body,
        )
    }

    /// Grants a vote or pre-vote, from a voter with no outstanding promise.
    pub fn grant(&mut self, request: &Request) -> Output {
        self.grant_owing(request, Duration::ZERO)
    }

    /// Grants a vote or pre-vote, from a voter whose last promise runs for another `remainder`.
    pub fn grant_owing(&mut self, request: &Request, remainder: Duration) -> Output {
        let body = ReplyBody::Vote { remainder, record: None, leader_hint: None, voted_for: None };
        let reply = self.reply(request, request.term.0, Verdict::Granted, body);
        self.step(Input::Reply(reply))
    }

    pub fn refuse(&mut self, request: &Request, term: u64, reason: Reason) -> Output {
        let body = ReplyBody::Vote {
            remainder: Duration::ZERO,
            record: None,
            leader_hint: None,
            voted_for: None,
        };
        let reply = self.reply(request, term, Verdict::Refused(reason), body);
        self.step(Input::Reply(reply))
    }

    /// Builds an acknowledgement that gives the requested promise and reports the sent record as
    /// durable.
    pub fn ack_reply(&self, request: &Request) -> Reply {
        let RequestBody::AppendEntries { promise, record, .. } = &request.body else {
            panic!("{request:?}")
        };
        let durable = record.as_ref().map(|record| record.id);
        let body = ReplyBody::Append {
            promised: *promise,
            durable,
            willingness: Willingness::Willing,
            clock: None,
            status: None,
        };
        self.reply(request, request.term.0, Verdict::Granted, body)
    }

    /// Builds the reply of a disk that is not admitted, and has stored this node's committed record.
    pub fn reply_of_new_disk(&self, request: &Request, disk: DiskId) -> Reply {
        let mut reply = self.ack_reply(request);
        let from = Arc::make_mut(&mut reply.from);
        (from.disk, from.amnesiac) = (disk, true);

        if let ReplyBody::Append { durable, .. } = &mut reply.body {
            *durable = durable.or(self.node.committed().map(|record| record.id));
        }
        reply
    }

    pub fn ack(&mut self, request: &Request) -> Output {
        let reply = self.ack_reply(request);
        self.step(Input::Reply(reply))
    }
}

/// Role transitions.
impl Bench {
    /// Follows `leader` in `term`.
    pub fn follow(&mut self, leader: &str, term: u64) {
        let out = self.heartbeat(leader, term);
        assert!(verdict(&out).is_granted(), "{out:?}");
        assert_eq!(self.leader(), Some(leader));
    }

    /// Lets the election timeout expire. Returns the node's pre-vote requests.
    pub fn become_pre_candidate(&mut self) -> Vec<Request> {
        let out = self.tick();
        assert_eq!(self.role(), Role::PreCandidate, "{:?}", out.events);
        requests(&out, RequestKind::PreVote)
    }

    /// Makes the node win a pre-vote. Returns its vote requests.
    pub fn become_candidate(&mut self) -> Vec<Request> {
        let asked = self.become_pre_candidate();
        let mut votes = Vec::new();
        for request in &asked {
            if self.role() == Role::PreCandidate {
                votes = requests(&self.grant(request), RequestKind::RequestVote);
            }
        }
        assert_eq!(self.role(), Role::Candidate);
        votes
    }

    /// Lets a candidacy time out, and returns the output of its last step.
    pub fn time_out(&mut self) -> Output {
        loop {
            let out = self.tick();
            if self.role() != Role::Candidate {
                return out;
            }
        }
    }

    /// Makes the node win an election. Returns the requests that replicate its no-op.
    pub fn become_leader(&mut self) -> Vec<Request> {
        let asked = self.become_candidate();
        let mut appends = Vec::new();
        for request in &asked {
            if self.role() == Role::Candidate {
                appends = requests(&self.grant(request), RequestKind::AppendEntries);
            }
        }
        assert_eq!(self.role(), Role::Leader);
        appends
    }

    /// Makes the node the exclusive leader, with its no-op acknowledged by all peers.
    pub fn lead(&mut self) -> Output {
        let mut out = Output::default();
        for request in self.become_leader() {
            let acked = self.ack(&request);
            append(&mut out, acked);
        }
        assert!(self.is_exclusive(), "{:?}", self.node.lease());
        out
    }

    /// Starts a heartbeat round, and returns its requests.
    pub fn round(&mut self) -> Vec<Request> {
        requests(&self.step(Input::Heartbeat), RequestKind::AppendEntries)
    }
}

pub fn append_entries(record: Option<Record>, committed: Option<RecordId>) -> RequestBody {
    RequestBody::AppendEntries {
        promise: PROMISE,
        record: record.map(Arc::new),
        committed,
        rank: None,
        election: TraceContext::NONE,
        advertised: None,
        timing: None,
    }
}

fn append(out: &mut Output, mut more: Output) {
    out.persist = more.persist.take().or_else(|| out.persist.take());
    out.events.append(&mut more.events);
    out.requests.append(&mut more.requests);
    out.replies.append(&mut more.replies);
    out.dropped.append(&mut more.dropped);
}

/// The one reply of an output.
pub fn reply(out: &Output) -> &Reply {
    assert_eq!(out.replies.len(), 1, "one reply: {:?}", out.replies);
    &out.replies[0].1
}

pub fn verdict(out: &Output) -> Verdict {
    reply(out).verdict.clone()
}

pub fn refused(reason: Reason) -> Verdict {
    Verdict::Refused(reason)
}

/// Returns the remaining promise time in a vote reply.
pub fn remainder(out: &Output) -> Duration {
    match &reply(out).body {
        ReplyBody::Vote { remainder, .. } => *remainder,
        other => panic!("{other:?}"),
    }
}

/// Returns the promise and the durable record in an `AppendEntries` reply.
pub fn acked(out: &Output) -> (Duration, Option<RecordId>) {
    match &reply(out).body {
        ReplyBody::Append { promised, durable, .. } => (*promised, *durable),
        other => panic!("{other:?}"),
    }
}

pub fn requests(out: &Output, kind: RequestKind) -> Vec<Request> {
    out.requests.iter().filter(|request| request.body.kind() == kind).cloned().collect()
}

/// Returns the recipient of each request.
pub fn asked(requests: &[Request]) -> Vec<&str> {
    requests.iter().map(|request| request.to.as_str()).collect()
}

pub fn happened(out: &Output, which: impl Fn(&EventKind) -> bool) -> bool {
    out.events.iter().any(|event: &Event| which(&event.kind))
}

pub fn value(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

/// The cluster hash of a member that has not bootstrapped.
pub fn no_cluster_hash() -> ClusterHash {
    ClusterHash(0)
}
