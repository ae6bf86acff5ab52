//! The text notation for events: one human-readable line per event.
//!
//! ```text
//!        153ms n3  campaign 1 (election timeout 153ms of 150..300), leader n1 of T3 last heard 153ms ago
//!        153ms n3  -> n2  PreVote T4 #7
//!      153.8ms n3  <- n2  PreVote #7 refused: leader alive, for another 42ms (T3, processed in 0.6ms)
//! ```
//!
//! The columns are the time, the reporting node, and the event. `->` marks a message that the node
//! sent, `<-` one that it received. Golden files, examples, the README and the CLI all use it.

mod parts;
mod summary;

use std::fmt;
use std::time::Duration;

use parts::{
    Ago, CauseList, InvoluntaryCause, LastRecord, MissingAcks, NodeList, OfTerm, OneLine, Phrase,
    Record, TraceId, UnderTerm, WorkRunning, no_former_leader,
};

use super::{
    Alarm, Ballot, Change, ChangeOutcome, Counted, Event, EventKind, LeadershipEnd, LossOfLeader,
    Outcome, PersistCause, RecordCause, Revocation, Role, RoundOutcome, StopCause, TimeoutWait,
    TransferCause, TransferOutcome, Trigger,
};
use crate::raft::message::{Reason, Verdict};
use crate::raft::record::RecordId;
use crate::raft::types::{Millis, Time};

/// The width of the time column: `153.204ms` and an hour's worth of milliseconds line up.
const AT_WIDTH: usize = 12;

/// Displays an event as one line of text, in three columns: time, node name and description.
#[derive(Debug, Clone, Copy)]
pub struct Line<'a> {
    /// The event.
    pub event: &'a Event,
    /// The zero point of the time column; `Time::ZERO` shows the node's own clock.
    pub origin: Time,
    /// The width of the node column in characters: the longest name, so that texts line up.
    pub width: usize,
}

impl fmt::Display for Line<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let event = self.event;
        let at = Millis(event.at.since(self.origin)).to_string();
        write!(f, "{at:>AT_WIDTH$} {:<width$}  ", event.who.node, width = self.width)?;
        Description { kind: &event.kind, event: Some(event) }.fmt(f)
    }
}

impl Event {
    /// Returns the event's description, without the time and node columns.
    pub fn text(&self) -> impl fmt::Display + '_ {
        Description { kind: &self.kind, event: Some(self) }
    }
}

/// Formats the event as a line, with the node's own clock and no padding of the node's name.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Line { event: self, origin: Time::ZERO, width: 0 }.fmt(f)
    }
}

/// Formats the description only. It omits what needs the enclosing event (the role and the time),
/// so prefer to display the [`Event`].
impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Description { kind: self, event: None }.fmt(f)
    }
}

macro_rules! descriptions {
    ($($name:ident { $($variant:ident $words:literal,)* })*) => {$(
        impl $name {
            /// Returns the description used in the text notation of events.
            #[must_use]
            pub fn words(self) -> &'static str {
                match self { $($name::$variant => $words,)* }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.words())
            }
        }
    )*};
}

