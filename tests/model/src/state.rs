//! The model's state, and its packed form of fifteen words, which is cheap to hash and to store.

use std::hash::{Hash, Hasher};

/// The maximum number of servers.
pub const SERVERS_MAX: usize = 5;
/// The maximum number of disk ids (generations) of one server. A wipe or a renewal uses one.
pub const DISKS_MAX: usize = 3;
/// The maximum number of terms.
pub const TERMS_MAX: usize = 4;
/// The maximum number of records per leader, including its no-op.
pub const RECORDS_MAX: usize = 3;

/// A record's id: 0 for none, 1 for the first record, then three for each term in ascending order.
///
/// The index counts within the term. This orders records as the paper does, provided that each term
/// has one leader, which is checked separately.
pub type RecordId = u8;
/// No record, as on a new disk.
pub const NONE: RecordId = 0;
/// The record with which every server starts.
pub const FIRST: RecordId = 1;

/// Returns the id of the record at index `place` within `term`.
#[must_use]
pub const fn record_id(term: u8, place: u8) -> RecordId {
    2 + (term - 1) * RECORDS_MAX as u8 + place
}

/// The term of a record; 0 for the first one and for none.
#[must_use]
pub const fn term_of(record: RecordId) -> u8 {
    if record <= FIRST { 0 } else { (record - 2) / RECORDS_MAX as u8 + 1 }
}

/// The place of a record in its term; its no-op has place 0.
#[must_use]
pub const fn place_of(record: RecordId) -> u8 {
    if record <= FIRST { 0 } else { (record - 2) % RECORDS_MAX as u8 }
}

/// A server's hard state, on disk or in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Hard {
    /// The current term.
    pub term: u8,
    /// The index of the server voted for, plus one. 0 means no vote.
    pub voted_for: u8,
    /// The newest record.
    pub record: RecordId,
    /// 0 as long as the disk is amnesiac; else one more than the term above which it votes.
    pub named: u8,
}

impl Hard {
    const BITS: u32 = 13;

    fn pack(self) -> u64 {
        u64::from(self.term)
            | u64::from(self.voted_for) << 3
            | u64::from(self.record) << 6
            | u64::from(self.named) << 10
    }

    fn unpack(bits: u64) -> Hard {
        let take = |at: u32, mask: u64| (bits >> at & mask) as u8;
        Hard { term: take(0, 7), voted_for: take(3, 7), record: take(6, 15), named: take(10, 7) }
    }

    /// Enters `term` and clears the vote, if the term is later.
    pub fn advance(&mut self, term: u8) {
        if term > self.term {
            self.term = term;
            self.voted_for = 0;
        }
    }
}

/// The role, which is volatile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Role {
    /// Neither campaigning nor leading.
    #[default]
    Follower,
    /// Requesting votes, with the term and record in its memory.
    Candidate,
    /// Leading its current term.
    Leader,
}

/// A server's hard state and role, and the replies that it has received in that role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Server {
    /// The current hard state.
    pub memory: Hard,
    /// The durable hard state, which survives a restart.
    pub disk: Hard,
    /// Its role.
    pub role: Role,
    /// The id of the disk on which it runs. Ids count from 0 in the order of their first use.
    pub generation: u8,
    /// Its other disks and ids.
    pub history: DiskHistory,
    /// A candidate's grants (0 or 1), a leader's acks (one more than the place of the record that
    /// is durable there); two bits for each disk of each server.
    pub heard: u32,
    /// Whether its record was learned from a refusal; kept only where the setup asks for witnesses.
    pub adopted: bool,
}

/// The width of `heard`: two bits for each disk.
const HEARD: u32 = 2 * (SERVERS_MAX * DISKS_MAX) as u32;

impl Server {
    /// Packs every field but `history`, which has its own word.
    fn pack(self) -> u64 {
        let memory = self.memory.pack();
        let disk = self.disk.pack();
        let role = self.role as u64;
        let at = 2 * Hard::BITS;
        let heard = u64::from(self.heard) << (at + 4);
        let adopted = u64::from(self.adopted) << (at + 4 + HEARD);
        memory
            | disk << Hard::BITS
            | role << at
            | u64::from(self.generation) << (at + 2)
            | heard
            | adopted
    }

