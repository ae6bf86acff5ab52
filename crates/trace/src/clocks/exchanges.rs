//! Compares clocks by the messages of elections. A message arrives after it was sent, so a request
//! and its response bound the difference from both sides.
//!
//! `Messages::add` collects one process's timestamps, and `compare` pairs them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::comparison::{Comparison, Quality, Side};
use super::process::Processes;
use super::steps::Stamp;
use super::track::Track;
use super::{AGREEMENT, MILLISECOND, Nanos, SECOND};
use crate::time::nanos;
use crate::{Ballot, Fact, LogId, Name, Record, Role};

/// A process's terms are pruned when they number twice those kept last time, plus this many.
const PRUNE_EVERY: usize = 256;
/// Pruning keeps [`TERMS_PER_PERIOD`] terms in each such period, in nanoseconds.
const PERIOD: u64 = 600_000_000_000;
const TERMS_PER_PERIOD: usize = 4;
/// The number of exchanges on each side that confirm and narrow one.
const NEIGHBOURS: usize = 4;
/// The usual bound on the time between the arrivals of one request at two voters.
const BROADCAST_SPREAD: Nanos = 250 * MILLISECOND;
/// No network delivers a request later than this.
const DELAY_MAX: Nanos = 60 * SECOND;

/// The election messages of one process.
#[derive(Debug, Default)]
pub(super) struct Messages {
    terms: BTreeMap<u64, Term>,
    /// The number of terms that were left when some were last dropped to bound memory.
    kept: usize,
}

#[derive(Debug, Default)]
struct Term {
    /// The number of the `PERIOD` in which the term was first seen.
    period: u64,
    /// The term's first entry, if this process appended it as leader.
    appended: Option<(Stamp, LogId)>,
    /// The oldest entry of the term that this process accepted.
    accepted: Option<LogId>,
    calls: Vec<Call>,
}

/// One process's records of all requests of one kind to or from one peer.
#[derive(Debug)]
struct Call {
    peer: Name,
    /// `None` for AppendEntries.
    ballot: Option<Ballot>,
    direction: Direction,
    /// When the first request was sent or received.
    request: Option<Stamp>,
    /// When the first and the last response were sent or received.
    responses: Option<(Stamp, Stamp)>,
    /// The time of the leader's first sign of life that has a round trip to the peer. By then, the
    /// peer had answered a heartbeat.
    acked: Option<Stamp>,
    is_granted: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Direction {
    Outgoing,
    Incoming,
}

/// One side of an exchange: a call, with the process that recorded it and its term.
#[derive(Clone, Copy)]
struct Half<'a> {
    process: usize,
    term: &'a Term,
    call: &'a Call,
}

/// A request and its response.
struct Exchange {
    comparison: Comparison,
    /// Whether both sides certainly recorded the same request. Requests repeat, and a full disk or
    /// a rotation may have cost one side its record of the first.
    is_certain: bool,
}

impl Messages {
    pub(super) fn add(&mut self, record: &Record, at: Stamp) {
        use Direction::{Incoming, Outgoing};
        match (&record.fact, record.term) {
            (Fact::VoteRequested { ballot, voter, term, .. }, _) => {
                self.term(*term, at).call(Outgoing, voter, Some(*ballot)).add_request(at);
            }
            (Fact::VoteCounted { ballot, voter, term: Some(term), .. }, _) => {
                self.term(*term, at).call(Outgoing, voter, Some(*ballot)).add_response(at);
            }
            (Fact::VoteCast { ballot, candidate, term, took, granted, .. }, _) => {
                let earlier = |time: u64| time.saturating_sub(nanos(took.unwrap_or_default()));
                let call = self.term(*term, at).call(Incoming, candidate, Some(*ballot));
                call.add_request(Stamp { wall: earlier(at.wall), local: at.local.map(earlier) });
                call.add_response(at);
                call.is_granted |= granted;
            }
            (Fact::Appended { entry, cause, .. }, _) if *cause == "no_op" => {
                self.term(entry.term, at).appended.get_or_insert((at, *entry));
            }
            (Fact::Accepted { entry, from, .. }, _) => {
                let term = self.term(entry.term, at);
                term.accepted = Some(term.accepted.map_or(*entry, |known| known.min(*entry)));
                term.call(Incoming, from, None).add_request(at);
            }
            (Fact::AcknowledgementReceived { follower, accepted: true, .. }, Some(term)) => {
                self.term(term, at).call(Outgoing, follower, None).add_response(at);
            }
            (Fact::Acknowledged { leader, accepted: true, .. }, Some(term)) => {
                self.term(term, at).call(Incoming, leader, None).add_response(at);
            }
            (Fact::Alive(sign), Some(term))
                if sign.role == Role::Leader && record.source.span.is_some() =>
            {
                for peer in sign.peers.iter().filter(|peer| peer.round_trip.is_some()) {
                    keep_first(&mut self.term(term, at).call(Outgoing, &peer.node, None).acked, at);
                }
            }
            _ => {}
        }
    }

