//! The protocol's transitions and their preconditions.
//!
//! `Setup::steps` lists the steps that a state allows, and `Setup::after` applies one. Each `Fault`
//! disables one check, and labels such as D2 are rules of `src/properties.md` in the library.
//!
//! A replacement disk is *amnesiac*, and does not vote. A leader *names* it in a record, and it is
//! *cured* when it learns that this record is committed. The field `named` is 0 until then. The
//! fields `voted_for` and `leader` hold a server's index plus one, or 0 for none.
//!
//! A former disk can *return*. If the record has replaced it, it *renews*: it takes a fresh id, and
//! is amnesiac again.

use crate::state::{
    DISKS_MAX, FIRST, Hard, Members, NONE, RecordId, Role, SERVERS_MAX, Server, State, World,
    place_of, record_id, term_of,
};
use crate::{Breach, Fault, Forgery, Setup};

/// The term of the forged record.
pub(crate) const STRANGERS_TERM: u8 = 2;

/// A membership change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// Removes a voter.
    Remove(u8),
    /// Adds a voter.
    Add(u8),
    /// Replaces a server's disk with the given generation (D2).
    Name(u8, u8),
}

/// A step. Servers are numbered from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// A server enters a later term as candidate, votes for itself in memory, and asks everyone.
    Campaign {
        /// The candidate.
        server: u8,
        /// Any later term, as if the server had heard of the one before.
        term: u8,
    },
    /// A write completes, and the replies that waited for it are sent.
    Persist(u8),
    /// A RequestVote reaches a voter that grants it.
    Vote {
        /// The server that grants the vote.
        voter: u8,
        /// The server that receives it.
        candidate: u8,
    },
    /// A candidate has its quorum and its own vote on disk: it leads, and creates its no-op.
    Lead(u8),
    /// A server receives a newer record, from its leader or in a refusal (A1).
    Learn {
        /// The recipient.
        server: u8,
        /// The record.
        record: RecordId,
    },
    /// A leader finds its newest record durable on a quorum.
    Commit(u8),
    /// A leader creates a record that changes the members.
    Change {
        /// The leader.
        leader: u8,
        /// The change.
        change: Change,
    },
    /// An amnesiac is told that the record which it holds, and which names its disk, is committed.
    Cure(u8),
    /// A server stops and starts again, with what its disk holds.
    Crash(u8),
    /// A server's disk is lost or set aside; it starts with a new one.
    Wipe(u8),
    /// A server stops, sets its disk aside, and starts with a former one.
    Return {
        /// The server.
        server: u8,
        /// The id of the former disk.
        generation: u8,
    },
    /// A follower whose disk was replaced completes the write that gives the disk a fresh id.
    Renew(u8),
    /// [`Fault::OlderTermCommitted`]: a leader counts the copies of the record that it inherited.
    CommitInherited(u8),
    /// [`Fault::BackwardAdoption`], [`Fault::AdoptionWithoutTerm`], [`Fault::LeaderAdopts`]: the
    /// rule A1 broken.
    LearnWrongly {
        /// The recipient.
        server: u8,
        /// The record.
        record: RecordId,
    },
}

impl Setup {
    /// Returns the initial state, in which every server has the first record on disk.
    #[must_use]
    pub fn beginning(&self) -> World {
        let mut world = World::default();
        for (at, server) in world.servers.iter_mut().enumerate().take(self.servers()) {
            server.memory.record = FIRST;
            server.memory.named = u8::from(at < usize::from(self.voters));
            server.disk = server.memory;
        }

        if let Some(forgery) = self.stranger {
            let maker = usize::from(self.voters);
            let beside = match forgery {
                Forgery::OwnName => Members::first(self.voters),
                Forgery::MembersName => Members::default(),
            };
            let leadership = &mut world.leaderships[usize::from(STRANGERS_TERM) - 1];
            leadership.created = 1;
            leadership.base = FIRST;
            leadership.members[0] = beside.with_voter(maker, true);
        }
        world
    }