    fn unpack(bits: u64) -> Server {
        let at = 2 * Hard::BITS;
        let role = match bits >> at & 3 {
            0 => Role::Follower,
            1 => Role::Candidate,
            _ => Role::Leader,
        };
        Server {
            memory: Hard::unpack(bits),
            disk: Hard::unpack(bits >> Hard::BITS),
            role,
            generation: (bits >> (at + 2) & 3) as u8,
            history: DiskHistory::default(),
            heard: (bits >> (at + 4) & ((1 << HEARD) - 1)) as u32,
            adopted: bits >> (at + 4 + HEARD) & 1 == 1,
        }
    }

    /// Returns the durable state of that disk, if the server runs on it or it can still return.
    #[must_use]
    pub fn stored_on(&self, generation: u8) -> Option<Hard> {
        if generation == self.generation {
            return Some(self.disk);
        }
        self.history.aside[usize::from(generation)]
    }

    /// Whether the cure of that disk has ever been durable.
    #[must_use]
    pub fn was_admitted(&self, generation: u8) -> bool {
        if generation == self.generation {
            return self.disk.named != 0;
        }
        self.history.admitted >> generation & 1 == 1
    }

    /// Whether it runs on a disk that has returned, and has not renewed since.
    #[must_use]
    pub fn is_returned(&self) -> bool {
        self.generation < self.history.newest
    }

    /// Whether the id of its disk comes from a renewal.
    #[must_use]
    pub fn is_renewed(&self) -> bool {
        self.history.renewed >> self.generation & 1 == 1
    }

    /// Returns the grant or ack received from that disk.
    #[must_use]
    pub fn heard_from(&self, server: usize, generation: u8) -> u8 {
        (self.heard >> slot(server, generation) & 3) as u8
    }

    /// Records a grant or ack from that disk, unless a higher one is recorded.
    pub fn hear(&mut self, server: usize, generation: u8, what: u8) {
        if what > self.heard_from(server, generation) {
            self.heard &= !(3 << slot(server, generation));
            self.heard |= u32::from(what) << slot(server, generation);
        }
    }

    /// Becomes a follower, and discards its grants and acks.
    pub fn follow(&mut self) {
        self.role = Role::Follower;
        self.heard = 0;
    }
}

fn slot(server: usize, generation: u8) -> u32 {
    2 * (server as u32 * DISKS_MAX as u32 + u32::from(generation))
}

/// The disks that a server has set aside, and the ids that it has used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DiskHistory {
    /// The durable state of each disk that can still return, by id.
    pub aside: [Option<Hard>; DISKS_MAX],
    /// The highest id used so far.
    pub newest: u8,
    /// A bit for each id that was admitted when the server left it; kept only where disks return.
    pub admitted: u8,
    /// A bit for each id that comes from a renewal.
    pub renewed: u8,
}

impl DiskHistory {
    /// The position of the disk with that id. Each disk has one more bit, set if it is present.
    const fn offset(generation: usize) -> u32 {
        8 + generation as u32 * (Hard::BITS + 1)
    }

    fn pack(self) -> u64 {
        let mut bits = u64::from(self.newest | self.admitted << 2 | self.renewed << 5);
        for (generation, disk) in self.aside.iter().enumerate() {
            bits |= disk.map_or(0, |disk| disk.pack() << 1 | 1) << Self::offset(generation);
        }
        bits
    }

    fn unpack(bits: u64) -> DiskHistory {
        let aside = std::array::from_fn(|generation| {
            let disk = bits >> Self::offset(generation);
            (disk & 1 == 1).then(|| Hard::unpack(disk >> 1))
        });

        let ids = bits as u8;
        DiskHistory { aside, newest: ids & 3, admitted: ids >> 2 & 7, renewed: ids >> 5 }
    }

