//! Converts exported `raft.*` spans to the same records that journals give. A span gives a fact for
//! its start, for its end, and for each of its events, where those apply.

use std::time::Duration;

use super::agents::Collector;
use super::fact::{Ballot, Fact, Role, Timeout};
use super::ids::InvalidIds;
use super::name::{Name, Names};
use super::place::Place;
use super::processes::{Processes, Resource};
use super::snapshots::{Snapshot, Snapshots};
use super::span::{Attributes, Span, SpanEvent};
use super::value::Fields;
use super::{Each, Record, Who, report};

#[derive(Debug, Default)]
pub(super) struct SpanReader {
    /// The process identity and the deployment environment of the spans that follow.
    resource: Resource,
    /// Collects the operations of AI agents from the same spans, if the caller wants them.
    pub(super) acts: Option<Collector>,
    pub(super) snapshots: Snapshots,
    pub(super) invalid_ids: InvalidIds,
}

impl SpanReader {
    /// Reads the OpenTelemetry resource of the next spans. Its instance tells processes apart in
    /// spans that have no `raft.node.start`.
    pub(super) fn set_resource(&mut self, names: &mut Names, resource: &Fields<'_>) {
        const INSTANCE_KEYS: [&str; 4] =
            ["service.instance.id", "service.namespace", "k8s.namespace.name", "k8s.cluster.name"];
        let attributes = Attributes::of(resource.list("attributes"));
        let environment = attributes.text("deployment.environment.name");
        let environment = environment.or_else(|| attributes.text("deployment.environment"));
        let process =
            format!("{environment:?} {:?}", INSTANCE_KEYS.map(|key| attributes.text(key)));
        self.resource = (Some(names.get(&process)), environment.map(|name| names.get(name)));
    }

    pub(super) fn read(
        &mut self,
        names: &mut Names,
        processes: &mut Processes,
        place: &Place,
        fields: &Fields<'_>,
        each: Each<'_>,
    ) {
        let Some(mut span) = Span::of(fields) else { return };
        self.invalid_ids.check(place, fields);
        if let Some(warning) = self.acts.as_mut().and_then(|acts| acts.add(&span, fields, names)) {
            each(Err(place.flaw(warning)));
        }
        let Some((who, hash)) = who(names, &span) else { return };

        // A snapshot is read like the span that it copies.
        let mut snapshot = None;
        if span.name == "raft.snapshot" {
            span.name = span.attributes.text("raft.snapshot.of").unwrap_or_default();
            let process = (who.clone(), hash, self.resource.clone());
            snapshot = Some(Snapshot { process, records: Vec::new() });
        } else if span.attributes.flag("raft.span.has_snapshot") == Some(true) {
            self.snapshots.add_original((span.trace, span.id));
        }
        processes.select(who, hash, self.resource.clone(), each);

        // A span has the monotonic time of its start. Later ones follow from the wall time elapsed.
        let source = place.source(Some((span.trace, span.id)));
        let monotonic = span.attributes.seconds("raft.clock.monotonic").map(super::time::nanos);
        read_facts(&span, snapshot.is_none(), names, |wall, sequence, term, fact| {
            let record = processes.record(Some(wall), fact, source.clone());
            let local =
                monotonic.and_then(|start| start.checked_add(wall)?.checked_sub(span.start));
            let record = Record { local, sequence, term, ..record };
            match &mut snapshot {
                Some(snapshot) => snapshot.records.push(record),
                None => processes.emit(record, each),
            }
        });
        if let Some(snapshot) = snapshot {
            self.snapshots.add((span.trace, span.parent), snapshot);
        }
    }
}

