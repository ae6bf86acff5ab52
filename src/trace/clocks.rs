//! Estimates the offsets between the wall clocks of nodes. A message arrives after it was sent, so
//! a request and its response bound the offset from both sides.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use super::time::nanos;
use super::{Ballot, Fact, LogId, Name, Record};

/// Exchanges kept per pair of nodes. The oldest terms are evicted first.
const EXCHANGES_MAX: usize = 1024;
/// The number of exchanges that contribute to one estimate.
const NEAREST: usize = 15;
/// The drift allowed between an exchange and the time of the estimate.
const DRIFT_PPM: u64 = 100;

/// Estimates the clock offsets of one cluster from its records.
///
/// ```
/// use hustings::trace::{Clocks, Reader};
///
/// let (mut reader, mut clocks) = (Reader::new(), Clocks::new());
/// reader.read("nothing", &b""[..], &mut |read| {
///     if let Ok(record) = read {
///         clocks.add(&record);
///     }
/// });
/// // For all records around that moment: `offsets.correct(&record.who.node, wall)`.
/// let offsets = clocks.at(1_797_765_238_000_000_000);
/// assert!(offsets.largest().is_none());
/// ```
#[derive(Debug, Default)]
pub struct Clocks {
    pairs: BTreeMap<(Name, Name), BTreeMap<RequestKey, Exchange>>,
    first_append: BTreeMap<(u64, Name), (u64, LogId)>,
    /// Each pair's bounds, sorted by time. Computed on first use.
    bounds: OnceLock<BTreeMap<(Name, Name), Vec<Bounds>>>,
}

/// Term and ballot (`None` for AppendEntries). A key's first request and response are paired.
type RequestKey = (u64, Option<Ballot>);

#[derive(Debug, Clone, Copy, Default)]
struct Exchange {
    sent: Option<u64>,
    /// When the receiver got the request, and when it responded.
    handled: Option<(u64, u64)>,
    returned: Option<u64>,
    /// When the receiver sent its last response, and when the sender got its last response.
    last: (u64, u64),
    /// The oldest acknowledged entry, which in a partial trace may not be the term's first.
    entry: Option<LogId>,
}

/// Bounds on the offset between two clocks, measured at the wall time `at`. All are nanoseconds.
#[derive(Debug, Clone, Copy)]
struct Bounds {
    at: u64,
    least: i128,
    most: i128,
}

/// The estimated offset of a node's clock from the median clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Offset {
    /// The offset in nanoseconds; negative if the clock is behind.
    pub ahead: i64,
    /// The maximum error of the estimate.
    pub error: Duration,
}

/// The offsets of all clocks at one time, relative to the median clock.
#[derive(Debug, Clone, Default)]
pub struct Offsets(BTreeMap<Name, Offset>);

impl Clocks {
    /// Returns an empty estimator.
    #[must_use]
    pub fn new() -> Clocks {
        Clocks::default()
    }

    /// Adds a record. Records may come in any order, and more than once.
    pub fn add(&mut self, record: &Record) {
        let (me, Some(wall)) = (&record.who.node, record.wall) else { return };
        self.bounds.take();
        let first = |known: &mut Option<u64>| *known = Some(known.map_or(wall, |k| k.min(wall)));
        match &record.fact {
            Fact::VoteRequested { ballot, voter, term, .. } => {
                first(&mut self.exchange(me, voter, (*term, Some(*ballot))).sent);
            }
            Fact::VoteCounted { ballot, voter, term: Some(term), .. } => {
                let exchange = self.exchange(me, voter, (*term, Some(*ballot)));
                first(&mut exchange.returned);
                exchange.last.1 = exchange.last.1.max(wall);
            }
            Fact::VoteCast { ballot, candidate, term, took, .. } => {
                let received = wall.saturating_sub(nanos(took.unwrap_or_default()));
                self.exchange(candidate, me, (*term, Some(*ballot))).answered(received, wall);
            }
            Fact::Appended { entry, cause, .. } if *cause == "no_op" => {
                while self.first_append.len() >= EXCHANGES_MAX {
                    self.first_append.pop_first();
                }
                self.first_append.entry((entry.term, me.clone())).or_insert((wall, *entry));
            }
            Fact::AcknowledgementReceived { follower, .. } => {
                let Some(term) = record.term else { return };
                first(&mut self.exchange(me, follower, (term, None)).returned);
            }
            Fact::Acknowledged { leader, last, .. } => {
                let Some(term) = record.term else { return };
                let exchange = self.exchange(leader, me, (term, None));
                exchange.answered(wall, wall);
                exchange.entry = exchange.entry.into_iter().chain(*last).min();
            }
            _ => {}
        }
    }

