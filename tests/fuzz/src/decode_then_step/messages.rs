//! Generates nearly valid messages from fuzzer input.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hustings::internal::NodeInternals;
use hustings::message::{
    Identity, Instance, LeaderHint, NewerStart, Reason, Reply, ReplyBody, Request, RequestBody,
    RequestId, RequestKind, Verdict,
};
use hustings::node::Node;
use hustings::record::{MEMBERS_MAX, Member, PROCLAIMED_LEN_MAX, Record, RecordId};
use hustings::types::{
    ClusterHash, ClusterId, DiskId, GroupId, Incarnation, NodeId, StartId, Term, TraceContext,
};

use crate::cursor::Cursor;

/// The first is the node itself; the last is never a member.
const NAMES: [&str; 6] = ["a", "b", "c", "d", "e", "x"];

pub(super) fn name(at: usize) -> NodeId {
    NodeId::new(NAMES[at % NAMES.len()]).expect("a name")
}

pub(super) fn disk(at: usize) -> DiskId {
    DiskId(at as u128 + 1)
}

/// The first `members` names, each on its disk.
pub(super) fn first_record(members: usize) -> Record {
    Record::first(
        (0..members).map(|at| Member { node: name(at), disk: disk(at), voter: true }).collect(),
    )
}

/// Generates messages for a node, based on its current state.
pub(super) struct Generator<'a, 'b> {
    pub(super) node: &'a Node,
    pub(super) bytes: &'a mut Cursor<'b>,
}

impl Generator<'_, '_> {
    pub(super) fn request(&mut self) -> Request {
        let from = Arc::new(self.identity());
        let to = self.node.config().node.clone();
        let id = RequestId(self.bytes.number());
        let term = self.term();
        Request::new(from, to, id, term, self.request_body())
    }

    /// Returns a request with values that the codec would reject.
    pub(super) fn exaggerated_request(&mut self) -> Request {
        let mut request = self.request();
        request.newer_start = self.newer_start();
        if let RequestBody::AppendEntries { promise, record, .. } = &mut request.body {
            if self.bytes.flag() {
                *promise = Duration::MAX;
            }
            self.exaggerate(record);
        }
        request
    }

    pub(super) fn exaggerated_reply(&mut self, asked: &[Request]) -> Reply {
        let mut reply = self.reply(asked);
        reply.newer_start = self.newer_start();
        if self.bytes.flag() {
            reply.processing_time = Duration::MAX;
        }

        match &mut reply.body {
            ReplyBody::Vote { remainder, record, leader_hint, .. } => {
                if self.bytes.flag() {
                    *remainder = Duration::MAX;
                    leader_hint.iter_mut().for_each(|hint| hint.age = Duration::MAX);
                }
                self.exaggerate(record);
            }
            ReplyBody::Append { promised, .. } if self.bytes.flag() => *promised = Duration::MAX,
            _ => {}
        }
        reply
    }

    /// May give a record too many members, too large a value or the largest index.
    fn exaggerate(&mut self, record: &mut Option<Arc<Record>>) {
        let Some(record) = record.as_mut().map(Arc::make_mut) else { return };
        match self.bytes.byte() % 8 {
            0 => {
                let member = |at| Member {
                    node: NodeId::new(format!("n{at:04}")).expect("a name"),
                    disk: disk(at),
                    voter: true,
                };
                record.members = (0..MEMBERS_MAX + 1).map(member).collect();
            }
            1 => record.proclaimed = Bytes::from(vec![0; PROCLAIMED_LEN_MAX + 1]),
            2 => record.id.index = u64::MAX,
            _ => {}
        }
    }

    fn newer_start(&mut self) -> Option<Box<NewerStart>> {
        if self.bytes.byte() < 192 {
            return None;
        }
        let mut by = self.instance();
        by.incarnation = Incarnation(self.bytes.number());
        by.start_id = StartId(self.bytes.number());
        Some(Box::new(NewerStart { by, twin: self.bytes.flag() }))
    }

    fn request_body(&mut self) -> RequestBody {
        match self.bytes.byte() % 8 {
            0 => RequestBody::PreVote { last: self.last() },
            1 => RequestBody::RequestVote { last: self.last(), transfer: None },
            2 => {
                let transfer = Some((self.instance(), self.term()));
                RequestBody::RequestVote { last: self.last(), transfer }
            }
            3..=5 => RequestBody::AppendEntries {
                promise: self.bytes.duration(),
                record: self.record().map(Arc::new),
                committed: self.last(),
                rank: Some(self.bytes.byte()).filter(|rank| *rank < 250),
                election: TraceContext::NONE,
                advertised: None,
                timing: None,
            },
            6 => RequestBody::TimeoutNow,
            _ => RequestBody::Resign,
        }
    }