    /// The members of a record.
    #[must_use]
    pub fn members(&self, world: &World, record: RecordId) -> Members {
        match record {
            NONE | FIRST => Members::first(self.voters),
            _ => {
                world.leaderships[usize::from(term_of(record)) - 1].members
                    [usize::from(place_of(record))]
            }
        }
    }

    /// Appends all enabled steps to `steps`.
    pub fn steps(&self, world: &World, steps: &mut Vec<Action>) {
        if world.has_broken(Breach::S1) || world.has_broken(Breach::L1) {
            return;
        }
        for server in 0..self.servers() {
            self.steps_of(world, server, steps);
        }
    }

    /// With `symmetry`, returns the smallest state among all permutations of the servers.
    #[must_use]
    pub fn canonical(&self, world: &World) -> World {
        if !self.symmetry {
            return *world;
        }
        let mut to: [u8; SERVERS_MAX] = std::array::from_fn(|at| at as u8);
        let mut least = (world.pack(), *world);
        self.rename_from(0, &mut to, world, &mut least);
        least.1
    }

    /// Tries every permutation of the initial voters. The spare starts differently and is not
    /// permuted.
    fn rename_from(
        &self,
        at: usize,
        to: &mut [u8; SERVERS_MAX],
        world: &World,
        least: &mut (State, World),
    ) {
        if at + 1 >= usize::from(self.voters) {
            let renamed = world.renamed(to);
            let packed = renamed.pack();
            if packed < least.0 {
                *least = (packed, renamed);
            }
            return;
        }

        for other in at..usize::from(self.voters) {
            to.swap(at, other);
            self.rename_from(at + 1, to, world, least);
            to.swap(at, other);
        }
    }

    fn steps_of(&self, world: &World, at: usize, steps: &mut Vec<Action>) {
        let server = &world.servers[at];
        let name = at as u8;

        if self.may_campaign(world, at) {
            let terms = server.memory.term + 1..=self.terms;
            let permitted =
                terms.filter(|term| self.candidates[usize::from(*term) - 1] >> at & 1 == 1);
            let permitted = permitted.filter(|term| self.clears_floor(server.disk.named, *term));
            let permitted =
                permitted.filter(|term| self.stranger.is_none() || *term != STRANGERS_TERM);
            steps.extend(permitted.map(|term| Action::Campaign { server: name, term }));
        }

        if server.memory != server.disk {
            steps.push(Action::Persist(name));
        }

        let candidates =
            (0..self.servers()).filter(|candidate| self.would_vote(world, at, *candidate));
        steps.extend(
            candidates.map(|candidate| Action::Vote { voter: name, candidate: candidate as u8 }),
        );
        if self.may_lead(world, at) {
            steps.push(Action::Lead(name));
        }

        self.learning_steps(world, at, steps);
        if self.may_commit(world, at) {
            steps.push(Action::Commit(name));
        }
        self.change_steps(world, at, steps);
        if self.may_be_cured(world, at) {
            steps.push(Action::Cure(name));
        }

        let loses = server.memory != server.disk || server.role != Role::Follower;
        if loses && self.crashes.is_none_or(|most| world.crashes < most) {
            steps.push(Action::Crash(name));
        }

        self.disk_steps(world, at, steps);

        if self.fault == Some(Fault::OlderTermCommitted) && self.may_commit_inherited(world, at) {
            steps.push(Action::CommitInherited(name));
        }
    }

    fn disk_steps(&self, world: &World, at: usize, steps: &mut Vec<Action>) {
        let history = &world.servers[at].history;
        let name = at as u8;

        let may_lose = self.lost >> at & 1 == 1;
        if may_lose && world.wipes < self.wipes && history.has_fresh_id() {
            steps.push(Action::Wipe(name));
        }

        // Disks are kept aside only while the bound allows another return.
        for generation in (0..DISKS_MAX).filter(|id| history.aside[*id].is_some()) {
            steps.push(Action::Return { server: name, generation: generation as u8 });
        }

        if self.may_renew(world, at) {
            steps.push(Action::Renew(name));
        }
    }