/// Calls `emit` with the wall time, sequence number and term of each of the span's facts.
fn read_facts(
    span: &Span<'_>,
    has_ended: bool,
    names: &mut Names,
    mut emit: impl FnMut(u64, Option<u64>, Option<u64>, Fact),
) {
    // A report, such as a sign of life or a job's attempt, has no events.
    if let Some(fact) = report::of_span(span, names) {
        let at = if span.name == "raft.job" { span.end } else { span.start };
        let term = span.attributes.number(TERM);
        emit(at, None, term, fact);
        if let Some(entry) = span.attributes.entry("raft.committed") {
            emit(at, None, term, Fact::Committed { entry });
        }
        return;
    }

    // The span's start.
    let sequence = span.attributes.number(SEQUENCE);
    if let Some(start_fact) = FactReader::of(span, &span.attributes, names).start_fact() {
        // On other spans the term may be a requested one, and not the node's own.
        let is_write = matches!(start_fact, Fact::PersistStarted { .. });
        let term = span.attributes.number(TERM).filter(|_| is_write);
        emit(span.start, sequence, term, start_fact);
    }

    // Its events. `raft.vote.cast` only supplies the sequence number and term for the span's end.
    let mut vote_cast = None;
    for event in &span.events {
        let sequence = event.attributes.number(SEQUENCE);
        let term = event.attributes.number(TERM);
        if event.name == "raft.vote.cast" {
            vote_cast = Some((sequence, term));
            continue;
        }
        if let Some(fact) = FactReader::of(span, &event.attributes, names).event(event.name) {
            let term = term.or_else(|| implied_term(span, event));
            emit(event.at, sequence, term, fact);
        }
    }

    // Its end.
    if !has_ended {
        return;
    }
    let mut reader = FactReader::of(span, &span.attributes, names);
    for end_fact in [reader.established(), reader.end_fact()].into_iter().flatten() {
        let (sequence, term) = vote_cast.unwrap_or_default();
        let is_in_term = matches!(
            end_fact,
            Fact::Established { .. } | Fact::RoundEnded { ballot: Ballot::Vote, .. }
        );
        let span_term = span.attributes.number(TERM).filter(|_| is_in_term);
        emit(span.end, sequence, term.or(span_term), end_fact);
    }
}

/// Returns the span's process and bootstrap hash; `None` unless it is a `raft.*` span.
fn who(names: &mut Names, span: &Span<'_>) -> Option<(Who, u64)> {
    let attributes = span.name.starts_with("raft.").then_some(&span.attributes)?;
    let hex = |key| u128::from_str_radix(attributes.text(key)?, 16).ok();
    let id = |key| u64::try_from(hex(key)?).ok();
    let who = Who {
        cluster: names.get(attributes.text("raft.cluster.id")?),
        group: names.get(attributes.text("raft.group.id")?),
        founding: None,
        node: names.get(attributes.text("raft.node.id")?),
        incarnation: attributes.number("raft.node.incarnation")?,
        disk: hex("raft.node.disk"),
        start: id("raft.node.start"),
    };
    Some((who, id("raft.cluster.hash").unwrap_or(0)))
}

const SEQUENCE: &str = "raft.event.sequence";
const TERM: &str = "raft.term";

/// Builds facts from the attributes of a span, or of one of its events. Its methods return `None`
/// if there is no such fact, or if a required attribute is missing.
struct FactReader<'t> {
    span: &'t Span<'t>,
    attributes: &'t Attributes<'t>,
    names: &'t mut Names,
}

/// Strips the outcome from a span name such as `raft.election.won`.
fn base_name(name: &str) -> &str {
    const NAMED_BY_OUTCOME: [&str; 4] =
        ["raft.election", "raft.leaderless", "raft.leadership", "raft.transfer"];
    NAMED_BY_OUTCOME.into_iter().find(|base_name| name.starts_with(base_name)).unwrap_or(name)
}

fn ballot(name: &str) -> Ballot {
    if name.starts_with("raft.pre_vote") { Ballot::PreVote } else { Ballot::Vote }
}

impl<'t> FactReader<'t> {
    fn of(span: &'t Span<'t>, attributes: &'t Attributes<'t>, names: &'t mut Names) -> Self {
        FactReader { span, attributes, names }
    }

    fn start_fact(&mut self) -> Option<Fact> {
        let Span { name, attributes, is_server, .. } = self.span;
        Some(match base_name(name) {
            "raft.election" => Fact::ElectionStarted {
                attempt: attributes.number("raft.election.attempt")?,
                trigger: self.name("raft.election.trigger")?,
                timeout: timeout(attributes),
                previous: self
                    .name("raft.leader.previous")
                    .and_then(|leader| Some((leader, attributes.number("raft.term.previous")?))),
                contact_age: attributes.seconds("raft.leader.contact.age"),
            },
            "raft.pre_vote" | "raft.vote" if !is_server => self.round_started()?,
            "raft.pre_vote.request" | "raft.vote.request" => Fact::VoteRequested {
                ballot: ballot(name),
                voter: self.name("raft.peer.id")?,
                term: requested_term(attributes)?,
                request: None,
            },
            "raft.hard_state.persist" => Fact::PersistStarted {
                write: attributes.number("raft.hard_state.write")?,
                causes: attributes.names("raft.hard_state.causes", self.names),
            },
            "raft.transfer" => Fact::TransferStarted {
                to: self.name("raft.transfer.to")?,
                cause: self.name("raft.transfer.cause"),
            },
            _ => return None,
        })
    }