    fn exchange(&mut self, sender: &Name, receiver: &Name, request: RequestKey) -> &mut Exchange {
        let exchanges = self.pairs.entry((sender.clone(), receiver.clone())).or_default();
        if exchanges.len() >= EXCHANGES_MAX && !exchanges.contains_key(&request) {
            exchanges.pop_first();
        }
        exchanges.entry(request).or_default()
    }

    /// Estimates each node's clock offset at the time `wall`, given in nanoseconds since 1970.
    #[must_use]
    pub fn at(&self, wall: u64) -> Offsets {
        let bounds = self.bounds.get_or_init(|| self.sorted()).iter();
        centred(&bounds.map(|((one, other), seen)| ((one, other), marzullo(seen, wall))).collect())
    }

    fn sorted(&self) -> BTreeMap<(Name, Name), Vec<Bounds>> {
        let mut bounds: BTreeMap<(Name, Name), Vec<Bounds>> = BTreeMap::new();
        for ((sender, receiver), exchanges) in &self.pairs {
            for ((term, ballot), exchange) in exchanges {
                let first_append = self.first_append.get(&(*term, sender.clone())).copied();
                let first_append = first_append
                    .filter(|(_, first)| ballot.is_none() && exchange.entry <= Some(*first));
                let sent = exchange.sent.or(first_append.map(|(sent, _)| sent));
                let is_paired = *ballot != Some(Ballot::PreVote) || exchange.is_paired();
                if let Some(seen) = exchange.bounds(sent).filter(|_| is_paired) {
                    bounds.entry((sender.clone(), receiver.clone())).or_default().push(seen);
                    let reversed = Bounds { least: -seen.most, most: -seen.least, ..seen };
                    bounds.entry((receiver.clone(), sender.clone())).or_default().push(reversed);
                }
            }
        }
        bounds.values_mut().for_each(|seen| seen.sort_by_key(|bounds| bounds.at));
        bounds
    }
}

impl Exchange {
    /// Whether the first request and response match. Pre-votes repeat within a term, so if one side
    /// lost its early records, the two sides' responses cover different lengths of time.
    fn is_paired(&self) -> bool {
        let given = self.handled.map_or(0, |(_, first)| self.last.0.saturating_sub(first));
        let arrived = self.returned.map_or(0, |first| self.last.1.saturating_sub(first));
        given.abs_diff(arrived) < nanos(Duration::from_secs(1))
    }

    fn answered(&mut self, received: u64, answered: u64) {
        self.last.0 = self.last.0.max(answered);
        if self.handled.is_none_or(|(_, known)| answered < known) {
            self.handled = Some((received, answered));
        }
    }

    /// Bounds the receiver's clock minus the sender's.
    fn bounds(&self, sent: Option<u64>) -> Option<Bounds> {
        let (received, answered) = self.handled?;
        let (sent, returned) = (sent?, self.returned?);
        let between = |later: u64, earlier: u64| i128::from(later) - i128::from(earlier);
        let (least, most) = (between(answered, returned), between(received, sent));
        // An empty range means that the timestamps are of different requests.
        (least <= most).then_some(Bounds { at: sent, least, most })
    }
}