    /// An admitted follower renews if its newest record and a committed one both name other disks.
    /// The follower may know of any commit, however old.
    fn may_renew(&self, world: &World, at: usize) -> bool {
        let server = &world.servers[at];
        if server.role != Role::Follower || server.memory.named == 0 {
            return false;
        }
        if self.returns == 0 || !server.history.has_fresh_id() {
            return false;
        }

        let names_another =
            |record| self.members(world, record).generation(at) != server.generation;
        let mut committed = world.records().filter(|record| world.is_committed(*record));
        names_another(server.memory.record) && committed.any(names_another)
    }

    /// A leader may campaign too, which implies that it steps down first.
    fn may_campaign(&self, world: &World, at: usize) -> bool {
        let server = &world.servers[at];
        let names = self.members(world, server.memory.record).names(at, server.generation);
        server.memory.record != NONE && names && !self.is_amnesiac(world, at)
    }

    fn is_amnesiac(&self, world: &World, at: usize) -> bool {
        world.servers[at].disk.named == 0 && self.fault != Some(Fault::AmnesiacVotes)
    }

    /// D2: a replacement disk votes only above the term in which it was named.
    fn clears_floor(&self, named: u8, term: u8) -> bool {
        term >= named || self.fault == Some(Fault::FloorIgnored)
    }

    /// §5.4.1 and D2. The candidate's disk needs no check: its record is either the voter's, which
    /// names that disk, or a newer one, which takes precedence.
    fn would_grant(&self, world: &World, voter: usize, candidate: usize) -> bool {
        let voter_at = voter;
        let voter = &world.servers[voter_at];
        let request = world.servers[candidate].memory;
        let named = self.members(world, voter.memory.record).names(voter_at, voter.generation);
        let named = named || self.fault == Some(Fault::NonVoterCounted);
        let free = request.term > voter.memory.term || voter.memory.voted_for == 0;
        let free = free || voter.memory.voted_for == candidate as u8 + 1;
        let behind =
            request.record < voter.memory.record && self.fault != Some(Fault::RecordCheckIgnored);

        voter_at != candidate
            && world.servers[candidate].role == Role::Candidate
            && voter.memory.record != NONE
            && named
            && !self.is_amnesiac(world, voter_at)
            && self.clears_floor(voter.disk.named, request.term)
            && request.term >= voter.memory.term
            && free
            && !behind
    }

    /// Whether a grant would change anything.
    fn would_vote(&self, world: &World, voter: usize, candidate: usize) -> bool {
        if !self.would_grant(world, voter, candidate) {
            return false;
        }

        let server = &world.servers[voter];
        let requester = &world.servers[candidate];
        let term = requester.memory.term;
        let voted = server.memory.term == term && server.memory.voted_for != 0;
        let is_durable = server.disk.term == term && server.disk.voted_for == candidate as u8 + 1;
        !voted || (is_durable && requester.heard_from(voter, server.generation) == 0)
    }

    fn may_lead(&self, world: &World, at: usize) -> bool {
        let server = &world.servers[at];
        let own =
            server.disk.term == server.memory.term && usize::from(server.disk.voted_for) == at + 1;
        let own = own || self.fault == Some(Fault::LeadsBeforeOwnVoteDurable);
        if server.role != Role::Candidate || !own {
            return false;
        }

        let members = self.members(world, server.memory.record);
        let granted = |voter: usize| server.heard_from(voter, members.generation(voter)) > 0;
        let votes =
            |voter: usize| members.is_voter(voter) || self.fault == Some(Fault::NonVoterCounted);
        let granted =
            (0..self.servers()).filter(|voter| *voter == at || (votes(*voter) && granted(*voter)));
        granted.count() as u32 >= self.quorum(members)
    }

    fn quorum(&self, members: Members) -> u32 {
        match self.fault {
            Some(Fault::HalfIsAQuorum) => members.voters().div_ceil(2),
            _ => members.voters() / 2 + 1,
        }
    }