descriptions! {
    Role {
        Follower "follower",
        PreCandidate "pre-candidate",
        Candidate "candidate",
        Leader "leader",
        Stopped "stopped",
    }
    Ballot {
        PreVote "pre-vote",
        Vote "vote",
    }
    RoundOutcome {
        Won "won",
        NotWon "not won",
    }
    Revocation {
        Resigning "resigning",
        Transferring "transferring",
        ShuttingDown "shutting down",
        LeaseLapsed "the lease lapsed",
        WorkEnded "the work ended",
        WorkStalled "the work stalled",
        StorageStalled "the storage stalled",
    }
    Trigger {
        ElectionTimeout "election timeout",
        ConnectionLost "connection closed",
        LeaderResigned "leader resigned",
        Transfer "transfer",
        Startup "no leader since start",
        Manual "on request",
    }
    Outcome {
        Won "won",
        NotEstablished "not established",
        Lost "lost",
        SplitVote "split vote",
        VotesLate "votes too late",
        HigherTerm "higher term seen",
        PreVoteRefused "pre-vote refused",
        QuorumUnreachable "quorum unreachable",
        Superseded "superseded by a leader",
        Cancelled "cancelled",
    }
    LeadershipEnd {
        LeaseLapsed "lease lapsed",
        NotEstablished "not established in time",
        HigherTerm "higher term seen",
        Resigned "resigned",
        Transferred "transferred",
        StorageStalled "storage stalled",
        Paused "paused past the lease",
        Removed "removed from the members",
        Shutdown "shutdown",
    }
    LossOfLeader {
        Timeout "timeout",
        ConnectionLost "connection closed",
        Resigned "resigned",
        HigherTerm "higher term seen",
        SteppedDown "stepped down",
        Campaign "manual campaign",
    }
    TransferCause {
        Api "on request",
        Shutdown "shutdown",
        Unfit "unfit to lead",
        Idle "idle",
    }
    TransferOutcome {
        Completed "completed",
        CalledOff "cancelled",
        Failed "failed",
    }
    Alarm {
        AbsurdTerm "implausible term",
        WrongCluster "wrong cluster",
        DuplicateNode "duplicate node",
        Outlived "stale copy of a data directory, or a replaced one",
        UnknownNode "unknown node",
        ForeignRecord "membership record from unknown members",
        DifferentTiming "different timing",
        UnsupportedVersion "unsupported version",
        Amnesiac "new disk, not admitted yet",
        Equivocation "conflicting leaders or records in one term",
        DiskAdmissionImpossible "too few disks left to admit a new one",
        TermExhausted "term numbers exhausted",
        NotAMember "not a member of the cluster",
        Misaddressed "request for another node: a peer list has a wrong address",
        OtherBootstrap "another cluster with the same name",
    }
    RecordCause {
        NoOp "no-op",
        Proclaim "proclaim",
        DiskAdmission "disk admission",
        AddNonVoter "non-voter",
        AddVoter "voter",
        Remove "removal",
    }
    Change {
        Add "addition",
        Remove "removal",
    }
    ChangeOutcome {
        Completed "completed",
        TimedOut "timed out",
        LeadershipEnded "ended with the leadership",
    }
}

impl fmt::Display for PersistCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            PersistCause::Vote { .. } => "vote",
            PersistCause::OwnVote => "own vote",
            PersistCause::Record { .. } => "record",
            PersistCause::OwnRecord => "own record",
            PersistCause::Adoption => "adopted record",
            PersistCause::Bootstrap => "bootstrap",
            PersistCause::DiskAdmission => "disk admission",
            PersistCause::StorageRestart => "storage restart",
            PersistCause::PromiseMax => "longest lease grant",
            PersistCause::Term => "term",
        })
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.words())
    }
}

/// Formats as `granted` or `refused: leader alive`.
impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Verdict::Granted => f.pad("granted"),
            Verdict::Refused(reason) => write!(f, "refused: {reason}"),
        }
    }
}

/// Formats as `153ms of 150..300`, followed by the elapsed time if that differs.
impl fmt::Display for TimeoutWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bare = |d: Duration| Millis(d).to_string().trim_end_matches("ms").to_owned();
        write!(f, "{} of {}..{}", Millis(self.drawn), bare(self.min), bare(self.max))?;
        if self.elapsed != self.drawn {
            write!(f, ", waited {}", Millis(self.elapsed))?;
        }
        Ok(())
    }
}

/// Displays whether a request was granted or refused, and a remaining time: how long the reason for
/// a refusal lasts or, for a granted vote, how long a former leader's lease may still last.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Answer<'a> {
    /// The verdict.
    pub verdict: &'a Verdict,
    /// The time that remains; zero is not shown.
    pub remainder: Duration,
}

