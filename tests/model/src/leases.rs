//! A model of promises and leases. It checks that at most one leader acts at a time, under clock
//! drift, message delay and changes of the promise length.
//!
//! Like the rest of this package, it is written from the rules alone, here E1 to E6. An election is
//! one step: a candidate gets another server's vote at once, even while that server's promise to a
//! former leader runs. This is the worst case for exclusivity.
//!
//! # Time
//! In each tick, each clock advances by either two or three units. Clocks thus drift by a fifth,
//! and a leader counts two thirds of a promise as its lease. Nothing shorter than a tick is seen.
//!
//! # Messages
//! The model keeps each leader's newest heartbeat to each server, and then its reply. Either may be
//! delayed or lost. One that is too old to extend the lease is dropped, since it could only delay
//! a successor.

use stateright::{Model, Property};

const SERVERS: usize = 3;
/// The units by which a slow and a fast clock advance in a tick.
const RATES: [u8; 2] = [2, 3];
const TERMS_MAX: usize = 3;

/// The bounds of the model. There are three servers, and the first starts as leader.
#[derive(Debug, Clone)]
pub struct Leases {
    /// The last term, at most 3.
    pub terms: u8,
    /// The lengths of a short and a long promise, on the voter's clock.
    pub lengths: [u8; 2],
    /// The maximum number of switches between the lengths. Leaders start with the long one.
    pub changes: u8,
    /// Whether clocks drift. If not, all run at the slow rate.
    pub drift: bool,
    /// The maximum number of restarts.
    pub restarts: u8,
    /// An injected bug.
    pub fault: Option<LeaseFault>,
}

/// A bug that can be injected into the model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseFault {
    /// A leader counts every promise with the length that it currently asks for.
    OneLengthForAll,
    /// A shorter promise replaces a longer one to the same leader.
    ShorterShortens,
    /// The promise to a new leader replaces the one to the former leader.
    FormerForgotten,
    /// A lease is as long as the promise: clocks are trusted.
    DriftIgnored,
    /// A lease is counted from the answer, and not from the heartbeat.
    CountedFromAnswer,
    /// E2: a vote does not report the voter's outstanding promise.
    VoteOwesNothing,
    /// E3: after a restart a server assumes that its promises were short.
    RestartOwesShort,
    /// E4: a resignation ends promises to others, too.
    ResignationEndsAll,
    /// E5: a leader that steps down while its work runs does not report its own lease.
    OwnLeaseNotOwed,
    /// E5: it reports its own lease without a margin for drift.
    OwnLeaseWithoutDrift,
}

/// A state of the model. Every time is a remainder, on the clock of the server that holds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Moment {
    servers: [Server; SERVERS],
    /// The last term that has a leader.
    term: u8,
    /// The leader of each term, unless it has restarted since.
    leaders: [Option<u8>; TERMS_MAX + 1],
    /// A bit for each term whose leader has resigned.
    resigned: u8,
    changes: u8,
    restarts: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Server {
    term: u8,
    /// The remainder of its promise to the leader of the term `promised_to`.
    promise: u8,
    promised_to: u8,
    /// The remainder of its promises to earlier leaders.
    owed: u8,
    /// The remaining time after a restart during which it does not vote.
    quarantine: u8,
    /// The time for which work of its former leadership may still run.
    works: u8,
    /// The same time with a margin for drift, which it reports in its votes.
    own: u8,
    leadership: Option<Leadership>,
}

/// The state of a leader in its current term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Leadership {
    /// Whether it asks for long promises.
    asks_long: bool,
    /// The time until all promises to former leaders have expired.
    barrier: u8,
    /// The remaining lease from each server's promise.
    ends: [u8; SERVERS],
    heartbeats: [Heartbeat; SERVERS],
    has_acted: bool,
}

/// A heartbeat, how long ago its leader sent it, and the promise that it asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Heartbeat {
    None,
    Sent { age: u8, length: u8 },
    Answered { age: u8, length: u8 },
}

