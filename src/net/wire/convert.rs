//! Converts between the crate's messages and the protobuf types generated from `hustings.proto`.
//!
//! The `read_*` functions validate, and their errors name the path of the field. In those paths,
//! `newer_start` is called "outlived" and `leader_hint` "hearsay".

use std::sync::Arc;
use std::time::Duration;

use super::proto::{self, reply, request};
use super::{UnknownRequest, WireError, health, name_error, node, parse_addresses};
use crate::raft::config::Timing;
use crate::raft::message::{
    HandoverNote, Identity, Instance, LeaderHint, NewerStart, Reason, Reply, ReplyBody, Request,
    RequestBody, RequestId, RequestKind, SentAt, Verdict, Willingness,
};
use crate::raft::record::{Member, Record, RecordId};
use crate::raft::types::{
    ClusterHash, ClusterId, DiskId, GroupId, Incarnation, StartId, Term, TraceContext, nanos,
};

pub(super) fn whole_request(request: &Request, context: &TraceContext) -> proto::Request {
    proto::Request {
        context: context_to_wire(context),
        addresses: request.addresses.as_deref().unwrap_or_default().to_owned(),
        handover: request.handover.map_or("", HandoverNote::code).to_owned(),
        sent_at_unix_us: request.sent_at.map(|at| at.0),
        ..request.into()
    }
}

/// Leaves out the fields that frames and gRPC carry apart from the message.
impl From<&Request> for proto::Request {
    fn from(request: &Request) -> Self {
        let body = match &request.body {
            RequestBody::PreVote { last } => {
                request::Body::PreVote(proto::PreVote { last: last.map(Into::into) })
            }
            RequestBody::RequestVote { last, transfer } => {
                request::Body::RequestVote(proto::RequestVote {
                    last: last.map(Into::into),
                    transfer: transfer.as_ref().map(|(leader, term)| proto::Transfer {
                        leader: Some(leader.into()),
                        term: term.0,
                    }),
                })
            }
            RequestBody::AppendEntries {
                promise,
                record,
                committed,
                rank,
                election,
                advertised,
                timing,
            } => request::Body::AppendEntries(proto::AppendEntries {
                promise: nanos(*promise),
                record: record.as_deref().map(Into::into),
                committed: committed.map(Into::into),
                rank: rank.map(u32::from),
                election: context_to_wire(election),
                advertised: advertised.as_deref().map(str::to_owned).unwrap_or_default(),
                timing: timing.as_deref().map(Into::into),
            }),
            RequestBody::TimeoutNow => request::Body::TimeoutNow(proto::TimeoutNow {}),
            RequestBody::Resign => request::Body::Resign(proto::Resign {}),
        };
        proto::Request {
            from: Some((&*request.from).into()),
            to: request.to.as_str().to_owned(),
            id: request.id.0,
            term: request.term.0,
            newer_start: request.newer_start.as_deref().map(Into::into),
            asks_standing: request.asks_standing,
            body: Some(body),
            ..proto::Request::default()
        }
    }
}

pub(super) fn read_request(request: proto::Request) -> Result<Request, WireError> {
    let from =
        read_identity(&required(request.from, "from")?).map_err(|error| error.within("from"))?;
    let to = node(&request.to, "to")?;
    let (id, term) = (RequestId(request.id), Term(request.term));
    let Some(body) = request.body else {
        return Err(WireError::UnknownKind(Box::new(UnknownRequest { from, to, id, term })));
    };

    Ok(Request {
        newer_start: read_newer_start(request.newer_start)?,
        addresses: parse_addresses(request.addresses.as_bytes()),
        handover: HandoverNote::parse(request.handover.as_bytes()),
        sent_at: request.sent_at_unix_us.map(SentAt),
        asks_standing: request.asks_standing,
        ..Request::new(Arc::new(from), to, id, term, read_request_body(body)?)
    })
}

fn read_request_body(body: request::Body) -> Result<RequestBody, WireError> {
    Ok(match body {
        request::Body::PreVote(body) => RequestBody::PreVote { last: body.last.map(Into::into) },
        request::Body::RequestVote(body) => {
            let transfer = body.transfer.map(read_transfer).transpose();
            let transfer =
                transfer.map_err(|error| error.within("transfer").within("request_vote"))?;
            RequestBody::RequestVote { last: body.last.map(Into::into), transfer }
        }
        request::Body::AppendEntries(body) => {
            read_append(body).map_err(|error| error.within("append_entries"))?
        }
        request::Body::TimeoutNow(_) => RequestBody::TimeoutNow,
        request::Body::Resign(_) => RequestBody::Resign,
    })
}