    fn learning_steps(&self, world: &World, at: usize, steps: &mut Vec<Action>) {
        let server = &world.servers[at];
        let name = at as u8;
        if server.memory.record == NONE {
            steps.push(Action::Learn { server: name, record: FIRST });
        }
        if self.may_learn_wrongly(world, at, FIRST) {
            steps.push(Action::LearnWrongly { server: name, record: FIRST });
        }

        for term in 1..=self.terms {
            for place in 0..world.leaderships[usize::from(term) - 1].created {
                let record = record_id(term, place);
                if record > server.memory.record && self.is_admitted(world, at, record) {
                    steps.push(Action::Learn { server: name, record });
                }
                if self.may_learn_wrongly(world, at, record) {
                    steps.push(Action::LearnWrongly { server: name, record });
                }
            }
        }
    }

    /// S13: a forged record is accepted from a listed sender if its quorums intersect those of the
    /// server's own record, or from a voter that already holds it.
    fn is_admitted(&self, world: &World, at: usize, record: RecordId) -> bool {
        let Some(forgery) = self.stranger else { return true };
        if term_of(record) != STRANGERS_TERM {
            return true;
        }

        let mine = self.members(world, world.servers[at].memory.record);
        let theirs = self.members(world, record);
        let shared = (mine.voter_set() & theirs.voter_set()).count_ones();
        let meets =
            self.quorum(mine) + self.quorum(theirs) + shared > mine.voters() + theirs.voters();

        let credible = meets || self.fault == Some(Fault::ForeignRecordAccepted);
        let listed = forgery == Forgery::MembersName || self.fault == Some(Fault::StrangerAdmitted);
        let holds = |other: usize| {
            other != at && mine.is_voter(other) && world.servers[other].memory.record == record
        };
        (listed && credible) || (0..self.servers()).any(holds)
    }

    fn may_learn_wrongly(&self, world: &World, at: usize, record: RecordId) -> bool {
        let server = &world.servers[at];
        match self.fault {
            Some(Fault::BackwardAdoption) => {
                record < server.memory.record && server.role == Role::Follower
            }
            Some(Fault::AdoptionWithoutTerm) => {
                record > server.memory.record
                    && term_of(record) > server.memory.term
                    && server.role == Role::Follower
            }
            Some(Fault::LeaderAdopts) => {
                record > server.memory.record && server.role == Role::Leader
            }
            _ => false,
        }
    }

    /// L4, L5: a leader commits its own record once that is durable on a quorum of the disks that
    /// it names.
    fn may_commit(&self, world: &World, at: usize) -> bool {
        let leader = &world.servers[at];
        let record = leader.memory.record;
        if leader.role != Role::Leader || term_of(record) != leader.memory.term {
            return false;
        }
        if world.leaderships[usize::from(leader.memory.term) - 1].committed > place_of(record) {
            return false;
        }

        let members = self.members(world, record);
        let holders = (0..self.servers()).filter(|server| {
            let own =
                leader.disk.record >= record || self.fault == Some(Fault::OwnCopyCountedFromMemory);
            let acked = leader.heard_from(*server, members.generation(*server)) > place_of(record);
            members.is_voter(*server) && if *server == at { own } else { acked }
        });
        holders.count() as u32 >= self.quorum(members)
    }

    /// Like `may_commit`, for the record that the leader's no-op replaced. This violates L4.
    fn may_commit_inherited(&self, world: &World, at: usize) -> bool {
        let leader = &world.servers[at];
        let base = match leader.role {
            Role::Leader => world.leaderships[usize::from(leader.memory.term) - 1].base,
            _ => return false,
        };
        if base <= FIRST
            || world.leaderships[usize::from(term_of(base)) - 1].committed > place_of(base)
        {
            return false;
        }

        let members = self.members(world, base);
        let holds = |server: &usize| {
            let held = &world.servers[*server];
            let current =
                held.memory.term == leader.memory.term && !self.is_amnesiac(world, *server);
            members.names(*server, held.generation) && current && held.disk.record >= base
        };
        (0..self.servers()).filter(holds).count() as u32 >= self.quorum(members)
    }