    fn term(&mut self, term: u64, at: Stamp) -> &mut Term {
        if self.terms.len() >= 2 * self.kept + PRUNE_EVERY && !self.terms.contains_key(&term) {
            self.prune();
        }
        let period = at.wall / PERIOD;
        self.terms.entry(term).or_insert_with(|| Term { period, ..Term::default() })
    }

    /// Keeps a few terms of each period, so that a burst of elections does not crowd out quiet
    /// times. It prefers the term numbers with the most trailing zero bits, so that both sides of
    /// an exchange keep the same terms.
    fn prune(&mut self) {
        let rank = |(number, term): (&u64, &Term)| {
            (term.period, Reverse(number.trailing_zeros()), *number)
        };
        let mut ranked: Vec<_> = self.terms.iter().map(rank).collect();
        ranked.sort_unstable();

        let periods = ranked.chunk_by(|one, other| one.0 == other.0);
        let best = periods.flat_map(|period| period.iter().take(TERMS_PER_PERIOD));
        let kept: BTreeSet<u64> = best.map(|(.., number)| *number).collect();
        self.terms.retain(|number, _| kept.contains(number));
        self.kept = kept.len();
    }
}

impl Term {
    fn call(&mut self, direction: Direction, peer: &Name, ballot: Option<Ballot>) -> &mut Call {
        let is_same =
            |it: &Call| it.direction == direction && it.ballot == ballot && it.peer == *peer;
        let index = self.calls.iter().position(is_same).unwrap_or(self.calls.len());
        if index == self.calls.len() {
            let peer = peer.clone();
            self.calls.push(Call {
                peer,
                ballot,
                direction,
                request: None,
                responses: None,
                acked: None,
                is_granted: false,
            });
        }
        &mut self.calls[index]
    }
}

impl Call {
    fn add_request(&mut self, at: Stamp) {
        keep_first(&mut self.request, at);
    }

    fn add_response(&mut self, at: Stamp) {
        let (first, last) = self.responses.get_or_insert((at, at));
        if at.since(*first) < 0 {
            *first = at;
        } else if at.since(*last) > 0 {
            *last = at;
        }
    }
}

fn keep_first(first: &mut Option<Stamp>, at: Stamp) {
    if first.is_none_or(|known| at.since(known) < 0) {
        *first = Some(at);
    }
}

/// Pairs the messages of all processes.
pub(super) fn compare(processes: &Processes, tracks: &[Track]) -> Vec<Comparison> {
    // Collect both sides' records by term, kind of request and sender.
    let mut rounds: BTreeMap<_, (Vec<Half<'_>>, Vec<Half<'_>>)> = BTreeMap::new();
    for (index, process) in processes.all.iter().enumerate() {
        for (number, term) in &process.messages.terms {
            for call in &term.calls {
                let is_outgoing = call.direction == Direction::Outgoing;
                let sender = if is_outgoing { &process.who.node } else { &call.peer };
                let (sent, received) = rounds.entry((*number, call.ballot, sender)).or_default();
                let halves = if is_outgoing { sent } else { received };
                halves.push(Half { process: index, term, call });
            }
        }
    }

    // Collect the exchanges of each pair of processes, so that they can confirm each other.
    let mut pairs: BTreeMap<_, Vec<Exchange>> = BTreeMap::new();
    let mut add = |exchange: Exchange| {
        let Comparison { own, peer, quality, .. } = exchange.comparison;
        pairs.entry((own.process, peer.process, quality)).or_default().push(exchange);
    };
    let node = |half: &Half<'_>| &processes.all[half.process].who.node;
    for ((term, ballot, _), (sent, received)) in rounds {
        for sender in &sent {
            // With a restart on either side, it is unknown which processes talked.
            let peer = &sender.call.peer;
            let receiver = only(received.iter().filter(|half| node(half) == peer));
            let sender = only(sent.iter().filter(|half| half.call.peer == *peer));
            let Some((sender, receiver)) = sender.zip(receiver) else { continue };
            let exchange = round_trip(term, *sender, *receiver, tracks);
            let exchange = exchange.or_else(|| one_way(term, *sender, *receiver, tracks));
            exchange.into_iter().for_each(&mut add);
        }

        if sent.is_empty() && ballot == Some(Ballot::Vote) {
            let voters = received.windows(2).filter(|two| node(&two[0]) != node(&two[1]));
            voters.filter_map(|two| broadcast(term, two, processes, tracks)).for_each(&mut add);
        }
    }
    pairs.values().flat_map(|all| (0..all.len()).filter_map(|at| confirmed(all, at))).collect()
}