/// A step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields name the servers")]
pub enum Step {
    /// Time advances. `fast` has a bit for each server whose clock is fast in this tick.
    Tick { fast: u8 },
    /// A leader sends heartbeats.
    Beat { leader: u8 },
    /// A heartbeat arrives, and the voter promises.
    Promise { leader: u8, voter: u8 },
    /// A reply arrives, and the leader counts its promise.
    Count { leader: u8, voter: u8 },
    /// A leader asks for another length from now on.
    Change { leader: u8 },
    /// A server leads the next term, by its own vote and another one.
    Elect { leader: u8, voter: u8 },
    /// A leader steps down, and its work goes on.
    StepDown { leader: u8 },
    /// That work ends.
    EndWork { server: u8 },
    /// A leader ends its work, and says that it has resigned.
    Resign { leader: u8 },
    /// A voter learns of the resignation, and ends its promise.
    Release { voter: u8 },
    /// A server forgets what it promised.
    Restart { server: u8 },
}

/// The name of the safety property.
pub const ONE_ACTS: &str = "E1: one leader acts at a time";
const ALL_ACT: &str = "the leader of the last term acts";
const SHORT_LEASE: &str = "a leader acts that asks for short promises";

impl Leadership {
    /// Returns the remaining lease. The leader and any one voter form a quorum, so the longest
    /// promise decides.
    fn lease(&self) -> u8 {
        self.ends.into_iter().max().unwrap_or_default()
    }
}

impl Server {
    fn acts(&self) -> bool {
        self.leadership.is_some_and(|leadership| leadership.has_acted && leadership.lease() > 0)
    }

    fn step_down(&mut self, fault: Option<LeaseFault>) {
        if self.acts() {
            self.works = self.leadership.map_or(0, |leadership| leadership.lease());
            let owed = match fault {
                Some(LeaseFault::OwnLeaseNotOwed) => 0,
                Some(LeaseFault::OwnLeaseWithoutDrift) => self.works,
                _ => (self.works * RATES[1]).div_ceil(RATES[0]),
            };
            self.own = self.own.max(owed);
        }
        self.leadership = None;
    }

    fn advance_clock(&mut self, rate: u8, longest: u8) {
        let left = [&mut self.promise, &mut self.owed, &mut self.quarantine];
        let left = left.into_iter().chain([&mut self.works, &mut self.own]);
        left.for_each(|left| *left = left.saturating_sub(rate));
        if self.promise == 0 {
            self.promised_to = 0;
        }

        let Some(leadership) = &mut self.leadership else { return };
        leadership.barrier = leadership.barrier.saturating_sub(rate);
        for (end, heartbeat) in leadership.ends.iter_mut().zip(&mut leadership.heartbeats) {
            *end = end.saturating_sub(rate);
            if let Heartbeat::Sent { age, .. } | Heartbeat::Answered { age, .. } = heartbeat {
                *age += rate;
                if *age >= longest {
                    *heartbeat = Heartbeat::None;
                }
            }
        }

        // E6: once it has acted, the end of its lease ends its leadership.
        if leadership.has_acted && leadership.lease() == 0 {
            self.leadership = None;
        }
    }
}

impl Leases {
    /// Returns bounds with drift and one change of length, but no restart or bug.
    #[must_use]
    pub fn new(terms: u8) -> Leases {
        Leases { terms, lengths: [3, 6], changes: 1, drift: true, restarts: 0, fault: None }
    }

    fn has_fault(&self, fault: LeaseFault) -> bool {
        self.fault == Some(fault)
    }

    /// Returns the lease that a promise of `length` gives, for a heartbeat sent `age` ago.
    fn lease_of(&self, length: u8, age: u8) -> u8 {
        let ignores_drift = self.has_fault(LeaseFault::DriftIgnored);
        let lease = if ignores_drift { length } else { length * RATES[0] / RATES[1] };
        if self.has_fault(LeaseFault::CountedFromAnswer) {
            lease
        } else {
            lease.saturating_sub(age)
        }
    }