    /// L6: a change requires a committed record of the leader's term, and none in flight. Unlike
    /// the protocol, the model does not require exclusivity.
    fn change_steps(&self, world: &World, at: usize, steps: &mut Vec<Action>) {
        let leader = &world.servers[at];
        let record = leader.memory.record;
        if leader.role != Role::Leader || term_of(record) != leader.memory.term {
            return;
        }

        let leadership = &world.leaderships[usize::from(leader.memory.term) - 1];
        let settled = leadership.committed > place_of(record)
            || self.fault == Some(Fault::ChangeBeforeCommit);
        if !settled || leadership.created >= self.records {
            return;
        }

        let members = self.members(world, record);
        let mut propose = |change| steps.push(Action::Change { leader: at as u8, change });
        for server in 0..self.servers() {
            let name = server as u8;
            (0..=world.servers[server].history.newest)
                .filter(|disk| self.may_name(world, at, server, *disk))
                .for_each(|disk| propose(Change::Name(name, disk)));

            if self.changes_made(world) >= self.changes {
                continue;
            }
            match members.is_voter(server) {
                true if members.voters() > 1 => propose(Change::Remove(name)),
                true => {}
                false => propose(Change::Add(name)),
            }
        }
    }

    /// D2: a leader may name any disk of another server, even one that is gone, because the disk's
    /// reply may be late. It never names an id again that was admitted and then replaced.
    fn may_name(&self, world: &World, leader: usize, at: usize, disk: u8) -> bool {
        let record = world.servers[leader].memory.record;
        let current = self.members(world, record).generation(at);
        if at == leader || disk == current {
            return false;
        }

        // Without returns, a server uses its disks in the order of their ids.
        if self.returns == 0 {
            return disk > current;
        }

        // Only the leader's own history counts. A deposed leader may name a disk that its successor
        // has admitted.
        let was_replaced = world.records().any(|earlier| {
            world.contains(earlier, record) && self.members(world, earlier).generation(at) == disk
        });
        if !was_replaced {
            return true;
        }

        let server = &world.servers[at];
        if server.was_admitted(disk) {
            return self.fault == Some(Fault::OldIdReadmitted);
        }

        // Otherwise the commit of its first naming could still cure it.
        let has_caught_up = server.stored_on(disk).is_none_or(|stored| stored.record >= record);
        has_caught_up || self.fault == Some(Fault::NamedBeforeCatchUp)
    }

    fn changes_made(&self, world: &World) -> u8 {
        let mut made = 0;
        for leadership in &world.leaderships {
            for place in 1..usize::from(leadership.created) {
                made += u8::from(
                    leadership.members[place].voter_set()
                        != leadership.members[place - 1].voter_set(),
                );
            }
        }
        made
    }

    /// D2: the record is durable here, names this disk, with a vote or without, and is of the
    /// current term; its leader has committed it.
    fn may_be_cured(&self, world: &World, at: usize) -> bool {
        let server = &world.servers[at];
        let record = server.disk.record;
        if server.memory.named != 0 || record <= FIRST || record != server.memory.record {
            return false;
        }

        let committed =
            world.leaderships[usize::from(term_of(record)) - 1].committed > place_of(record);
        let committed = committed || self.fault == Some(Fault::NamedBeforeCommit);
        let listed = self.members(world, record).generation(at) == server.generation;
        committed && listed && term_of(record) == server.memory.term
    }

    /// Returns the state after a step from [`Setup::steps`].
    #[must_use]
    pub fn after(&self, world: &World, step: Action) -> World {
        let mut world = *world;
        match step {
            Action::Campaign { server, term } => world.campaign(usize::from(server), term, self),
            Action::Persist(server) => self.persist(&mut world, usize::from(server)),
            Action::Vote { voter, candidate } => {
                self.vote(&mut world, usize::from(voter), usize::from(candidate))
            }
            Action::Lead(server) => self.lead(&mut world, usize::from(server)),
            Action::Learn { server, record } => self.learn(&mut world, usize::from(server), record),
            Action::Commit(server) => self.commit(&mut world, usize::from(server)),
            Action::Change { leader, change } => {
                self.change(&mut world, usize::from(leader), change)
            }
            Action::Cure(server) => {
                let server = &mut world.servers[usize::from(server)];
                server.memory.named = server.memory.term + 1;
            }
            Action::Crash(server) => self.crash(&mut world, usize::from(server)),
            Action::Wipe(server) => self.wipe(&mut world, usize::from(server)),
            Action::Return { server, generation } => {
                self.return_disk(&mut world, usize::from(server), generation)
            }
            Action::Renew(server) => self.renew(&mut world, usize::from(server)),
            Action::CommitInherited(server) => world.commit_inherited(usize::from(server)),
            Action::LearnWrongly { server, record } => {
                self.learn_wrongly(&mut world, usize::from(server), record)
            }
        }

        if self.prompt {
            self.write_promptly(&mut world);
        }
        world
    }