    /// Whether an id is left for a wipe or a renewal.
    #[must_use]
    pub fn has_fresh_id(&self) -> bool {
        usize::from(self.newest) + 1 < DISKS_MAX
    }

    /// Returns an id that the server has never used.
    pub fn take_fresh_id(&mut self) -> u8 {
        self.newest += 1;
        self.newest
    }
}

/// The members of a record: who votes, and which disk of each server counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Members(u16);

/// The bits of the voters.
const VOTERS: u16 = (1 << SERVERS_MAX) - 1;
/// The width of [`Members`] in bits.
const MEMBERS: usize = 3 * SERVERS_MAX;

impl Members {
    /// The first `voters` servers vote, each on its first disk.
    #[must_use]
    pub fn first(voters: u8) -> Members {
        Members((1 << voters) - 1)
    }

    /// Whether that server votes.
    #[must_use]
    pub fn is_voter(self, server: usize) -> bool {
        self.0 >> server & 1 == 1
    }

    /// Returns the number of voters.
    #[must_use]
    pub fn voters(self) -> u32 {
        self.voter_set().count_ones()
    }

    /// The voters, a bit for each.
    #[must_use]
    pub fn voter_set(self) -> u16 {
        self.0 & VOTERS
    }

    /// The disk that counts for that server.
    #[must_use]
    pub fn generation(self, server: usize) -> u8 {
        (self.0 >> (SERVERS_MAX + 2 * server) & 3) as u8
    }

    /// Whether that disk of that server votes.
    #[must_use]
    pub fn names(self, server: usize, generation: u8) -> bool {
        self.is_voter(server) && self.generation(server) == generation
    }

    /// Returns a copy in which `server` is or is not a voter.
    #[must_use]
    pub fn with_voter(self, server: usize, votes: bool) -> Members {
        Members(self.0 & !(1 << server) | u16::from(votes) << server)
    }

    /// Returns a copy that names another disk for `server`.
    #[must_use]
    pub fn with_disk(self, server: usize, generation: u8) -> Members {
        Members(
            self.0 & !(3 << (SERVERS_MAX + 2 * server))
                | u16::from(generation) << (SERVERS_MAX + 2 * server),
        )
    }
}

/// The records that one term's leader has created and committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    /// The leader's index plus one. 0 means no leader.
    pub leader: u8,
    /// The number of its committed records.
    pub committed: u8,
    /// The number of records that it created.
    pub created: u8,
    /// The record that its no-op replaced.
    pub base: RecordId,
    /// The members of each of its records.
    pub members: [Members; RECORDS_MAX],
}

impl Leadership {
    fn pack(self) -> u64 {
        let members = (0..RECORDS_MAX)
            .fold(0, |bits, at| bits | u64::from(self.members[at].0) << (MEMBERS * at));
        let counts =
            u64::from(self.leader) | u64::from(self.committed) << 3 | u64::from(self.created) << 5;
        members | (counts | u64::from(self.base) << 7) << (MEMBERS * RECORDS_MAX)
    }

    fn unpack(bits: u64) -> Leadership {
        let take = |at: usize, mask: u64| (bits >> (MEMBERS * RECORDS_MAX + at) & mask) as u8;
        let mut members = [Members::default(); RECORDS_MAX];
        for (at, members) in members.iter_mut().enumerate() {
            members.0 = (bits >> (MEMBERS * at) & ((1 << MEMBERS) - 1)) as u16;
        }
        Leadership {
            leader: take(0, 7),
            committed: take(3, 3),
            created: take(5, 3),
            base: take(7, 15),
            members,
        }
    }
}

/// The unpacked state of the model.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct World {
    /// The servers; those beyond the setup's number stay at their default.
    pub servers: [Server; SERVERS_MAX],
    /// The leadership of each term, with term 1 at index 0.
    pub leaderships: [Leadership; TERMS_MAX],
    /// The number of crashes so far, if they are limited.
    pub crashes: u8,
    /// The number of wipes so far.
    pub wipes: u8,
    /// The number of times that a disk has returned.
    pub returns: u8,
    /// A bit for each [`Breach`](crate::Breach) that a step has committed.
    pub broken: u16,
}