impl fmt::Display for Answer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.verdict)?;
        match (self.remainder.is_zero(), self.verdict) {
            (true, _) => Ok(()),
            (false, Verdict::Granted) => {
                write!(f, ", former lease ends in {}", Millis(self.remainder))
            }
            (false, Verdict::Refused(_)) => write!(f, ", for another {}", Millis(self.remainder)),
        }
    }
}

/// The description of an event. Without `event`, it omits the role, the term and relative times.
struct Description<'a> {
    kind: &'a EventKind,
    event: Option<&'a Event>,
}

impl fmt::Display for Description<'_> {
    #[allow(clippy::too_many_lines, reason = "a table")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use EventKind as E;
        match self.kind {
            E::Started { amnesiac, quarantine, record } => {
                self.write_started(f, *amnesiac, *quarantine, *record)
            }
            E::MembersAwaited { missing } => write!(f, "waiting for members {}", NodeList(missing)),
            E::Bootstrapped { cluster_hash, members } => {
                write!(f, "cluster bootstrapped: {members} members, hash {cluster_hash}")
            }
            E::DiskAdmitted { votes_above } => {
                write!(f, "disk admitted, may vote in terms after {votes_above}")
            }
            E::RoleChanged { from } => match self.event {
                Some(event) => write!(f, "role {from} => {}", event.role),
                None => write!(f, "role was {from}"),
            },
            E::TermAdvanced { from } => match self.event {
                Some(event) => write!(f, "term {from} => {}", event.term),
                None => write!(f, "term was {from}"),
            },
            E::LeaderChanged { leader, election, leaderless_since, .. } => {
                let term = OfTerm(self.event.map(|event| event.term));
                write!(
                    f,
                    "leader {leader}{term} ({}){}",
                    self.ago(Phrase::LEADERLESS, *leaderless_since),
                    TraceId(election)
                )
            }
            E::LeaderLost { leader, leader_term, last_contact, cause } => {
                write!(f, "leader {leader} of {leader_term} lost: {cause}")?;
                // A leader that stepped down has no last contact with itself to show.
                let led = *cause == LossOfLeader::SteppedDown;
                if led {
                    Ok(())
                } else {
                    write!(f, ", {}", self.ago(Phrase::LAST_HEARD, *last_contact))
                }
            }
            E::EvidenceFound { leader, refused } => {
                let how = if *refused { "refused" } else { "failed" };
                write!(f, "connection to leader {leader} closed, reconnect {how}")
            }
            E::ElectionStarted { .. } => self.write_election_started(f),
            E::RoundStarted { ballot, round: _, asked_term, last, quorum, voters } => {
                let last = LastRecord(*last);
                write!(f, "{ballot} for {asked_term}: {quorum} of {voters} needed{last}")
            }
            E::RequestSent { id, to, kind, asked_term } => {
                write!(f, "-> {to}  {kind} {asked_term} {id}")
            }
            E::ReplyReceived { .. } => self.write_reply(f),
            E::CallFailed { id, to, kind, error } => {
                write!(f, "-> {to}  {kind} {id} failed: {}", OneLine(&error.to_string()))
            }
            E::QuorumReached { ballot, granted, quorum } => {
                write!(f, "{ballot} quorum: {granted} granted, {quorum} needed")
            }
            E::RoundEnded { ballot, round: _, outcome, granted, denied, unanswered } => {
                write!(f, "{ballot} round {outcome}: {granted} granted, {denied} refused")?;
                if unanswered.is_empty() {
                    Ok(())
                } else {
                    write!(f, ", no answer from {}", NodeList(unanswered))
                }
            }
            E::ElectionEnded { outcome, took, .. } => match self.event.and_then(Event::summary) {
                Some(summary) => write!(f, "election ended, {summary}"),
                None => write!(f, "election ended, {outcome} after {}", Millis(*took)),
            },
            E::Elected { barrier } => {
                write!(f, "elected leader{}, ", OfTerm(self.event.map(|event| event.term)))?;
                if barrier.is_zero() {
                    return f.write_str("no former lease in force");
                }
                write!(f, "former leases end in {}", Millis(*barrier))
            }
            E::RecordAppended { id, parent, cause } => {
                write!(f, "{} appended after {} ({cause})", Record(*id), Record(*parent))
            }
            E::RecordAccepted { id, parent, from } => {
                write!(f, "{} accepted from {from}, replaces {}", Record(*id), Record(*parent))
            }
            E::RecordAdopted { id, from } => write!(f, "{} adopted from {from}", Record(*id)),
            E::Committed { id } => write!(f, "{} committed", Record(*id)),
            E::Established { time_to_election, time_to_leadership, leaderless, .. } => {
                let (election, leadership) =
                    (Millis(*time_to_election), Millis(*time_to_leadership));
                write!(f, "leadership established (election took {election}, ")?;
                write!(f, "first append accepted {leadership} after the vote request")?;
                leaderless.map_or(Ok(()), |gap| write!(f, ", leaderless {}", Millis(gap)))?;
                f.write_str(")")
            }
            E::BecameExclusive { after } => write!(f, "exclusive after {}", Millis(*after)),
            E::LeadershipEnded { cause, since, work_running, missing } => {
                let led = self.ago(Phrase::LED, *since);
                let missing =
                    MissingAcks { voters: missing, now: self.event.map(|event| event.at) };
                write!(f, "leadership ended: {cause}, {led}{missing}{}", WorkRunning(*work_running))
            }
            E::GuardRevoked { cause, work_running, .. } => {
                write!(f, "guard revoked{}{}", InvoluntaryCause(*cause), WorkRunning(*work_running))
            }
            E::Resigned { resigned_term } => write!(f, "resigned {resigned_term}"),
            E::LeaderResigned { leader, resigned_term } => {
                write!(f, "leader {leader} resigned {resigned_term}")
            }
            E::WorkStarted => {
                write!(f, "work started{}", UnderTerm(self.event.map(|event| event.term)))
            }
            E::WorkEnded { work_term } => write!(f, "work ended{}", UnderTerm(Some(*work_term))),
            E::WillingnessChanged { willingness, why } => {
                write!(f, "{}", willingness.words())?;
                why.as_ref().map_or(Ok(()), |why| write!(f, ": {}", OneLine(why)))
            }
            E::PaceChanged { heartbeat, promise } => {
                write!(
                    f,
                    "heartbeats every {}, lease grants of {}",
                    Millis(*heartbeat),
                    Millis(*promise)
                )
            }
            E::LeaderIdled { willingness, since } => {
                write!(
                    f,
                    "leads without work {} ({})",
                    self.ago(Phrase::FOR, *since),
                    willingness.code()
                )
            }
            E::ChangeStarted { change, node } => write!(f, "{change} of {node} begins"),
            E::ChangeEnded { change, node, outcome } => write!(f, "{change} of {node} {outcome}"),
            E::MembersChanged { id, voters, non_voters } => {
                write!(f, "members in {}: {}", Record(*id), NodeList(voters))?;
                if non_voters.is_empty() {
                    Ok(())
                } else {
                    write!(f, ", non-voters {}", NodeList(non_voters))
                }
            }
            // The core cannot tell an operator's transfer from one that the driver chose.
            E::TransferStarted { to, cause: TransferCause::Api } => write!(f, "transfer to {to}"),
            E::TransferStarted { to, cause } => write!(f, "transfer to {to} ({cause})"),
            E::TransferEnded { to, outcome } => write!(f, "transfer to {to} {outcome}"),
            E::RequestReceived { call: _, id, from, kind, asked_term, last: _, context } => {
                write!(f, "<- {from}  {kind} {asked_term} {id}{}", TraceId(context))
            }
            E::RequestAnswered {
                call: _,
                id,
                to,
                kind,
                asked_term,
                verdict,
                remainder,
                processing_time: _,
                durable,
            } => {
                let answer = Answer { verdict, remainder: *remainder };
                write!(f, "-> {to}  {kind} {asked_term} {id} {answer}")?;
                durable.map_or(Ok(()), |record| write!(f, ", has stored {}", Record(record)))
            }
            E::PersistStarted { write, causes } => {
                write!(f, "write {} ({})", write.0, CauseList(causes))
            }
            E::PersistEnded { write, took } => {
                write!(f, "write {} durable after {}", write.0, Millis(*took))
            }
            E::PersistStalled { write, outstanding } => {
                write!(f, "write {} STALLED for {}", write.0, Millis(*outstanding))
            }
            E::PersistFailed { write, took, error } => {
                let (number, took) = (write.0, Millis(*took));
                write!(f, "write {number} FAILED after {took}: {}", OneLine(error))
            }
            E::StorageHealed { failed_for, attempts } => {
                write!(f, "storage recovered after {}, attempt {attempts}", Millis(*failed_for))
            }
            E::Paused { duration } => write!(f, "paused for {}", Millis(*duration)),
            E::Alarmed { alarm, about } => {
                write!(f, "ALARM {alarm}")?;
                about.as_ref().map_or(Ok(()), |node| write!(f, ": {node}"))
            }
            E::Stopped { disk, cause: StopCause::Shutdown } => write!(f, "stopped, disk {disk}"),
            E::Stopped { disk, cause } => write!(f, "stopped, disk {disk} ({})", cause.code()),
        }
    }
}