    /// Completes the pending writes of all followers, for [`Setup::prompt`].
    fn write_promptly(&self, world: &mut World) {
        for at in 0..self.servers() {
            let server = &world.servers[at];
            if server.role == Role::Follower && server.memory != server.disk {
                self.persist(world, at);
            }
        }
    }

    fn persist(&self, world: &mut World, at: usize) {
        let server = &mut world.servers[at];
        let memory = server.memory;
        let disk = server.disk;
        let another =
            memory.term == disk.term && disk.voted_for != 0 && disk.voted_for != memory.voted_for;
        server.disk = memory;

        if memory.term < disk.term || another {
            world.break_rule(Breach::S5);
        }
        if memory.record < disk.record {
            world.break_rule(Breach::L2);
        }

        let candidate = usize::from(memory.voted_for);
        if candidate > 0 && world.servers[candidate - 1].memory.term == memory.term {
            self.grant(world, at, candidate - 1);
        }
        self.ack(world, at);
    }

    fn vote(&self, world: &mut World, voter: usize, candidate: usize) {
        let term = world.servers[candidate].memory.term;
        let server = &mut world.servers[voter];
        server.follow();
        server.memory.advance(term);
        server.memory.voted_for = candidate as u8 + 1;

        let durable = server.disk.term == term && server.disk.voted_for == candidate as u8 + 1;
        if durable || self.fault == Some(Fault::VoteBeforeDurable) {
            self.grant(world, voter, candidate);
        }
    }

    /// Sends a grant for the current candidacy, if the voter would still grant it.
    fn grant(&self, world: &mut World, voter: usize, candidate: usize) {
        if !self.would_grant(world, voter, candidate) {
            return;
        }

        let generation = world.servers[voter].generation;
        let named = world.servers[voter].disk.named;
        let term = world.servers[candidate].memory.term;
        let elsewhere = (0..self.servers()).any(|other| {
            let other = &world.servers[other];
            other.role == Role::Candidate
                && other.memory.term == term
                && other.heard_from(voter, generation) > 0
        });
        let repeated = world.servers[candidate].heard_from(voter, generation) > 0;
        world.servers[candidate].hear(voter, generation, 1);

        if elsewhere && !repeated {
            world.break_rule(Breach::S2);
        }
        if named == 0 {
            world.break_rule(Breach::D2);
        }
    }

    /// Acknowledges the leader's record, unless this server's disk does not count.
    fn ack(&self, world: &mut World, at: usize) {
        let server = world.servers[at];
        let from_memory = self.fault == Some(Fault::AckFromMemory);
        let record = if from_memory { server.memory.record } else { server.disk.record };
        let term = server.memory.term;
        if term_of(record) != term || term == 0 || !self.counts(world, at, record) {
            return;
        }

        let leader = (0..self.servers()).find(|leader| {
            let leader = &world.servers[*leader];
            leader.role == Role::Leader && leader.memory.term == term
        });
        if let Some(leader) = leader.filter(|leader| *leader != at) {
            world.servers[leader].hear(at, server.generation, place_of(record) + 1);
        }
    }

    /// D2: a replacement disk counts towards no commit until it is cured.
    fn counts(&self, world: &World, at: usize, record: RecordId) -> bool {
        let server = &world.servers[at];
        let names = |record| self.members(world, record).names(at, server.generation);
        let naming = names(record) && !names(world.parent(record));
        match self.fault {
            _ if server.disk.named != 0 => true,
            Some(Fault::NamingCountsItself) => naming,
            Some(Fault::SuccessorCountsNamed) => names(record) && !naming,
            _ => false,
        }
    }