    /// Returns the longest remainder that a server owes to anyone but `candidate`.
    fn owes(&self, moment: &Moment, server: usize, candidate: u8) -> u8 {
        let Server { promise, promised_to, owed, own, .. } = moment.servers[server];
        let is_candidates = moment.leaders[usize::from(promised_to)] == Some(candidate);
        owed.max(own).max(if is_candidates { 0 } else { promise })
    }

    fn promise(&self, moment: &mut Moment, term: u8, voter: usize, length: u8) {
        let server = &mut moment.servers[voter];
        if server.leadership.is_some() && server.term < term {
            server.step_down(self.fault);
        }
        server.term = term;

        if server.promised_to == term && !self.has_fault(LeaseFault::ShorterShortens) {
            server.promise = server.promise.max(length);
            return;
        }
        if server.promised_to != term && !self.has_fault(LeaseFault::FormerForgotten) {
            server.owed = server.owed.max(server.promise);
        }
        server.promised_to = term;
        server.promise = length;
    }

    /// Applies a step. Returns `None` if it is not possible in this state.
    fn take(&self, moment: &mut Moment, step: Step) -> Option<()> {
        let at = usize::from;
        match step {
            Step::Tick { fast } => {
                for (place, server) in moment.servers.iter_mut().enumerate() {
                    server.advance_clock(RATES[at(fast >> place & 1)], self.lengths[1]);
                }
            }
            Step::Beat { leader } => {
                let leadership = moment.servers[at(leader)].leadership.as_mut()?;
                let length = self.lengths[usize::from(leadership.asks_long)];
                let sent = Heartbeat::Sent { age: 0, length };
                leadership.heartbeats = [sent; SERVERS];
                leadership.heartbeats[at(leader)] = Heartbeat::None;
            }
            Step::Promise { leader, voter } => {
                let Server { term, leadership, .. } = moment.servers[at(leader)];
                let Heartbeat::Sent { age, length } = leadership?.heartbeats[at(voter)] else {
                    return None;
                };
                if moment.servers[at(voter)].term > term {
                    return None;
                }

                self.promise(moment, term, at(voter), length);
                let leadership = moment.servers[at(leader)].leadership.as_mut()?;
                leadership.heartbeats[at(voter)] = Heartbeat::Answered { age, length };
            }
            Step::Count { leader, voter } => {
                let leadership = moment.servers[at(leader)].leadership.as_mut()?;
                let Heartbeat::Answered { age, length } = leadership.heartbeats[at(voter)] else {
                    return None;
                };
                let length = match self.has_fault(LeaseFault::OneLengthForAll) {
                    true => self.lengths[usize::from(leadership.asks_long)],
                    false => length,
                };
                let end = &mut leadership.ends[at(voter)];
                *end = (*end).max(self.lease_of(length, age));
                leadership.heartbeats[at(voter)] = Heartbeat::None;
            }
            Step::Change { leader } => {
                moment.changes = moment.changes.checked_sub(1)?;
                moment.servers[at(leader)].leadership.as_mut()?.asks_long ^= true;
            }
            Step::Elect { leader, voter } => {
                let is_free =
                    |server: &Server| server.quarantine == 0 && server.leadership.is_none();
                if moment.term == self.terms
                    || ![leader, voter].iter().all(|who| is_free(&moment.servers[at(*who)]))
                {
                    return None;
                }

                let reported = match self.has_fault(LeaseFault::VoteOwesNothing) {
                    true => 0,
                    false => self.owes(moment, at(voter), leader),
                };
                let barrier = reported.max(self.owes(moment, at(leader), leader));

                moment.term += 1;
                moment.leaders[at(moment.term)] = Some(leader);
                moment.servers[at(voter)].term = moment.term;
                let server = &mut moment.servers[at(leader)];
                server.term = moment.term;
                server.leadership = Some(Leadership { barrier, ..Leadership::NEW });
            }
            Step::StepDown { leader } => {
                moment.servers[at(leader)].leadership?;
                moment.servers[at(leader)].step_down(self.fault);
            }
            Step::EndWork { server } => {
                let server = &mut moment.servers[at(server)];
                if server.works == 0 {
                    return None;
                }
                server.works = 0;
                server.own = 0;
            }
            Step::Resign { leader } => {
                let server = &mut moment.servers[at(leader)];
                server.leadership.take()?;
                moment.resigned |= 1 << server.term;
            }
            Step::Release { voter } => {
                let server = &mut moment.servers[at(voter)];
                if server.promise == 0 || moment.resigned >> server.promised_to & 1 == 0 {
                    return None;
                }
                server.promised_to = 0;
                server.promise = 0;
                if self.has_fault(LeaseFault::ResignationEndsAll) {
                    server.owed = 0;
                }
            }
            Step::Restart { server: place } => {
                moment.restarts = moment.restarts.checked_sub(1)?;
                let server = &mut moment.servers[at(place)];
                let short = self.has_fault(LeaseFault::RestartOwesShort);
                let owed = self.lengths[usize::from(!short)];
                *server = Server { term: server.term, owed, quarantine: owed, ..Server::default() };
                let led = moment.leaders.iter_mut().filter(|leader| **leader == Some(place));
                led.for_each(|leader| *leader = None);
            }
        }

        // A leader starts to act once its barrier has passed and it holds a lease.
        for server in &mut moment.servers {
            if let Some(leadership) = &mut server.leadership {
                leadership.has_acted |= leadership.barrier == 0 && leadership.lease() > 0;
            }
        }
        Some(())
    }
}