fn read_transfer(transfer: proto::Transfer) -> Result<(Instance, Term), WireError> {
    Ok((read_instance(transfer.leader, "leader")?, Term(transfer.term)))
}

fn read_append(body: proto::AppendEntries) -> Result<RequestBody, WireError> {
    Ok(RequestBody::AppendEntries {
        promise: Duration::from_nanos(body.promise),
        record: read_record(body.record, "record")?,
        committed: body.committed.map(Into::into),
        rank: body.rank.map(|rank| to_u8(rank, "rank")).transpose()?,
        election: context_from_wire(body.election),
        advertised: Some(&*body.advertised).filter(|text| !text.is_empty()).map(Into::into),
        timing: body.timing.map(|timing| Arc::new(timing.into())),
    })
}

impl From<&Timing> for proto::Timing {
    fn from(timing: &Timing) -> Self {
        proto::Timing {
            heartbeat: nanos(timing.heartbeat),
            election_timeout_min: nanos(timing.election_timeout_min),
            election_timeout_max: nanos(timing.election_timeout_max),
            promise: nanos(timing.promise),
            promise_max: nanos(timing.promise_max),
            round_trip_max: nanos(timing.round_trip_max),
            succession_slot: nanos(timing.succession_slot),
            drift_ppm: timing.drift_ppm,
        }
    }
}

impl From<proto::Timing> for Timing {
    fn from(timing: proto::Timing) -> Self {
        Timing {
            heartbeat: Duration::from_nanos(timing.heartbeat),
            election_timeout_min: Duration::from_nanos(timing.election_timeout_min),
            election_timeout_max: Duration::from_nanos(timing.election_timeout_max),
            promise: Duration::from_nanos(timing.promise),
            promise_max: Duration::from_nanos(timing.promise_max),
            round_trip_max: Duration::from_nanos(timing.round_trip_max),
            succession_slot: Duration::from_nanos(timing.succession_slot),
            drift_ppm: timing.drift_ppm,
            tolerance: None,
        }
    }
}

impl From<&Reply> for proto::Reply {
    fn from(reply: &Reply) -> Self {
        let body = match &reply.body {
            ReplyBody::None => None,
            ReplyBody::Vote { remainder, record, leader_hint, voted_for } => {
                Some(reply::Body::Vote(proto::VoteReply {
                    remainder: nanos(*remainder),
                    record: record.as_deref().map(Into::into),
                    leader_hint: leader_hint.as_ref().map(Into::into),
                    voted_for: voted_for
                        .as_ref()
                        .map_or_else(String::new, |to| to.as_str().to_owned()),
                }))
            }
            ReplyBody::Append { promised, durable, willingness, clock, status } => {
                Some(reply::Body::Append(proto::AppendReply {
                    promised: nanos(*promised),
                    durable: durable.map(Into::into),
                    willingness: willingness_to_wire(*willingness).into(),
                    work_failed: *willingness == Willingness::WorkFailed,
                    clock: clock.map_or(0, nanos),
                    status: status.as_deref().map(str::to_owned),
                }))
            }
            ReplyBody::TimeoutNow { election } => {
                Some(reply::Body::TimeoutNow(proto::TimeoutNowReply {
                    election: context_to_wire(election),
                }))
            }
        };
        proto::Reply {
            from: Some((&*reply.from).into()),
            to: Some((&reply.to).into()),
            id: reply.id.0,
            kind: kind_to_wire(reply.kind).into(),
            term: reply.term.0,
            verdict: verdict_to_wire(&reply.verdict).into(),
            processing_time: nanos(reply.processing_time),
            newer_start: reply.newer_start.as_deref().map(Into::into),
            health: reply.health.as_deref().map(Into::into),
            standing: reply.standing.as_deref().map(Into::into),
            body,
        }
    }
}