    fn lead(&self, world: &mut World, at: usize) {
        let memory = world.servers[at].memory;
        let members = self.members(world, memory.record);
        let leadership = &mut world.leaderships[usize::from(memory.term) - 1];
        if leadership.leader != 0 {
            // A second leader also creates a second record (T, 0). The search does not continue
            // from here.
            world.break_rule(Breach::L1);
            return world.break_rule(Breach::S1);
        }

        leadership.leader = at as u8 + 1;
        leadership.base = memory.record;
        leadership.created = 1;
        leadership.members[0] = members;

        let leader = &mut world.servers[at];
        leader.role = Role::Leader;
        leader.heard = 0;
        leader.memory.record = record_id(memory.term, 0);
    }

    fn learn(&self, world: &mut World, at: usize, record: RecordId) {
        let server = &mut world.servers[at];
        server.adopted = self.witness && term_of(record) < server.memory.term;
        server.follow();
        server.memory.advance(term_of(record));
        server.memory.record = record;
        if self.fault == Some(Fault::AckFromMemory) {
            self.ack(world, at);
        }
    }

    fn learn_wrongly(&self, world: &mut World, at: usize, record: RecordId) {
        let server = &mut world.servers[at];
        server.memory.record = record;
        if self.fault != Some(Fault::AdoptionWithoutTerm) {
            server.memory.advance(term_of(record));
        }
        if record < server.disk.record {
            world.break_rule(Breach::L2);
        }
    }

    fn commit(&self, world: &mut World, at: usize) {
        let leader = world.servers[at].memory;
        world.leaderships[usize::from(leader.term) - 1].committed = place_of(leader.record) + 1;
        if self.lacks_quorum(world, at) {
            world.break_rule(Breach::L5);
        }
    }

    /// Whether the disks that hold the newest record of that leader, lost ones included, are fewer
    /// than a quorum. An ack stands in for a disk only if the model no longer has that disk.
    fn lacks_quorum(&self, world: &World, at: usize) -> bool {
        let leader = &world.servers[at];
        let record = leader.memory.record;
        let members = self.members(world, record);
        let holds = |server: &usize| {
            let named = members.generation(*server);
            let durable = match world.servers[*server].stored_on(named) {
                Some(stored) => stored.record >= record,
                None => leader.heard_from(*server, named) > place_of(record),
            };
            members.is_voter(*server) && durable
        };
        ((0..self.servers()).filter(holds).count() as u32) < members.voters() / 2 + 1
    }

    fn change(&self, world: &mut World, at: usize, change: Change) {
        let leader = &mut world.servers[at];
        let record = leader.memory.record;
        leader.memory.record = record + 1;
        let term = usize::from(leader.memory.term);

        let members = self.members(world, record);
        let changed = match change {
            Change::Remove(server) => members.with_voter(usize::from(server), false),
            Change::Add(server) => members.with_voter(usize::from(server), true),
            Change::Name(server, disk) => members.with_disk(usize::from(server), disk),
        };

        let leadership = &mut world.leaderships[term - 1];
        let unsettled = leadership.committed <= place_of(record);
        let named_twice = place_of(record) + 1 != leadership.created;
        leadership.members[usize::from(leadership.created)] = changed;
        leadership.created += 1;

        if unsettled {
            world.break_rule(Breach::L6);
        }
        if named_twice {
            world.break_rule(Breach::L1);
        }
    }

    fn crash(&self, world: &mut World, at: usize) {
        world.crashes += u8::from(self.crashes.is_some());
        let server = &mut world.servers[at];
        if self.fault == Some(Fault::VolatileVote) {
            server.disk.voted_for = 0;
        }
        server.follow();
        server.memory = server.disk;
        server.adopted = false;
        self.ack(world, at);
    }

    fn wipe(&self, world: &mut World, at: usize) {
        world.wipes += 1;
        let generation = world.servers[at].history.take_fresh_id();
        self.swap_disk(world, at, generation, Hard::default());
    }