/// Returns the item if there is exactly one.
pub(super) fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    let first = items.next()?;
    items.next().is_none().then_some(first)
}

/// Pairs the first request of a kind with the first response.
fn round_trip(term: u64, from: Half<'_>, to: Half<'_>, tracks: &[Track]) -> Option<Exchange> {
    // AppendEntries has no send time here. Use that of the no-op's append, if the peer accepted it.
    let sent = match (from.call.ballot, from.term.appended) {
        (None, Some((at, entry))) if to.term.accepted == Some(entry) => at,
        _ => from.call.request?,
    };
    let (answered, answered_last) = to.call.responses?;
    let (returned, returned_last) = from.call.responses?;

    // If one side lacks responses, those of the two sides cover different lengths of time.
    let mismatch = answered_last.since(answered) - returned_last.since(returned);
    let is_certain = from.call.ballot != Some(Ballot::PreVote) && mismatch.abs() < AGREEMENT;

    let (sender, receiver) = (&tracks[from.process].steps, &tracks[to.process].steps);
    let own = Side { process: from.process, point: sender.locate(returned) };
    let peer = Side { process: to.process, point: receiver.locate(answered) };
    // The response was sent before it returned, and the request arrived after it was sent.
    let least = peer.point.steady - own.point.steady;
    let most = receiver.locate(to.call.request?).steady - sender.locate(sent).steady;
    let comparison = Comparison { term, own, peer, least, most, quality: Quality::Exact };

    // An empty range means that the timestamps are of different requests.
    (least <= most).then_some(Exchange { comparison, is_certain })
}

/// Compares by the term's first entry alone, since spans omit the responses that follow a quorum.
fn one_way(term: u64, from: Half<'_>, to: Half<'_>, tracks: &[Track]) -> Option<Exchange> {
    let (sent, entry) = from.term.appended?;
    let saw_election = to.term.calls.iter().any(|call| call.ballot == Some(Ballot::Vote));
    if from.call.ballot.is_some() || to.term.accepted != Some(entry) || !saw_election {
        return None;
    }

    let (sender, receiver) = (&tracks[from.process].steps, &tracks[to.process].steps);
    let own = Side { process: from.process, point: sender.locate(sent) };
    let peer = Side { process: to.process, point: receiver.locate(to.call.request?) };
    let comparison = Comparison::one_way(term, own, peer, AGREEMENT);

    // The entry may have been delayed, but not beyond the first answered heartbeat.
    let delay_max = from.call.acked?.since(sent);
    let may_be_delay = (AGREEMENT..=delay_max).contains(&comparison.ahead());
    (delay_max < 10 * SECOND && !may_be_delay).then_some(Exchange { comparison, is_certain: true })
}

/// Compares two voters by the request of a candidate whose own records are missing.
fn broadcast(
    term: u64,
    voters: &[Half<'_>],
    processes: &Processes,
    tracks: &[Track],
) -> Option<Exchange> {
    let arrival = |Half { process, call, .. }: Half<'_>| {
        // A late request is usually refused, but a frozen voter may grant it when it wakes up.
        let at = call
            .request
            .filter(|at| call.is_granted && !processes.all[process].hints.woke_near(*at))?;
        Some(Side { process, point: tracks[process].steps.locate(at) })
    };
    let (own, peer) = (arrival(voters[0])?, arrival(voters[1])?);
    let comparison = Comparison::one_way(term, own, peer, BROADCAST_SPREAD);
    // A smaller difference may be a delayed request, and needs confirmation by a neighbour.
    Some(Exchange { comparison, is_certain: comparison.ahead().abs() > DELAY_MAX })
}

/// Narrows an exchange by its neighbours. Returns `None` if it proves nothing.
fn confirmed(all: &[Exchange], index: usize) -> Option<Comparison> {
    let Exchange { mut comparison, mut is_certain } = all[index];

    // An uncertain exchange counts if it shows no skew, or a compatible neighbour shows skew too.
    is_certain |= !comparison.shows_skew();
    let around = index.saturating_sub(NEIGHBOURS)..all.len().min(index + NEIGHBOURS + 1);
    for other in around.filter(|other| *other != index).map(|other| &all[other]) {
        let Some(narrowed) = comparison.narrowed(&other.comparison) else { continue };
        is_certain |= other.comparison.shows_skew();
        if other.is_certain && comparison.quality == Quality::Exact {
            comparison = narrowed;
        }
    }
    if !is_certain {
        return None;
    }

    // A wide range comes from a request that was retried until the peer was back. Only the response
    // was prompt.
    let Comparison { term, own, peer, .. } = comparison;
    if comparison.error() > SECOND / 2 {
        let by_response = Comparison::one_way(term, own, peer, AGREEMENT);
        return (comparison.shows_skew() || !by_response.shows_skew()).then_some(by_response);
    }
    Some(comparison)
}