    fn end_fact(&mut self) -> Option<Fact> {
        let Span { name, attributes, is_server, start, end, .. } = self.span;
        Some(match base_name(name) {
            "raft.election" => self.election_ended()?,
            "raft.pre_vote" | "raft.vote" if !is_server => self.round_ended()?,
            "raft.pre_vote.request" | "raft.vote.request" => self.vote_counted()?,
            "raft.pre_vote.grant" | "raft.pre_vote.deny" | "raft.vote.grant" | "raft.vote.deny" => {
                self.vote_cast()?
            }
            "raft.append_entries" => self.acknowledged()?,
            _ if attributes.flag("raft.hard_state.unfinished") == Some(true) => return None,
            "raft.hard_state.persist" => Fact::PersistEnded {
                write: attributes.number("raft.hard_state.write")?,
                took: Duration::from_nanos(end.saturating_sub(*start)),
                error: self.name("error.type"),
            },
            "raft.leaderless" => Fact::Leaderless {
                lasted: attributes.seconds("raft.leaderless.duration")?,
                cause: self.name("raft.leaderless.cause")?,
                attempts: attributes.number("raft.leaderless.attempts").unwrap_or_default(),
                leader: self.name("raft.leader.id")?,
            },
            "raft.leadership" => Fact::LeadershipEnded {
                term: attributes.number(TERM)?,
                cause: self.name("raft.leadership.end")?,
                lasted: attributes.seconds("raft.leadership.duration")?,
                work_running: attributes.flag("raft.work.running")?,
                missing: attributes.names("raft.leadership.missing", self.names),
            },
            "raft.transfer" => self.transfer_ended()?,
            "raft.heartbeat" => Fact::HeartbeatGap {
                gap: attributes.seconds("raft.heartbeat.gap")?,
                peer: self.name("raft.peer.id"),
            },
            _ => return None,
        })
    }

    fn round_ended(&mut self) -> Option<Fact> {
        let Span { name, attributes, .. } = self.span;
        let granted = attributes.number("raft.votes.granted");
        let quorum = attributes.number("raft.quorum.required");
        Some(Fact::RoundEnded {
            ballot: ballot(name),
            round: attributes.number("raft.round")?,
            won: granted.zip(quorum).map(|(granted, quorum)| granted >= quorum),
            granted,
            denied: attributes.number("raft.votes.denied"),
            unanswered: attributes.number("raft.votes.unanswered"),
        })
    }

    fn vote_counted(&mut self) -> Option<Fact> {
        let Span { name, attributes, .. } = self.span;
        let (ballot, voter) = (ballot(name), self.name("raft.peer.id")?);
        let Some(granted) = attributes.flag("raft.vote.granted") else {
            let error = self.name("error.type").or_else(|| self.name("raft.vote.reason"))?;
            return Some(Fact::CallFailed { to: voter, ballot: Some(ballot), error });
        };
        Some(Fact::VoteCounted {
            ballot,
            voter,
            term: requested_term(attributes),
            granted,
            reason: self.name("raft.vote.reason")?,
            counted: None,
            remaining: attributes.seconds("raft.vote.lease_remaining"),
            peer_took: attributes.seconds("raft.rpc.peer_duration"),
            request: None,
        })
    }

    fn vote_cast(&mut self) -> Option<Fact> {
        let Span { name, attributes, start, end, .. } = self.span;
        Some(Fact::VoteCast {
            ballot: ballot(name),
            candidate: self.name("raft.candidate.id")?,
            candidate_incarnation: attributes.number("raft.peer.incarnation"),
            term: requested_term(attributes)?,
            granted: attributes.flag("raft.vote.granted")?,
            reason: self.name("raft.vote.reason")?,
            remaining: attributes.seconds("raft.vote.lease_remaining"),
            took: Some(Duration::from_nanos(end.saturating_sub(*start))),
            candidate_last: attributes.entry("raft.candidate.log"),
            last: attributes.entry("raft.log"),
            voted_for: self.name("raft.vote.for"),
        })
    }

