//! An exhaustive, bounded model check of the one-record protocol.
//!
//! **The model shares no code with the library.** It is written from the rules (properties S, L, A1
//! and D), and checks the rules themselves. The simulator checks that the library follows them.
//!
//! ```text
//! cargo test -p hustings-model                                                    # small bounds, complete, and every fault
//! cargo run --release -p hustings-model -- --terms 3 --crashes 1                  # 3 servers, 3 terms, 1 crash, complete
//! cargo run --release -p hustings-model -- --terms 3 --crashes 1 --wipes 1 --records 2          # and a lost disk
//! cargo run --release -p hustings-model -- --terms 2 --wipes 1 --returns 2 --records 3 --prompt # a disk that returns
//! ```
//!
//! # State
//! Each server has a hard state in memory and one on disk, a role, and a disk generation. Each term
//! has the records that its leader created and committed. A write is a separate step and a crash
//! can come between any two steps, so memory and disk differ while a write is pending.
//!
//! A replacement disk is *amnesiac*, and does not vote. A leader *names* it in a record, and it is
//! *cured* when it learns that this record is committed. The disk is then *admitted*.
//!
//! A wipe sets the former disk aside. That disk can *return*, with the hard state and the id
//! (generation) that it had, and the disk that it displaces can return later. A returned disk acts
//! on its own old record until it learns a newer one. An admitted follower *renews* if its newest
//! record and a committed one both name other disks: it takes a fresh id, keeps its term, vote and
//! record, and is amnesiac until it is named and cured. A leader never names an id again that was
//! admitted and then replaced. It may name an id again that was never admitted.
//!
//! # Messages
//! Any message may be lost, delayed indefinitely, duplicated or reordered. A sent message therefore
//! stays deliverable, and the model derives it from the state instead of keeping a queue:
//! - *RequestVote* is the candidate's role, term and record, which are constant during a candidacy.
//!   Requests of past candidacies are dropped: their replies would be ignored, and a voter that was
//!   never asked can do everything that one with a wasted vote can.
//! - *Grants and acks* are stored at their recipient as soon as they may be sent, until its role
//!   ends: replies to another incarnation or round are ignored. A lost one is one that is not used.
//! - *AppendEntries* are the records themselves, which any server that is behind can learn at any
//!   time. A refusal (A1) may carry any record ever created. A record brings its term, so learning
//!   from a leader and adopting from a refusal differ only in whether the server's term is lower.
//! - *The commit index* is each term's count of committed records.
//!
//! # Over-approximation
//! The model allows more than the protocol, so a safety property that holds here also holds there.
//! A voter may campaign at any time, in any later term: timeouts, pre-votes, transfers, evidence,
//! promises and quarantines only delay, and every grant may be an early one. A leader proposes a
//! change or names a disk without being exclusive, and adds a voter without waiting for its acks.
//! It may also take any step that ends its leadership: campaigning, voting or learning. A follower
//! may renew on the news of any commit, however old.
//!
//! # Limits
//! - There is no time. [`leases`] models promises, leases and exclusivity.
//! - A disk returns intact, and a server runs on one disk at a time. Restored backups and two live
//!   processes with one name are not modelled.
//! - There are at most five servers, four terms, three records per term and three disk ids per
//!   server. A wipe and a renewal each use an id, so a server renews at most once.
//! - Among 10⁸ states, two share a 64-bit fingerprint with a probability of about one in 3,700.
//!   One of them is then not explored.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

use std::sync::Arc;
use std::sync::atomic::AtomicU32;

pub mod explore;
pub mod leases;
pub mod properties;
pub mod rules;
pub mod state;

pub use properties::Breach;
pub use rules::{Action, Change};
pub use state::{State, World};
use stateright::{Model, Property};

/// The bounds and options of the model.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The number of voters in the first record.
    pub voters: u8,
    /// Whether one more server waits to be added.
    pub spare: bool,
    /// The last term.
    pub terms: u8,
    /// The maximum number of records per leader, including its no-op.
    pub records: u8,
    /// The maximum number of crashes, or `None` for no limit.
    pub crashes: Option<u8>,
    /// The maximum number of lost disks.
    pub wipes: u8,
    /// A bit for every server whose disk may be lost.
    pub lost: u8,
    /// The maximum number of times that a former disk returns. Only a wipe creates a former disk.
    pub returns: u8,
    /// The maximum number of voters added or removed.
    pub changes: u8,
    /// Whether followers persist at once. A follower sends nothing until its write completes, so
    /// this reduces the state space and hides only durability bugs.
    pub prompt: bool,
    /// Whether states that differ only by a permutation of the servers count as one.
    pub symmetry: bool,
    /// Whether to track if a record was adopted from a refusal.
    pub witness: bool,
    /// For each term, a bit for every server that may campaign in it.
    pub candidates: [u8; state::TERMS_MAX],
    /// A non-member's forged record, if any. No member campaigns in its term.
    pub stranger: Option<Forgery>,
    /// An injected bug.
    pub fault: Option<Fault>,
}

