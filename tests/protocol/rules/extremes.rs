//! `Node::step` must handle any input, because a custom transport can deliver messages that no
//! codec has validated.

use std::sync::Arc;
use std::time::Duration;

use crate::support::bench::*;
use bytes::Bytes;
use hustings::event::Alarm;
use hustings::message::{
    CallError, Instance, LeaderHint, NewerStart, Reason, Reply, ReplyBody, Request, RequestBody,
    RequestId, RequestKind, Verdict, Willingness,
};
use hustings::node::Input;
use hustings::record::{MEMBERS_MAX, Member, PROCLAIMED_LEN_MAX, Record, RecordId};
use hustings::types::{
    ClusterHash, DiskId, Incarnation, NodeId, StartId, Term, Time, TraceContext,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Builds messages, each field at its extremes more often than not.
struct Generator(StdRng);

impl Generator {
    fn pick<T: Clone>(&mut self, of: &[T]) -> T {
        of[self.0.random_range(0..of.len())].clone()
    }

    fn number(&mut self) -> u64 {
        self.pick(&[0, 1, 2, 3, 4, 1 << 32, u64::MAX / 2, u64::MAX - 1, u64::MAX])
    }

    fn duration(&mut self) -> Duration {
        let nanos = Duration::from_nanos(u64::MAX);
        self.pick(&[
            Duration::ZERO,
            Duration::from_nanos(1),
            PROMISE,
            PROMISE,
            nanos,
            Duration::MAX,
        ])
    }

    fn node(&mut self) -> NodeId {
        let longest = "x".repeat(hustings::types::NAME_LEN_MAX);
        let name = self.pick(&["a", "b", "b", "c", "c", "stranger", &longest]);
        node(name)
    }

    fn id(&mut self) -> Option<RecordId> {
        let id = RecordId { term: Term(self.number()), index: self.number() };
        self.pick(&[None, Some(id), Some(id), Some(RecordId { term: Term(1), index: 1 })])
    }

    fn record(&mut self) -> Option<Arc<Record>> {
        let mut record =
            self.pick(&[first_record("abc"), record_of("abc", 1, 1), record_of("abc", 2, 2)]);
        match self.0.random_range(0..12) {
            0 => return None,
            1 => record.members.clear(),
            2 => record.members.extend(record.members.clone()),
            3 => record.members.iter_mut().for_each(|member| member.voter = false),
            4 => {
                let member =
                    |at| Member { node: node(&format!("n{at:05}")), disk: DiskId(at), voter: true };
                record.members = (0..self.pick(&[1, 64, 65, 5_000])).map(member).collect();
            }
            5 => {
                let len = self.pick(&[PROCLAIMED_LEN_MAX, PROCLAIMED_LEN_MAX + 1, 1 << 20]);
                record.proclaimed = Bytes::from(vec![0; len]);
            }
            6 | 7 => record.id = self.id().unwrap_or_default(),
            8 => record.parent = self.id().unwrap_or_default(),
            _ => {}
        }
        Some(Arc::new(record))
    }

    fn peer(&mut self, a: &Bench) -> Peer {
        let name = self.node();
        let known = name.as_str().len() == 1;
        let mut peer =
            if known { a.peer(name.as_str()) } else { a.peer("b").with(|b| b.node = name) };
        let identity = &mut peer.0;
        match self.0.random_range(0..20) {
            0 => identity.version = self.pick(&[0, u16::MAX]),
            1 => identity.cluster_hash = ClusterHash(self.number()),
            2 => identity.disk = self.pick(&[DiskId::NONE, DiskId(u128::MAX)]),
            3 => identity.incarnation = Incarnation(self.number()),
            4 => identity.start_id = StartId(self.number()),
            5 => identity.priority = self.pick(&[0, u8::MAX]),
            6 => identity.amnesiac = true,
            _ => {}
        }
        peer
    }

    fn instance(&mut self, a: &Bench) -> Instance {
        let peer = self.peer(a).instance();
        self.pick(&[a.node.identity().instance(), peer])
    }

    fn newer_start(&mut self, a: &Bench) -> Option<Box<NewerStart>> {
        let mut by = self.instance(a);
        (by.incarnation, by.start_id) = (Incarnation(self.number()), StartId(self.number()));
        let report = Box::new(NewerStart { by, twin: self.pick(&[false, true]) });
        self.pick(&[None, None, None, Some(report)])
    }

    fn term(&mut self, a: &Bench) -> Term {
        let own = a.term();
        let (next, far) = (own.saturating_add(1), own.saturating_add(1 << 32));
        Term(self.pick(&[own, own, next, own.saturating_sub(1), 0, far, u64::MAX]))
    }

    fn request(&mut self, a: &mut Bench) -> Request {
        let body = match self.0.random_range(0..8) {
            0 => RequestBody::PreVote { last: self.id() },
            1 => RequestBody::RequestVote { last: self.id(), transfer: None },
            2 => RequestBody::RequestVote {
                last: self.id(),
                transfer: Some((self.instance(a), self.term(a))),
            },
            3..6 => RequestBody::AppendEntries {
                promise: self.duration(),
                record: self.record(),
                committed: self.id(),
                rank: self.pick(&[None, Some(0), Some(u8::MAX)]),
                election: TraceContext::NONE,
                advertised: None,
                timing: None,
            },
            6 => RequestBody::TimeoutNow,
            _ => RequestBody::Resign,
        };

        let (from, term) = (self.peer(a), self.term(a));
        let mut request = a.request(&from, term.0, body);
        request.id = RequestId(self.number());
        request.newer_start = self.newer_start(a);
        request
    }

    fn reply(&mut self, a: &Bench, sent: &[Request]) -> Reply {
        let leader_hint =
            LeaderHint { leader: self.node(), term: self.term(a), age: self.duration() };
        let (remainder, promised) = (self.duration(), self.duration());
        let vote = ReplyBody::Vote {
            remainder,
            record: self.record(),
            leader_hint: self.pick(&[None, Some(leader_hint)]),
            voted_for: None,
        };
        let ack = ReplyBody::Append {
            promised,
            durable: self.id(),
            willingness: self.pick(Willingness::ALL),
            clock: None,
            status: None,
        };

        let (id, kind) = match sent.len() {
            0 => {
                (RequestId(self.number()), self.pick(&[RequestKind::PreVote, RequestKind::Resign]))
            }
            _ => {
                let request = &sent[self.0.random_range(0..sent.len())];
                (request.id, request.body.kind())
            }
        };

        let refusal = Verdict::Refused(self.pick(Reason::ALL));
        let mut reply = Reply::new(
            Arc::new(self.peer(a).0),
            self.instance(a),
            id,
            kind,
            self.term(a),
            self.pick(&[Verdict::Granted, Verdict::Granted, refusal]),
            self.pick(&[vote.clone(), vote, ack.clone(), ack, ReplyBody::None]),
        );
        reply.processing_time = self.duration();
        reply.newer_start = self.newer_start(a);
        reply
    }

    fn other_input(&mut self, sent: &[Request]) -> Input {
        let to = self.node();
        let id = sent.last().map_or(RequestId(u64::MAX), |request| request.id);
        let paused = self.duration();
        self.pick(&[
            Input::Tick,
            Input::Tick,
            Input::Paused(paused),
            Input::AskPromise(paused),
            Input::CallFailed { id, to: to.clone(), error: CallError::Timeout },
            Input::Proclaim(Bytes::from(vec![0; PROCLAIMED_LEN_MAX + 1])),
            Input::Campaign,
            Input::Heartbeat,
            Input::AddMember(to.clone()),
            Input::RemoveMember(to.clone()),
            Input::Transfer(Some(to)),
        ])
    }
}

/// The node's record must stay within the limits, so that it can still be sent to peers.
#[test]
fn extreme_messages_cause_no_panic_loop_or_oversized_record() {
    for seed in 0..600 {
        let mut generator = Generator(StdRng::seed_from_u64(seed));
        let mut a = if seed % 8 == 0 { abc().blank().start() } else { abc().start() };
        if seed % 3 == 0 && seed % 8 != 0 {
            a.lead();
        }

        let mut sent = Vec::new();
        for _ in 0..40 {
            let out = match generator.0.random_range(0..6) {
                0 | 1 => {
                    let request = generator.request(&mut a);
                    a.receive(request, None)
                }
                2 | 3 => {
                    let reply = generator.reply(&a, &sent);
                    a.step(Input::Reply(reply))
                }
                4 if a.node.deadline() < Time(1 << 62) => {
                    a.now = a.now.max(a.node.deadline());
                    a.step(Input::Tick)
                }
                _ => {
                    let input = generator.other_input(&sent);
                    a.step(input)
                }
            };
            sent.extend(out.requests);

            let state = a.node.hard_state();
            assert!(
                state.record.as_ref().is_none_or(|record| record.is_sound(state.term)),
                "seed {seed}: {state:?}"
            );
        }
    }
}

/// S13: the core itself enforces a record's limits, in requests and in replies.
#[test]
fn a_record_beyond_the_limits_is_refused() {
    let mut huge = record_of("abc", 2, 2);
    huge.members.extend((0..MEMBERS_MAX).map(|at| Member {
        node: node(&format!("n{at:03}")),
        disk: DiskId(9),
        voter: false,
    }));
    let mut a = abc().start();

    let out = a.append("b", 2, huge.clone());
    assert_eq!((verdict(&out), a.last()), (refused(Reason::Unsupported), id(1, 1)));
    assert!(happened(&out, |kind| matches!(
        kind,
        hustings::event::EventKind::Alarmed { alarm: Alarm::ForeignRecord, .. }
    )));

    let pre_votes = a.become_pre_candidate();
    let body = ReplyBody::Vote {
        remainder: Duration::ZERO,
        record: Some(Arc::new(huge)),
        leader_hint: None,
        voted_for: None,
    };
    let reply = a.reply(&pre_votes[0], 2, refused(Reason::RecordBehind), body);
    a.step(Input::Reply(reply));
    assert_eq!(a.last(), id(1, 1));
}

/// S11: adopting a record of term `u64::MAX` would exhaust the terms, whatever the sender's own
/// term.
#[test]
fn a_record_of_an_absurd_term_is_refused() {
    let mut a = abc().start();
    let pre_votes = a.become_pre_candidate();
    let record = Some(Arc::new(record_of("abc", u64::MAX, 2)));
    let body =
        ReplyBody::Vote { remainder: Duration::ZERO, record, leader_hint: None, voted_for: None };
    let reply = a.reply(&pre_votes[0], 2, refused(Reason::RecordBehind), body);

    a.step(Input::Reply(reply));
    assert_eq!((a.last(), a.term()), (id(1, 1), 1));
}
