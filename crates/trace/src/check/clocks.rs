//! Orders events on different nodes by message causality, without trusting their wall clocks.
//!
//! A request arrives after it was sent, and so does its response. Each vote exchange therefore
//! bounds what one node's clock showed at a time on the other's. Two events are compared on a clock
//! onto which both can be projected. Journals have monotonic times. Spans have wall-clock times,
//! which may jump.

use std::iter::repeat;

use super::group::{Answer, Cast, Group};
use super::process::When;

/// The allowed difference in clock rates: ten times what the protocol assumes.
const DRIFT: f64 = 0.1;
/// The error allowed in a comparison: wall clocks are slewed, and each trace reads them anew.
const TOLERANCE_NS: f64 = 10_000_000.0;

/// A request and its response, each recorded by both nodes.
#[derive(Debug, Clone, Copy)]
struct Exchange {
    term: u64,
    asker: usize,
    asked: usize,
    /// Request sent, request received, response sent, response received.
    times: [u64; 4],
}

/// The vote exchanges of two terms.
#[derive(Debug)]
pub(super) struct Clocks(Vec<Exchange>);

/// A time on the clock of `process`, which is an index into `Group::processes`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    pub(super) term: u64,
    pub(super) process: usize,
    pub(super) at: When,
}

/// The range of readings that one process's clock may have shown at some moment.
#[derive(Debug, Clone, Copy)]
struct Projection {
    process: usize,
    earliest: f64,
    latest: f64,
}

impl Clocks {
    /// Pairs each vote that a voter recorded in `terms` with the candidate's request and response.
    pub(super) fn of(group: &Group, terms: [u64; 2]) -> Clocks {
        let mut exchanges = Vec::new();
        for (number, term) in terms.iter().filter_map(|term| group.terms.get_key_value(term)) {
            for cast in &term.casts {
                let voter = &group.who(cast.voter).node;
                let mut asked_by =
                    term.candidacies_of(&cast.candidate, &group.processes).filter(|it| {
                        let incarnation = group.who(it.process).incarnation;
                        cast.candidate_incarnation.is_none_or(|named| named == incarnation)
                    });

                // If either node restarted in this term, requests and responses are ambiguous.
                let (Some(candidacy), None) = (asked_by.next(), asked_by.next()) else { continue };
                let is_other_start = |other: &Cast| {
                    other.voter != cast.voter && group.who(other.voter).node == *voter
                };
                if term.casts.iter().any(is_other_start) || !group.has_all_events(voter, *number) {
                    continue;
                }
                // The candidate's journal has omitted repeated events in this term. The request
                // that was answered may be among them, and a later one be taken for it.
                if group.thinned.covers(&cast.candidate, *number) {
                    continue;
                }

                let sent = candidacy.asked.iter().find(|(asked, _)| asked == voter);
                // A late duplicate request may get a different response, which is never received.
                let same =
                    |answer: &&Answer| answer.voter == *voter && answer.granted == cast.granted;
                let answer = candidacy.answers.iter().find(same);
                let times =
                    || Some([sent?.1.time?, cast.asked_at?, cast.at.time?, answer?.at.time?]);
                let (term, asker, asked) = (*number, candidacy.process, cast.voter);
                exchanges.extend(times().map(|times| Exchange { term, asker, asked, times }));
            }
        }
        Clocks(exchanges)
    }

    /// Whether `first` was certainly later than `second`. A wall clock may have been stepped, so
    /// two clocks that kept their offset must agree, and none may contradict them. With journals,
    /// whose clocks are monotonic, one is enough.
    pub(super) fn is_later(&self, first: Moment, second: Moment) -> bool {
        let is_wall = !first.at.is_of_journal() || !second.at.is_of_journal();
        let projections = |moment| self.projections(moment, is_wall);
        let (Some(firsts), Some(seconds)) = (projections(first), projections(second)) else {
            return false;
        };

        // The two moments can be compared on every clock onto which both are projected.
        let pairs = || {
            let paired = |first: Projection| {
                seconds.iter().filter(move |second| second.process == first.process)
            };
            firsts.iter().flat_map(move |first| paired(*first).map(move |second| (first, second)))
        };

        // Collect the clocks on which `first` is later, and pair those of different processes.
        let agree = pairs().filter(|(first, second)| first.earliest > second.latest + TOLERANCE_NS);
        let agree: Vec<(&Projection, &Projection)> = agree.collect();
        let clock_pairs = (0..agree.len()).flat_map(|at| repeat(&agree[at]).zip(&agree[..at]));
        let mut clock_pairs =
            clock_pairs.filter(|(one, other)| one.0.process != other.0.process).peekable();
        let is_proven = match is_wall {
            true => {
                clock_pairs.peek().is_some()
                    && clock_pairs.all(|(one, other)| kept_offset(one, other))
            }
            false => !agree.is_empty(),
        };
        is_proven && !pairs().any(|(first, second)| first.latest < second.earliest)
    }

    /// Projects a moment onto its own and its peers' clocks; for wall clocks, within one term.
    #[expect(clippy::cast_precision_loss, reason = "differences are what counts, and are small")]
    fn projections(&self, moment: Moment, is_wall: bool) -> Option<Vec<Projection>> {
        let process = moment.process;
        let at = moment.at.time?;
        let exact = at as f64;
        let mut projections = vec![Projection { process, earliest: exact, latest: exact }];

        for exchange in self.0.iter().filter(|seen| !is_wall || seen.term == moment.term) {
            let Exchange { asker, asked, times: [sent, received, answered, returned], .. } =
                *exchange;

            // The peer's clock was >= `peer_min` at our `min_at`, and <= `peer_max` at `max_at`.
            let (peer, min_at, peer_min, max_at, peer_max) = if asker == process {
                (asked, returned, answered, sent, received)
            } else if asked == process {
                (asker, received, sent, answered, returned)
            } else {
                continue;
            };

            // The peer clock's least (`sign` -1) or greatest (+1) advance from `moment` to `at`.
            let drifted = |moment: u64, sign: f64| {
                let passed = (i128::from(at) - i128::from(moment)) as f64;
                passed + sign * passed.abs() * DRIFT
            };
            projections.push(Projection {
                process: peer,
                earliest: peer_min as f64 + drifted(min_at, -1.0),
                latest: peer_max as f64 + drifted(max_at, 1.0),
            });
        }

        Some(projections)
    }
}

/// Whether two clocks may have had the same offset at both moments, so that neither was stepped.
/// Each argument holds the projections of the two moments onto one clock.
fn kept_offset(one: &(&Projection, &Projection), other: &(&Projection, &Projection)) -> bool {
    let offset_range = |one: &Projection, other: &Projection| {
        (one.earliest - other.latest - TOLERANCE_NS, one.latest - other.earliest + TOLERANCE_NS)
    };
    let (at_first, at_second) = (offset_range(one.0, other.0), offset_range(one.1, other.1));
    at_first.0 <= at_second.1 && at_second.0 <= at_first.1
}