    fn return_disk(&self, world: &mut World, at: usize, generation: u8) {
        world.returns += 1;
        let disk = world.servers[at].history.aside[usize::from(generation)].take();
        self.swap_disk(world, at, generation, disk.expect("only a disk that is aside returns"));
        self.ack(world, at);
    }

    /// Restarts a server on `disk`, and sets its present disk aside. A pending write is lost.
    fn swap_disk(&self, world: &mut World, at: usize, generation: u8, disk: Hard) {
        let server = &mut world.servers[at];
        self.remember_admission(server);

        let mut history = server.history;
        history.aside[usize::from(server.generation)] = Some(server.disk);
        *server = Server { memory: disk, disk, generation, history, ..Server::default() };

        // Forgetting the disks that can no longer return merges states with the same future.
        if world.returns == self.returns {
            for server in &mut world.servers {
                server.history.aside = [None; DISKS_MAX];
            }
        }
    }

    /// One step, because the fresh id takes effect only once it is durable. A crash before then
    /// leaves the disk as it was.
    fn renew(&self, world: &mut World, at: usize) {
        let server = &mut world.servers[at];
        self.remember_admission(server);

        server.generation = server.history.take_fresh_id();
        server.history.renewed |= 1 << server.generation;
        if self.fault != Some(Fault::RenewalKeepsAdmission) {
            server.memory.named = 0;
        }

        // The write checks S5 and L2 against what the disk held under its old id.
        self.persist(world, at);
    }

    /// Records whether the id that a server is about to leave was admitted, for `may_name`.
    fn remember_admission(&self, server: &mut Server) {
        if self.returns > 0 && server.disk.named != 0 {
            server.history.admitted |= 1 << server.generation;
        }
    }
}

impl World {
    fn campaign(&mut self, at: usize, term: u8, setup: &Setup) {
        let server = &mut self.servers[at];
        if setup.fault != Some(Fault::OldRoundCounted) || server.role == Role::Leader {
            server.heard = 0;
        }
        server.role = Role::Candidate;
        server.memory.term = term;
        server.memory.voted_for = at as u8 + 1;
    }

    fn commit_inherited(&mut self, at: usize) {
        let base = self.leaderships[usize::from(self.servers[at].memory.term) - 1].base;
        self.leaderships[usize::from(term_of(base)) - 1].committed = place_of(base) + 1;
        self.break_rule(Breach::L4);
    }

    /// Returns every record created so far, in ascending order.
    pub fn records(&self) -> impl Iterator<Item = RecordId> + '_ {
        let created = self.leaderships.iter().zip(1..).flat_map(|(leadership, term)| {
            (0..leadership.created).map(move |place| record_id(term, place))
        });
        std::iter::once(FIRST).chain(created)
    }

    /// Whether this is the first record, or its own leader has committed it.
    #[must_use]
    pub fn is_committed(&self, record: RecordId) -> bool {
        match record {
            NONE | FIRST => record == FIRST,
            _ => self.leaderships[usize::from(term_of(record)) - 1].committed > place_of(record),
        }
    }

    /// The record that this one replaced.
    #[must_use]
    pub fn parent(&self, record: RecordId) -> RecordId {
        match record {
            NONE | FIRST => NONE,
            _ if place_of(record) > 0 => record - 1,
            _ => self.leaderships[usize::from(term_of(record)) - 1].base,
        }
    }

    /// Whether `record` equals `ancestor` or descends from it.
    #[must_use]
    pub fn contains(&self, ancestor: RecordId, mut record: RecordId) -> bool {
        while record > ancestor {
            record = self.parent(record);
        }
        record == ancestor
    }

    /// Whether a step broke that rule.
    #[must_use]
    pub fn has_broken(&self, breach: Breach) -> bool {
        self.broken >> breach as u32 & 1 == 1
    }

    fn break_rule(&mut self, breach: Breach) {
        self.broken |= 1 << breach as u32;
    }

    /// The servers that lead, with their terms.
    pub fn leaders(&self) -> impl Iterator<Item = (usize, u8)> + '_ {
        let leads = |at: &usize| self.servers[*at].role == Role::Leader;
        (0..SERVERS_MAX).filter(leads).map(|at| (at, self.servers[at].memory.term))
    }
}