/// A record of term 2, forged by the spare server, which no real record lists.
///
/// A forgery that uses a member's name *and* lists the members is not modelled: only authentication
/// can detect it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Forgery {
    /// Sent under the forger's own name, and adds the forger to the members.
    OwnName,
    /// Sent under a member's name, and lists only the forger.
    MembersName,
}

/// A bug that can be injected into the model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// S2: a vote is forgotten at a restart.
    VolatileVote,
    /// S3: a granted vote does not wait for the disk.
    VoteBeforeDurable,
    /// S3: a candidate leads before its own vote is durable.
    LeadsBeforeOwnVoteDurable,
    /// S6: votes are given to candidates with older records.
    RecordCheckIgnored,
    /// S7: grants of an earlier candidacy count.
    OldRoundCounted,
    /// S7: half of an even number is a quorum.
    HalfIsAQuorum,
    /// S7: servers that the record does not name as voters grant, and count.
    NonVoterCounted,
    /// L4: a leader commits the record that it inherited.
    OlderTermCommitted,
    /// L5: a record is acked once it is in memory.
    AckFromMemory,
    /// L5: the leader's own copy counts once it is in memory.
    OwnCopyCountedFromMemory,
    /// L6: the members are changed before a record of the own term is committed.
    ChangeBeforeCommit,
    /// A1: a record is adopted that is not ahead.
    BackwardAdoption,
    /// A1: the term does not rise with the record.
    AdoptionWithoutTerm,
    /// A1: a leader adopts a record without stepping down.
    LeaderAdopts,
    /// S13: an unlisted sender is trusted because it claims a newer record.
    StrangerAdmitted,
    /// S13: a listed sender's record is accepted, whatever members it names.
    ForeignRecordAccepted,
    /// D2: a disk that nothing names votes.
    AmnesiacVotes,
    /// D2: the record that names a disk counts its ack.
    NamingCountsItself,
    /// D2: a successor of the record that names a disk counts it before it is cured.
    SuccessorCountsNamed,
    /// D2: a disk is cured before the record that names it is committed.
    NamedBeforeCommit,
    /// D2: a replacement disk votes in the term in which it was named, or in an earlier one.
    FloorIgnored,
    /// D2: a disk that renews stays admitted under its fresh id.
    RenewalKeepsAdmission,
    /// D2: a leader names an id again that was admitted and then replaced.
    OldIdReadmitted,
    /// D2: a leader names an id again before that disk has stored the record that replaced it.
    NamedBeforeCatchUp,
}

impl Fault {
    /// Every fault.
    pub const ALL: [Fault; 24] = [
        Fault::VolatileVote,
        Fault::VoteBeforeDurable,
        Fault::LeadsBeforeOwnVoteDurable,
        Fault::RecordCheckIgnored,
        Fault::OldRoundCounted,
        Fault::HalfIsAQuorum,
        Fault::NonVoterCounted,
        Fault::OlderTermCommitted,
        Fault::AckFromMemory,
        Fault::OwnCopyCountedFromMemory,
        Fault::ChangeBeforeCommit,
        Fault::BackwardAdoption,
        Fault::AdoptionWithoutTerm,
        Fault::LeaderAdopts,
        Fault::StrangerAdmitted,
        Fault::ForeignRecordAccepted,
        Fault::AmnesiacVotes,
        Fault::NamingCountsItself,
        Fault::SuccessorCountsNamed,
        Fault::NamedBeforeCommit,
        Fault::FloorIgnored,
        Fault::RenewalKeepsAdmission,
        Fault::OldIdReadmitted,
        Fault::NamedBeforeCatchUp,
    ];
}

impl Setup {
    /// Three servers, without a fault of any kind.
    #[must_use]
    pub fn new(terms: u8) -> Setup {
        Setup {
            voters: 3,
            spare: false,
            terms,
            records: 1,
            crashes: Some(0),
            wipes: 0,
            lost: 0xff,
            returns: 0,
            changes: 0,
            prompt: false,
            symmetry: false,
            witness: false,
            candidates: [0xff; state::TERMS_MAX],
            stranger: None,
            fault: None,
        }
    }

    /// Returns the number of servers, including the spare.
    #[must_use]
    pub fn servers(&self) -> usize {
        usize::from(self.voters) + usize::from(self.spare)
    }
}

/// The model for one search. Not reusable, because it reports each `sometimes` property only once.
#[derive(Debug, Clone)]
pub struct Protocol {
    /// Its bounds.
    pub setup: Setup,
    shown: Arc<AtomicU32>,
}

impl Protocol {
    /// The model within those bounds.
    #[must_use]
    pub fn new(setup: Setup) -> Protocol {
        Protocol { setup, shown: Arc::default() }
    }
}

impl Model for Protocol {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![self.setup.canonical(&self.setup.beginning()).pack()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.setup.steps(&state.unpack(), actions);
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        Some(self.setup.canonical(&self.setup.after(&state.unpack(), action)).pack())
    }

    fn properties(&self) -> Vec<Property<Protocol>> {
        properties::all(self)
    }
}

#[cfg(test)]
mod tests {
    mod leases;
    mod model;
}