impl Leadership {
    const NEW: Leadership = Leadership {
        asks_long: true,
        barrier: 0,
        ends: [0; SERVERS],
        heartbeats: [Heartbeat::None; SERVERS],
        has_acted: false,
    };
}

impl Model for Leases {
    type State = Moment;
    type Action = Step;

    fn init_states(&self) -> Vec<Moment> {
        let mut servers = [Server { term: 1, ..Server::default() }; SERVERS];
        servers[0].leadership = Some(Leadership::NEW);
        let mut leaders = [None; TERMS_MAX + 1];
        leaders[1] = Some(0);
        let Leases { changes, restarts, .. } = *self;
        vec![Moment { servers, term: 1, leaders, resigned: 0, changes, restarts }]
    }

    fn actions(&self, _: &Moment, steps: &mut Vec<Step>) {
        steps
            .extend((0..if self.drift { 1 << SERVERS } else { 1 }).map(|fast| Step::Tick { fast }));
        for one in 0..SERVERS as u8 {
            steps.extend([Step::Beat { leader: one }, Step::Change { leader: one }]);
            steps.extend([Step::StepDown { leader: one }, Step::Resign { leader: one }]);
            steps.extend([Step::EndWork { server: one }, Step::Restart { server: one }]);
            steps.push(Step::Release { voter: one });
            for other in (0..SERVERS as u8).filter(|other| *other != one) {
                steps.push(Step::Promise { leader: one, voter: other });
                steps.push(Step::Count { leader: one, voter: other });
                steps.push(Step::Elect { leader: one, voter: other });
            }
        }
    }

    fn next_state(&self, moment: &Moment, step: Step) -> Option<Moment> {
        let mut next = *moment;
        self.take(&mut next, step)?;
        (next != *moment).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Leases>> {
        let mut properties = vec![
            Property::always(ONE_ACTS, |_: &Leases, moment: &Moment| {
                let acting =
                    |server: &Server| usize::from(server.acts()) + usize::from(server.works > 0);
                moment.servers.iter().map(acting).sum::<usize>() <= 1
            }),
            Property::sometimes(ALL_ACT, |model: &Leases, moment: &Moment| {
                moment.servers.iter().any(|server| server.acts() && server.term == model.terms)
            }),
        ];

        if self.changes > 0 {
            properties.push(Property::sometimes(SHORT_LEASE, |_, moment: &Moment| {
                let is_short = |server: &Server| {
                    server.leadership.is_some_and(|leadership| !leadership.asks_long)
                };
                moment.servers.iter().any(|server| server.acts() && is_short(server))
            }));
        }
        properties
    }
}