    /// Returns `None` unless this is an election span with `raft.time_to_leadership`, which is set
    /// only if the leader's no-op was committed.
    fn established(&mut self) -> Option<Fact> {
        let attributes =
            (base_name(self.span.name) == "raft.election").then_some(self.attributes)?;
        Some(Fact::Established {
            time_to_election: attributes.seconds("raft.time_to_election"),
            time_to_leadership: Some(attributes.seconds("raft.time_to_leadership")?),
            leaderless: attributes.seconds("raft.leaderless.duration"),
        })
    }

    fn acknowledged(&mut self) -> Option<Fact> {
        let Span { attributes, is_server, .. } = self.span;
        let (accepted, reason) =
            (attributes.flag("raft.rpc.accepted")?, self.name("raft.rpc.reason")?);
        let peer = self.name("raft.peer.id")?;
        let last = attributes.entry("raft.log");
        Some(match is_server {
            true => Fact::Acknowledged { leader: peer, accepted, reason, last },
            false => Fact::AcknowledgementReceived { follower: peer, accepted, reason },
        })
    }

    fn election_ended(&mut self) -> Option<Fact> {
        Some(Fact::ElectionEnded {
            outcome: self.name("raft.election.outcome")?,
            trigger: self.name("raft.election.trigger"),
            rounds: self.attributes.number("raft.election.rounds").unwrap_or_default(),
            lost_to: self.name("raft.election.lost_to"),
            retry_in: self.attributes.seconds("raft.election.retry_in"),
        })
    }

    fn transfer_ended(&mut self) -> Option<Fact> {
        let (to, outcome) = (self.name("raft.transfer.to")?, self.name("raft.transfer.outcome")?);
        Some(Fact::TransferEnded { to, outcome })
    }

    fn round_started(&self) -> Option<Fact> {
        let is_pre_vote = self.attributes.number("raft.term.asked").is_some();
        Some(Fact::RoundStarted {
            ballot: if is_pre_vote { Ballot::PreVote } else { Ballot::Vote },
            round: self.attributes.number("raft.round")?,
            term: requested_term(self.attributes)?,
            quorum: self.attributes.number("raft.quorum.required")?,
            voters: self.attributes.number("raft.voters")?,
            last: self.attributes.entry("raft.log"),
        })
    }

    fn name(&mut self, key: &str) -> Option<Name> {
        Some(self.names.get(self.attributes.text(key)?))
    }

    fn event(&mut self, name: &str) -> Option<Fact> {
        let fact = name.starts_with("raft.").then(|| self.event_fact(name))?;
        Some(fact.unwrap_or_else(|| Fact::Other { name: self.names.get(name) }))
    }