    /// Returns a reply to one of the requests in `asked`, or an unsolicited one.
    pub(super) fn reply(&mut self, asked: &[Request]) -> Reply {
        let chosen = self.bytes.below(asked.len() + 1);
        let mut from = self.identity();
        let Some(request) = asked.iter().rev().nth(chosen) else {
            let kind = [RequestKind::PreVote, RequestKind::AppendEntries, RequestKind::Resign]
                [self.bytes.below(3)];
            let id = RequestId(self.bytes.number());
            let to = self.instance();
            return self.answer(from, to, id, kind);
        };

        if self.bytes.byte() < 224 {
            from.node = request.to.clone();
            from.disk = (0..NAMES.len()).find(|at| name(*at) == request.to).map_or(from.disk, disk);
        }
        let id = request.id;
        let kind = request.body.kind();
        let to = self.node.identity().instance();
        self.answer(from, to, id, kind)
    }

    /// Returns the grant of a correct voter with no outstanding promise and an instant disk.
    pub(super) fn grant(&self, request: &Request) -> Reply {
        let at = (0..NAMES.len()).find(|at| name(*at) == request.to).unwrap_or(0);
        let body = match &request.body {
            RequestBody::PreVote { .. } | RequestBody::RequestVote { .. } => ReplyBody::Vote {
                remainder: std::time::Duration::ZERO,
                record: None,
                leader_hint: None,
                voted_for: None,
            },
            RequestBody::AppendEntries { promise, .. } => ReplyBody::Append {
                promised: *promise,
                durable: self.node.hard_state().last(),
                willingness: hustings::message::Willingness::Willing,
                clock: None,
                status: None,
            },
            RequestBody::TimeoutNow => ReplyBody::TimeoutNow { election: TraceContext::NONE },
            _ => ReplyBody::None,
        };

        Reply::new(
            Arc::new(self.plain_identity(at)),
            self.node.identity().instance(),
            request.id,
            request.body.kind(),
            request.term,
            Verdict::Granted,
            body,
        )
    }

    fn answer(&mut self, from: Identity, to: Instance, id: RequestId, kind: RequestKind) -> Reply {
        let term = self.term();
        let verdict = match self.bytes.byte() {
            0..=95 => Verdict::Granted,
            other => Verdict::Refused(Reason::ALL[usize::from(other) % Reason::ALL.len()]),
        };
        let body = match self.bytes.byte() % 8 {
            0..=3 => ReplyBody::Vote {
                remainder: self.bytes.duration(),
                record: self.record().map(Arc::new),
                leader_hint: self.bytes.flag().then(|| LeaderHint {
                    leader: name(self.bytes.below(NAMES.len())),
                    term: self.term(),
                    age: self.bytes.duration(),
                }),
                voted_for: self.bytes.flag().then(|| name(self.bytes.below(NAMES.len()))),
            },
            4..=5 => ReplyBody::Append {
                promised: self.bytes.duration(),
                durable: self.last(),
                willingness: hustings::message::Willingness::Willing,
                clock: None,
                status: None,
            },
            6 => ReplyBody::TimeoutNow { election: TraceContext::NONE },
            _ => ReplyBody::None,
        };

        let processing_time = self.bytes.duration();
        let mut reply = Reply::new(Arc::new(from), to, id, kind, term, verdict, body);
        reply.processing_time = processing_time;
        reply
    }

    fn plain_identity(&self, at: usize) -> Identity {
        let own = self.node.identity();
        let mut identity = Identity::new(own.cluster.clone(), name(at));
        identity.cluster_hash = own.cluster_hash;
        identity.group = own.group.clone();
        identity.disk = disk(at);
        identity.timing = own.timing;
        identity.priority = 100;
        identity
    }