impl Description<'_> {
    fn write_started(
        &self,
        f: &mut fmt::Formatter<'_>,
        amnesiac: bool,
        quarantine: Duration,
        record: Option<RecordId>,
    ) -> fmt::Result {
        f.write_str("started")?;
        self.event.map_or(Ok(()), |event| {
            write!(f, " (incarnation {}) on disk {}", event.who.incarnation.0, event.who.disk)
        })?;
        match record {
            Some(record) => write!(f, ", {}", Record(record))?,
            None => f.write_str(", no record")?,
        }
        if amnesiac {
            f.write_str(", disk not admitted: may not vote yet")?;
        }
        if quarantine.is_zero() {
            Ok(())
        } else {
            write!(f, ", refuses votes for {}", Millis(quarantine))
        }
    }

    fn write_election_started(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let EventKind::ElectionStarted {
            attempt,
            trigger,
            waited,
            retry_after,
            previous,
            last_contact,
            ..
        } = self.kind
        else {
            return Ok(());
        };
        write!(f, "campaign {attempt} ({trigger}")?;
        let after = if *trigger == Trigger::ElectionTimeout { "" } else { " after" };
        match (waited, retry_after) {
            (Some(waited), _) => write!(f, "{after} {waited}")?,
            (None, Some(wait)) => write!(f, ", retry after {}", Millis(*wait))?,
            (None, None) => {}
        }
        f.write_str(")")?;
        match previous {
            Some((leader, term)) => write!(f, ", leader {leader} of {term}")?,
            None => {
                let asked_term = self.event.and_then(|event| event.term.next());
                write!(f, ", {}", no_former_leader(asked_term))?;
            }
        }
        last_contact
            .map_or(Ok(()), |contact| write!(f, " {}", self.ago(Phrase::LAST_HEARD, contact)))
    }

    fn write_reply(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let EventKind::ReplyReceived {
            id,
            from,
            kind,
            verdict,
            reply_term,
            remainder,
            processing_time,
            counted,
        } = self.kind
        else {
            return Ok(());
        };
        let answer = Answer { verdict, remainder: *remainder };
        write!(
            f,
            "<- {from}  {kind} {id} {answer} ({reply_term}, processed in {}",
            Millis(*processing_time)
        )?;
        f.write_str(match counted {
            Counted::Yes => ")",
            Counted::No => ", not counted)",
        })
    }

    fn ago(&self, what: Phrase, then: Time) -> Ago {
        Ago { what, then, now: self.event.map(|event| event.at) }
    }
}