pub(super) fn read_reply(reply: proto::Reply) -> Result<Reply, WireError> {
    let from =
        read_identity(&required(reply.from, "from")?).map_err(|error| error.within("from"))?;
    Ok(Reply {
        from: Arc::new(from),
        to: read_instance(reply.to, "to")?,
        id: RequestId(reply.id),
        kind: kind_from_wire(reply.kind)?,
        term: Term(reply.term),
        verdict: verdict_from_wire(reply.verdict),
        processing_time: Duration::from_nanos(reply.processing_time),
        body: reply.body.map_or(Ok(ReplyBody::None), read_reply_body)?,
        newer_start: read_newer_start(reply.newer_start)?,
        health: reply.health.map(health::read_health).transpose()?,
        standing: reply.standing.map(|standing| Box::new(standing.into())),
    })
}

fn read_reply_body(body: reply::Body) -> Result<ReplyBody, WireError> {
    Ok(match body {
        reply::Body::Vote(body) => ReplyBody::Vote {
            remainder: Duration::from_nanos(body.remainder),
            record: read_record(body.record, "record").map_err(|error| error.within("vote"))?,
            leader_hint: body
                .leader_hint
                .as_ref()
                .map(read_leader_hint)
                .transpose()
                .map_err(|error| error.within("hearsay").within("vote"))?,
            voted_for: (!body.voted_for.is_empty())
                .then(|| node(&body.voted_for, "voted_for").map_err(|error| error.within("vote")))
                .transpose()?,
        },
        reply::Body::Append(body) => ReplyBody::Append {
            promised: Duration::from_nanos(body.promised),
            durable: body.durable.map(Into::into),
            willingness: willingness_from_wire(body.willingness, body.work_failed),
            clock: Some(Duration::from_nanos(body.clock)).filter(|clock| !clock.is_zero()),
            status: body.status.as_deref().map(Into::into),
        },
        reply::Body::TimeoutNow(body) => {
            ReplyBody::TimeoutNow { election: context_from_wire(body.election) }
        }
    })
}

impl From<&NewerStart> for proto::NewerStart {
    fn from(newer_start: &NewerStart) -> Self {
        proto::NewerStart { by: Some((&newer_start.by).into()), twin: newer_start.twin }
    }
}

fn read_newer_start(
    newer_start: Option<proto::NewerStart>,
) -> Result<Option<Box<NewerStart>>, WireError> {
    let read = |start: proto::NewerStart| {
        Ok(Box::new(NewerStart { by: read_instance(start.by, "by")?, twin: start.twin }))
    };
    newer_start.map(read).transpose().map_err(|error: WireError| error.within("outlived"))
}

fn read_leader_hint(leader_hint: &proto::LeaderHint) -> Result<LeaderHint, WireError> {
    Ok(LeaderHint {
        leader: node(&leader_hint.leader, "leader")?,
        term: Term(leader_hint.term),
        age: Duration::from_nanos(leader_hint.age),
    })
}

impl From<&LeaderHint> for proto::LeaderHint {
    fn from(leader_hint: &LeaderHint) -> Self {
        proto::LeaderHint {
            leader: leader_hint.leader.as_str().to_owned(),
            term: leader_hint.term.0,
            age: nanos(leader_hint.age),
        }
    }
}

impl From<&Identity> for proto::Identity {
    fn from(identity: &Identity) -> Self {
        proto::Identity {
            version: u32::from(identity.version),
            cluster: identity.cluster.as_str().to_owned(),
            cluster_hash: identity.cluster_hash.0,
            group: identity.group.as_str().to_owned(),
            node: identity.node.as_str().to_owned(),
            disk: disk_to_wire(identity.disk),
            incarnation: identity.incarnation.0,
            start_id: identity.start_id.0,
            timing: identity.timing,
            priority: u32::from(identity.priority),
            amnesiac: identity.amnesiac,
        }
    }
}

fn read_identity(identity: &proto::Identity) -> Result<Identity, WireError> {
    Ok(Identity {
        // A version above `u16::MAX` saturates, which still marks it as newer than any known one.
        version: u16::try_from(identity.version).unwrap_or(u16::MAX),
        cluster: ClusterId::new(&identity.cluster)
            .map_err(|reason| name_error("cluster", reason))?,
        cluster_hash: ClusterHash(identity.cluster_hash),
        group: GroupId::new(&identity.group).map_err(|reason| name_error("group", reason))?,
        node: node(&identity.node, "node")?,
        disk: disk_from_wire(identity.disk),
        incarnation: Incarnation(identity.incarnation),
        start_id: StartId(identity.start_id),
        timing: identity.timing,
        priority: to_u8(identity.priority, "priority")?,
        amnesiac: identity.amnesiac,
    })
}