    fn event_fact(&mut self, name: &str) -> Option<Fact> {
        let attributes = self.attributes;
        Some(match name {
            "raft.vote.received" => self.vote_received()?,
            "raft.started" => Fact::Started {
                amnesiac: attributes.flag("raft.amnesiac")?,
                quarantine: attributes.seconds("raft.quarantine")?,
                last: attributes.entry("raft.log"),
            },
            "raft.stopped" => Fact::Stopped { cause: None },
            "raft.role.changed" => Fact::RoleChanged {
                from: Role::of(attributes.text("raft.role.previous")?)?,
                to: Role::of(attributes.text("raft.role")?)?,
            },
            "raft.term.advanced" => {
                Fact::TermAdvanced { from: attributes.number("raft.term.previous")? }
            }
            "raft.driver.paused" => Fact::Paused { lag: attributes.seconds("raft.driver.lag")? },
            "raft.alarm.raised" => {
                Fact::Alarm { alarm: self.name("raft.alarm")?, about: self.name("raft.peer.id") }
            }
            "raft.contention.changed" => Fact::WillingnessChanged {
                willingness: self.name("raft.contention")?,
                why: self.name("raft.contention.why"),
            },
            "raft.hard_state.stalled" => Fact::PersistStalled {
                outstanding: attributes.seconds("raft.hard_state.outstanding")?,
            },
            "raft.collective_state" => Fact::CollectiveState {
                status: self.name("raft.application.status"),
                members: attributes.names("raft.members.states", self.names),
            },
            "raft.round.started" => self.round_started()?,
            "raft.election.ended" => self.election_ended()?,
            "raft.elected" => Fact::Elected { barrier: attributes.seconds("raft.barrier")? },
            "raft.established" => Fact::Established {
                time_to_election: None,
                time_to_leadership: None,
                leaderless: None,
            },
            "raft.exclusive" => {
                Fact::Exclusive { after: attributes.seconds("raft.exclusive.after")? }
            }
            "raft.guard.revoked" => Fact::GuardRevoked {
                cause: self.name("raft.revocation")?,
                work_running: attributes.flag("raft.work.running")?,
            },
            "raft.resigned" => Fact::Resigned { term: attributes.number("raft.term.resigned")? },
            "raft.leader.changed" => {
                Fact::LeaderKnown { leader: self.name("raft.leader.id")?, trace_id: None }
            }
            "raft.leader.lost" => Fact::LeaderLost {
                leader: self.name("raft.leader.previous")?,
                term: attributes.number("raft.term.previous")?,
                contact_age: attributes.seconds("raft.leader.contact.age")?,
                cause: self.name("raft.leader.loss")?,
            },
            "raft.work.started" => Fact::WorkStarted,
            "raft.work.ended" => Fact::WorkEnded { term: attributes.number("raft.term.work")? },
            "raft.transfer.ended" => self.transfer_ended()?,
            _ => self.log_fact(name)?,
        })
    }

    /// Reads an event of the replicated log.
    fn log_fact(&mut self, name: &str) -> Option<Fact> {
        let attributes = self.attributes;
        let entry = || attributes.entry("raft.log");
        Some(match name {
            "raft.record.appended" => Fact::Appended {
                entry: entry()?,
                parent: None,
                cause: self.name("raft.record.cause")?,
            },
            "raft.record.accepted" => {
                Fact::Accepted { entry: entry()?, parent: None, from: self.name("raft.peer.id")? }
            }
            "raft.record.adopted" => {
                Fact::Adopted { entry: entry()?, from: self.name("raft.peer.id")? }
            }
            "raft.record.committed" => Fact::Committed { entry: entry()? },
            "raft.members.changed" => Fact::MembersChanged {
                voters: attributes.names("raft.members.voters", self.names),
                non_voters: attributes.names("raft.members.non_voters", self.names),
                entry: entry(),
            },
            _ => return None,
        })
    }

    fn vote_received(&mut self) -> Option<Fact> {
        let is_pre_vote = self.attributes.flag("raft.vote.pre")?;
        Some(Fact::VoteCounted {
            ballot: if is_pre_vote { Ballot::PreVote } else { Ballot::Vote },
            voter: self.name("raft.peer.id")?,
            // The election span has the term of its real vote, if it reached one.
            term: self.span.attributes.number("raft.term").filter(|_| !is_pre_vote),
            granted: self.attributes.flag("raft.vote.granted")?,
            reason: self.name("raft.vote.reason")?,
            counted: Some(true),
            remaining: None,
            peer_took: None,
            request: None,
        })
    }
}

/// Returns the span's term for leadership events that carry none themselves.
fn implied_term(span: &Span<'_>, event: &SpanEvent<'_>) -> Option<u64> {
    const WITHOUT_TERM: [&str; 3] =
        ["raft.guard.revoked", "raft.record.committed", "raft.record.appended"];
    span.attributes.number("raft.term").filter(|_| WITHOUT_TERM.contains(&event.name))
}

fn requested_term(attributes: &Attributes<'_>) -> Option<u64> {
    attributes.number("raft.term.asked").or_else(|| attributes.number(TERM))
}

fn timeout(attributes: &Attributes<'_>) -> Option<Timeout> {
    Some(Timeout {
        min: attributes.seconds("raft.timeout.min")?,
        max: attributes.seconds("raft.timeout.max")?,
        drawn: attributes.seconds("raft.timeout.drawn")?,
        elapsed: attributes.seconds("raft.timeout.elapsed")?,
    })
}