    fn identity(&mut self) -> Identity {
        let at = match self.bytes.byte() {
            member @ 0..=239 => 1 + usize::from(member) % 4,
            rare => usize::from(rare) % NAMES.len(),
        };
        let mut identity = self.plain_identity(at);

        let odd = self.bytes.byte();
        if odd < 192 {
            return identity;
        }
        match odd % 16 {
            0 => identity.version = self.bytes.u16(),
            1 => identity.cluster = ClusterId::new("other").expect("a name"),
            2 => identity.cluster_hash = ClusterHash(self.bytes.number()),
            3 => identity.group = GroupId::new("other").expect("a name"),
            4 => identity.disk = DiskId(u128::from(self.bytes.number())),
            5 => identity.incarnation = Incarnation(self.bytes.number()),
            6 => identity.timing ^= 1,
            7 => identity.priority = self.bytes.byte(),
            8 | 9 => identity.amnesiac = true,
            10 | 11 => {
                identity.disk = DiskId(u128::from(self.bytes.number()));
                identity.amnesiac = true;
            }
            12 | 13 => identity.cluster_hash = ClusterHash(0),
            14 => identity.incarnation = Incarnation(2),
            _ => {
                identity.cluster_hash = first_record(NAMES.len() - 1).cluster_hash();
            }
        }
        identity
    }

    fn instance(&mut self) -> Instance {
        match self.bytes.byte() % 4 {
            0 => self.node.identity().instance(),
            1 => self
                .node
                .promises()
                .current()
                .map_or_else(|| self.identity().instance(), |promise| promise.to.clone()),
            _ => self.identity().instance(),
        }
    }

    /// Returns a term, usually near the node's own.
    fn term(&mut self) -> Term {
        let own = self.node.term().0;
        Term(match self.bytes.byte() {
            near @ 0..=191 => own.saturating_add(u64::from(near % 8)).saturating_sub(3),
            small @ 192..=223 => u64::from(small - 192),
            far @ 224..=247 => own.saturating_add(1 << (u32::from(far - 224) * 2)),
            _ => self.bytes.number(),
        })
    }

    fn last(&mut self) -> Option<RecordId> {
        let own = self.node.hard_state().last();
        let around = own.unwrap_or_default();
        match self.bytes.byte() {
            0..=95 => own,
            96..=111 => None,
            112..=143 => {
                Some(RecordId { term: self.node.term(), index: around.index.saturating_add(1) })
                    .filter(|id| id.index > 0)
            }
            144..=175 => Some(RecordId { index: around.index.saturating_sub(1), ..around }),
            176..=223 => Some(RecordId { term: self.term(), index: around.index }),
            _ => Some(RecordId { term: self.term(), index: self.bytes.number() }),
        }
    }

    fn record(&mut self) -> Option<Record> {
        let kind = self.bytes.byte();
        if kind < 96 {
            return None;
        }

        let own = self.node.hard_state().record.as_deref().cloned();
        let mut record = match kind % 4 {
            0 => first_record(1 + self.bytes.below(5)),
            _ => own.unwrap_or_else(|| first_record(3)),
        };

        let parent = record.id;
        match self.bytes.byte() % 8 {
            0 => {}
            1..=3 => {
                record.id = RecordId { term: self.term(), index: parent.index.saturating_add(1) }
            }
            4 => record.id = RecordId { term: parent.term, index: parent.index.saturating_add(1) },
            5 => record.id = RecordId { term: self.term(), index: self.bytes.number() },
            6 => {
                record.id =
                    RecordId { term: self.node.term(), index: parent.index.saturating_add(2) }
            }
            _ => record.id = self.last().unwrap_or_default(),
        }
        record.parent =
            if self.bytes.byte() < 224 { parent } else { self.last().unwrap_or_default() };

        for _ in 0..self.bytes.byte() % 4 {
            self.corrupt(&mut record);
        }
        Some(record)
    }

    fn corrupt(&mut self, record: &mut Record) {
        let how = self.bytes.byte();
        let at = self.bytes.below(record.members.len().max(1));
        match how % 8 {
            0 if at < record.members.len() => {
                record.members.remove(at);
            }
            1 => {
                let new = self.bytes.below(NAMES.len());
                record.members.push(Member {
                    node: name(new),
                    disk: disk(new),
                    voter: self.bytes.flag(),
                });
            }
            2 => record
                .members
                .iter_mut()
                .skip(at)
                .take(1)
                .for_each(|member| member.voter = !member.voter),
            3 => {
                let disk = DiskId(u128::from(self.bytes.number()));
                record.members.iter_mut().skip(at).take(1).for_each(|member| member.disk = disk);
            }
            4 => record.members.clear(),
            5 => record.members.reverse(),
            6 => record.members.iter_mut().for_each(|member| member.voter = false),
            _ => record.proclaimed = Bytes::copy_from_slice(self.bytes.take(3)),
        }
    }
}