impl From<&Instance> for proto::Instance {
    fn from(instance: &Instance) -> Self {
        proto::Instance {
            node: instance.node.as_str().to_owned(),
            disk: disk_to_wire(instance.disk),
            incarnation: instance.incarnation.0,
            start_id: instance.start_id.0,
        }
    }
}

fn read_instance(instance: Option<proto::Instance>, field: &str) -> Result<Instance, WireError> {
    let instance = required(instance, field)?;
    Ok(Instance {
        node: node(&instance.node, "node").map_err(|error| error.within(field))?,
        disk: disk_from_wire(instance.disk),
        incarnation: Incarnation(instance.incarnation),
        start_id: StartId(instance.start_id),
    })
}

impl From<RecordId> for proto::RecordId {
    fn from(id: RecordId) -> Self {
        proto::RecordId { term: id.term.0, index: id.index }
    }
}

impl From<proto::RecordId> for RecordId {
    fn from(id: proto::RecordId) -> Self {
        RecordId { term: Term(id.term), index: id.index }
    }
}

impl From<&Record> for proto::Record {
    fn from(record: &Record) -> Self {
        let member = |member: &Member| proto::Member {
            node: member.node.as_str().to_owned(),
            disk: disk_to_wire(member.disk),
            voter: member.voter,
        };
        proto::Record {
            id: Some(record.id.into()),
            parent: Some(record.parent.into()),
            members: record.members.iter().map(member).collect(),
            proclaimed: record.proclaimed.clone(),
        }
    }
}

fn read_record(
    record: Option<proto::Record>,
    field: &str,
) -> Result<Option<Arc<Record>>, WireError> {
    let read = |record: proto::Record| {
        let members = record.members.iter().map(read_member).collect::<Result<_, _>>();
        Ok(Arc::new(Record {
            id: required(record.id, "id")?.into(),
            parent: required(record.parent, "parent")?.into(),
            members: members.map_err(|error: WireError| error.within("members"))?,
            proclaimed: record.proclaimed,
        }))
    };
    record.map(read).transpose().map_err(|error: WireError| error.within(field))
}

fn read_member(member: &proto::Member) -> Result<Member, WireError> {
    Ok(Member {
        node: node(&member.node, "node")?,
        disk: disk_from_wire(member.disk),
        voter: member.voter,
    })
}

fn disk_to_wire(disk: DiskId) -> Option<proto::DiskId> {
    let (high, low) = split(disk.0);
    (disk != DiskId::NONE).then_some(proto::DiskId { high, low })
}

fn disk_from_wire(disk: Option<proto::DiskId>) -> DiskId {
    disk.map_or(DiskId::NONE, |disk| DiskId(joined(disk.high, disk.low)))
}

pub(super) fn context_to_wire(context: &TraceContext) -> Option<proto::TraceContext> {
    let (trace_id_high, trace_id_low) = split(context.trace_id);
    let (span_id, flags) = (context.span_id, u32::from(context.flags));
    (*context != TraceContext::NONE).then_some(proto::TraceContext {
        trace_id_high,
        trace_id_low,
        span_id,
        flags,
    })
}

/// Never fails: a trace context has no effect on the protocol, so it must not fail a message.
pub(super) fn context_from_wire(context: Option<proto::TraceContext>) -> TraceContext {
    context.map_or(TraceContext::NONE, |context| TraceContext {
        trace_id: joined(context.trace_id_high, context.trace_id_low),
        span_id: context.span_id,
        flags: context.flags.to_le_bytes()[0],
    })
}

fn kind_to_wire(kind: RequestKind) -> proto::RequestKind {
    match kind {
        RequestKind::PreVote => proto::RequestKind::PreVote,
        RequestKind::RequestVote => proto::RequestKind::RequestVote,
        RequestKind::AppendEntries => proto::RequestKind::AppendEntries,
        RequestKind::TimeoutNow => proto::RequestKind::TimeoutNow,
        RequestKind::Resign => proto::RequestKind::Resign,
    }
}

fn kind_from_wire(kind: i32) -> Result<RequestKind, WireError> {
    Ok(match proto::RequestKind::try_from(kind) {
        Ok(proto::RequestKind::PreVote) => RequestKind::PreVote,
        Ok(proto::RequestKind::RequestVote) => RequestKind::RequestVote,
        Ok(proto::RequestKind::AppendEntries) => RequestKind::AppendEntries,
        Ok(proto::RequestKind::TimeoutNow) => RequestKind::TimeoutNow,
        Ok(proto::RequestKind::Resign) => RequestKind::Resign,
        Ok(proto::RequestKind::Unspecified) | Err(_) => {
            let value = u64::from(kind.cast_unsigned());
            return Err(WireError::OutOfRange { field: "kind".to_owned(), value });
        }
    })
}

