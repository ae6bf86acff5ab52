//! The events of spans, as facts.

use super::fact::{Ballot, Fact, Role};
use super::span::{Span, SpanEvent};
use super::telling::Telling;

/// The term of events that belong to a leadership and do not name it.
pub(super) fn leads_in(span: &Span<'_>, event: &SpanEvent<'_>) -> Option<u64> {
    const UNTOLD: [&str; 3] =
        ["raft.guard.revoked", "raft.record.committed", "raft.record.appended"];
    span.attributes.number("raft.term").filter(|_| UNTOLD.contains(&event.name))
}

impl Telling<'_> {
    /// What an event tells. Its name is that of the registry.
    pub(super) fn event(&mut self, name: &str) -> Option<Fact> {
        let fact = name.starts_with("raft.").then(|| self.named(name))?;
        Some(fact.unwrap_or_else(|| Fact::Other { name: self.names.get(name) }))
    }

    // tidy: a table, one arm each
    fn named(&mut self, name: &str) -> Option<Fact> {
        let attributes = self.attributes;
        let entry = || attributes.entry("raft.log");
        Some(match name {
            "raft.vote.received" => self.vote_received()?,
            "raft.started" => Fact::Started {
                amnesiac: attributes.flag("raft.amnesiac")?,
                quarantine: attributes.seconds("raft.quarantine")?,
                last: entry(),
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
            "raft.leader.changed" => Fact::LeaderKnown { leader: self.name("raft.leader.id")? },
            "raft.leader.lost" => Fact::LeaderLost {
                leader: self.name("raft.leader.previous")?,
                term: attributes.number("raft.term.previous")?,
                contact_age: attributes.seconds("raft.leader.contact.age")?,
                cause: self.name("raft.leader.loss")?,
            },
            "raft.work.started" => Fact::WorkStarted,
            "raft.work.ended" => Fact::WorkEnded { term: attributes.number("raft.term.work")? },
            "raft.transfer.ended" => self.transfer_ended()?,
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
            // An election that came to a vote has the term of that.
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