/// A [`World`], packed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct State([u64; HISTORIES + SERVERS_MAX]);

/// The index of the first [`DiskHistory`]. The words before it hold the servers, the leaderships,
/// and the counters.
const HISTORIES: usize = SERVERS_MAX + TERMS_MAX + 1;

impl World {
    /// Returns the packed form.
    #[must_use]
    pub fn pack(&self) -> State {
        let mut words = [0; HISTORIES + SERVERS_MAX];
        for (at, server) in self.servers.iter().enumerate() {
            words[at] = server.pack();
            words[HISTORIES + at] = server.history.pack();
        }
        for (at, leadership) in self.leaderships.iter().enumerate() {
            words[SERVERS_MAX + at] = leadership.pack();
        }
        words[SERVERS_MAX + TERMS_MAX] = u64::from(self.crashes)
            | u64::from(self.broken) << 8
            | u64::from(self.wipes) << 24
            | u64::from(self.returns) << 32;
        State(words)
    }

    /// The same world with the servers renamed: `to[i]` is the new number of server `i`.
    #[must_use]
    pub fn renamed(&self, to: &[u8; SERVERS_MAX]) -> World {
        let name = |who: u8| if who == 0 { 0 } else { to[usize::from(who) - 1] + 1 };
        let mut world = *self;

        for (at, server) in self.servers.iter().enumerate() {
            let mut renamed = *server;
            renamed.memory.voted_for = name(server.memory.voted_for);
            renamed.disk.voted_for = name(server.disk.voted_for);
            for disk in renamed.history.aside.iter_mut().flatten() {
                disk.voted_for = name(disk.voted_for);
            }
            renamed.heard = 0;
            for (from, to) in to.iter().enumerate() {
                let disks = server.heard >> slot(from, 0) & 63;
                renamed.heard |= disks << slot(usize::from(*to), 0);
            }
            world.servers[usize::from(to[at])] = renamed;
        }

        for (at, leadership) in self.leaderships.iter().enumerate() {
            world.leaderships[at].leader = name(leadership.leader);
            for (place, members) in leadership.members.iter().enumerate() {
                let mut renamed = Members::default();
                for (from, to) in to.iter().enumerate() {
                    let to = usize::from(*to);
                    renamed = renamed
                        .with_voter(to, members.is_voter(from))
                        .with_disk(to, members.generation(from));
                }
                world.leaderships[at].members[place] = renamed;
            }
        }
        world
    }
}

impl State {
    /// Returns the unpacked form.
    #[must_use]
    pub fn unpack(&self) -> World {
        let mut world = World::default();
        for (at, server) in world.servers.iter_mut().enumerate().filter(|(at, _)| self.0[*at] != 0)
        {
            *server = Server::unpack(self.0[at]);
        }
        for (server, bits) in world.servers.iter_mut().zip(&self.0[HISTORIES..]) {
            if *bits != 0 {
                server.history = DiskHistory::unpack(*bits);
            }
        }
        for (at, leadership) in
            world.leaderships.iter_mut().enumerate().filter(|(at, _)| self.0[SERVERS_MAX + at] != 0)
        {
            *leadership = Leadership::unpack(self.0[SERVERS_MAX + at]);
        }

        let rest = self.0[SERVERS_MAX + TERMS_MAX];
        world.crashes = rest as u8;
        world.broken = (rest >> 8) as u16;
        world.wipes = (rest >> 24) as u8;
        world.returns = (rest >> 32) as u8;
        world
    }

    /// Whether a step broke that rule.
    #[must_use]
    pub fn has_broken(&self, breach: crate::Breach) -> bool {
        self.0[SERVERS_MAX + TERMS_MAX] >> (8 + breach as u32) & 1 == 1
    }

    /// The words.
    #[must_use]
    pub fn words(&self) -> &[u64] {
        &self.0
    }
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.unpack().fmt(f)
    }
}

impl Hash for State {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for word in self.0 {
            state.write_u64(word);
        }
    }
}