/// Returns the range on which most nearby exchanges agree (Marzullo's algorithm, as in NTP). This
/// outvotes a clock step or a mismatched response.
fn marzullo(all: &[Bounds], wall: u64) -> (i128, i128) {
    let next = all.partition_point(|bounds| bounds.at < wall);
    let mut seen = all[next.saturating_sub(NEAREST)..all.len().min(next + NEAREST)].to_vec();
    seen.sort_by_key(|bounds| bounds.at.abs_diff(wall));
    seen.truncate(NEAREST);
    let mut edges = Vec::with_capacity(2 * seen.len());
    for bounds in &seen {
        let drift = i128::from(bounds.at.abs_diff(wall) / 1_000_000 * DRIFT_PPM);
        edges.extend([(bounds.least - drift, -1_i32), (bounds.most + drift, 1)]);
    }
    edges.sort_unstable();
    let (mut count, mut best, mut found) = (0, 0, (0, 0));
    for pair in edges.windows(2) {
        let [(from, edge), (to, _)] = *pair else { continue };
        count -= edge;
        if count > best {
            (best, found) = (count, (from, to));
        }
    }
    found
}

/// Returns offsets from the median clock, summed along the paths with the least error.
fn centred(links: &BTreeMap<(&Name, &Name), (i128, i128)>) -> Offsets {
    let nodes: std::collections::BTreeSet<&Name> = links.keys().map(|(from, _)| *from).collect();
    let reached = nodes.iter().map(|root| offsets_from(root, links));
    let Some(widest) = reached.max_by_key(BTreeMap::len) else { return Offsets::default() };
    let mut order: Vec<(i128, &Name)> =
        widest.iter().map(|(node, (ahead, _))| (*ahead, *node)).collect();
    order.sort_unstable();
    let Some((_, middle)) = order.get((order.len() - 1) / 2) else { return Offsets::default() };
    let offset = |(ahead, error): (i128, i128)| Offset {
        ahead: i64::try_from(ahead).unwrap_or(i64::MAX),
        error: Duration::from_nanos(u64::try_from(error).unwrap_or(u64::MAX)),
    };
    let all = offsets_from(middle, links).into_iter();
    Offsets(all.map(|(node, found)| (node.clone(), offset(found))).collect())
}

/// Returns each clock's offset from `root`, and its error (Dijkstra's algorithm).
fn offsets_from<'n>(
    root: &'n Name,
    links: &BTreeMap<(&'n Name, &'n Name), (i128, i128)>,
) -> BTreeMap<&'n Name, (i128, i128)> {
    let mut done = BTreeMap::new();
    let mut open = BTreeMap::from([(root, (0, 0))]);
    while let Some((node, (ahead, error))) =
        open.iter().min_by_key(|(_, (_, error))| *error).map(|(node, found)| (*node, *found))
    {
        open.remove(node);
        done.insert(node, (ahead, error));
        for ((_, to), (least, most)) in links.iter().filter(|((from, _), _)| *from == node) {
            let found = (ahead + (least + most) / 2, error + (most - least) / 2);
            let is_better = open.get(to).is_none_or(|(_, known)| found.1 < *known);
            if is_better && !done.contains_key(to) {
                open.insert(to, found);
            }
        }
    }
    done
}

impl Offsets {
    /// Returns a node's offset, if it is known.
    #[must_use]
    pub fn of(&self, node: &str) -> Option<Offset> {
        self.0.get(node).copied()
    }

    /// Converts `wall`, in nanoseconds since 1970 on the clock of `node`, to the cluster's median
    /// clock. Returns `wall` unchanged if the node's offset is unknown or within its error bound.
    #[must_use]
    pub fn correct(&self, node: &str, wall: u64) -> u64 {
        match self.of(node) {
            Some(offset) if offset.is_certain() => wall.saturating_add_signed(-offset.ahead),
            _ => wall,
        }
    }

    /// Returns the node whose clock is furthest off; `None` if no offset exceeds its error bound.
    #[must_use]
    pub fn largest(&self) -> Option<(&Name, Offset)> {
        let certain = self.0.iter().filter(|(_, offset)| offset.is_certain());
        let certain = certain.map(|(node, offset)| (node, *offset));
        certain.max_by_key(|(_, offset)| offset.ahead.unsigned_abs())
    }
}

impl Offset {
    /// Whether the clock is certainly off: the size of the offset exceeds the estimate's error.
    #[must_use]
    pub fn is_certain(&self) -> bool {
        u128::from(self.ahead.unsigned_abs()) > self.error.as_nanos()
    }
}