fn verdict_to_wire(verdict: &Verdict) -> proto::Verdict {
    let Verdict::Refused(reason) = verdict else {
        return proto::Verdict::Granted;
    };
    match reason {
        Reason::StaleTerm => proto::Verdict::StaleTerm,
        Reason::AlreadyVoted => proto::Verdict::AlreadyVoted,
        Reason::LeaderAlive => proto::Verdict::LeaderAlive,
        Reason::RestartQuarantine => proto::Verdict::RestartQuarantine,
        Reason::RecordBehind => proto::Verdict::RecordBehind,
        Reason::NotAMember => proto::Verdict::NotAMember,
        Reason::NotAVoter => proto::Verdict::NotAVoter,
        Reason::WrongCluster => proto::Verdict::WrongCluster,
        Reason::DuplicateNode => proto::Verdict::DuplicateNode,
        Reason::Amnesiac => proto::Verdict::Amnesiac,
        Reason::Unsupported => proto::Verdict::Unsupported,
        Reason::StorageError => proto::Verdict::StorageError,
        Reason::Stopping => proto::Verdict::Stopping,
        Reason::Overloaded => proto::Verdict::Overloaded,
        Reason::Resigned => proto::Verdict::Resigned,
        Reason::NotLeader => proto::Verdict::NotLeader,
        Reason::Unverified => proto::Verdict::Unverified,
        Reason::WorkRunning => proto::Verdict::WorkRunning,
        Reason::StorageStalled => proto::Verdict::StorageStalled,
    }
}

fn willingness_to_wire(willingness: Willingness) -> proto::Willingness {
    match willingness {
        // `WorkFailed` travels as `Willing` together with the reply's flag `work_failed`.
        Willingness::Willing | Willingness::WorkFailed => proto::Willingness::Willing,
        Willingness::Idle => proto::Willingness::Idle,
        Willingness::Unfit => proto::Willingness::Unfit,
        Willingness::WorkRunning => proto::Willingness::WorkRunning,
        Willingness::StorageStalled => proto::Willingness::StorageStalled,
        Willingness::Quarantined => proto::Willingness::Quarantined,
        Willingness::Drained => proto::Willingness::Drained,
        Willingness::Witness => proto::Willingness::Witness,
    }
}

/// An absent value means `Willing`. An unknown one, from a later release, means `Idle`.
fn willingness_from_wire(willingness: i32, work_failed: bool) -> Willingness {
    let same = |known: &&Willingness| i32::from(willingness_to_wire(**known)) == willingness;
    match Willingness::ALL.iter().find(same) {
        Some(Willingness::Willing) if work_failed => Willingness::WorkFailed,
        known => known.copied().unwrap_or(Willingness::Idle),
    }
}

/// An unknown verdict, from a later version, is a refusal and never a grant.
fn verdict_from_wire(verdict: i32) -> Verdict {
    if verdict == i32::from(proto::Verdict::Granted) {
        return Verdict::Granted;
    }
    let same =
        |reason: &&Reason| i32::from(verdict_to_wire(&Verdict::Refused(**reason))) == verdict;
    Verdict::Refused(Reason::ALL.iter().find(same).copied().unwrap_or(Reason::Unsupported))
}

fn required<T>(value: Option<T>, field: &str) -> Result<T, WireError> {
    value.ok_or_else(|| WireError::Missing { field: field.to_owned() })
}

fn to_u8(value: u32, field: &str) -> Result<u8, WireError> {
    u8::try_from(value)
        .map_err(|_| WireError::OutOfRange { field: field.to_owned(), value: u64::from(value) })
}

/// Returns the high and the low 64 bits.
fn split(value: u128) -> (u64, u64) {
    let [high, low] = [value >> 64, value & u128::from(u64::MAX)];
    (u64::try_from(high).unwrap_or(u64::MAX), u64::try_from(low).unwrap_or(u64::MAX))
}

fn joined(high: u64, low: u64) -> u128 {
    u128::from(high) << 64 | u128::from(low)
}
