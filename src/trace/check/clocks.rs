//! Compares moments on the clocks of different nodes. Nobody's wall clock is trusted: a request
//! arrives after it was sent, and an answer after it was given, which bounds how far apart two clocks
//! are.

use std::iter::repeat;

use super::group::{Answer, Cast, Group};
use super::life::When;

/// How much one clock may run faster than another: ten times what the machine permits itself.
const DRIFT: f64 = 0.1;
/// What is left of a doubt in nanoseconds. Wall clocks are slewed, and each trace reads them anew.
const DOUBT: f64 = 10_000_000.0;

/// A request and its answer, each seen by both.
#[derive(Debug, Clone, Copy)]
struct Exchange {
    term: u64,
    asker: usize,
    asked: usize,
    /// When the request was sent and received, and when the answer was.
    times: [u64; 4],
}

/// What the elections of two terms tell about clocks.
#[derive(Debug)]
pub(super) struct Clocks(Vec<Exchange>);

/// Something that a start of a node did in a term.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    pub(super) term: u64,
    pub(super) life: usize,
    pub(super) at: When,
}

/// A moment as the clock of some node would show it, between two readings.
#[derive(Debug, Clone, Copy)]
struct Image {
    life: usize,
    earliest: f64,
    latest: f64,
}

impl Clocks {
    pub(super) fn of(group: &Group, terms: [u64; 2]) -> Clocks {
        let mut exchanges = Vec::new();
        for (number, term) in terms.iter().filter_map(|term| group.terms.get_key_value(term)) {
            for cast in &term.casts {
                let voter = &group.lives[cast.voter].who.node;
                let mut asked_by =
                    term.candidacies_of(&cast.candidate, &group.lives).filter(|it| {
                        let incarnation = group.lives[it.life].who.incarnation;
                        cast.candidate_incarnation.is_none_or(|named| named == incarnation)
                    });
                // Two starts of a candidate in one term would be confused, and two of a voter: one may
                // answer, and the next get the same request once more.
                let (Some(candidacy), None) = (asked_by.next(), asked_by.next()) else { continue };
                let is_other_start = |other: &Cast| {
                    other.voter != cast.voter && group.lives[other.voter].who.node == *voter
                };
                if term.casts.iter().any(is_other_start) || !group.has_all_of(voter, *number) {
                    continue;
                }
                let sent = candidacy.asked.iter().find(|(asked, _)| asked == voter);
                // A request that comes late once more may be answered otherwise, and nobody hears it.
                let same =
                    |answer: &&Answer| answer.voter == *voter && answer.granted == cast.granted;
                let answer = candidacy.answers.iter().find(same);
                let times =
                    || Some([sent?.1.time?, cast.asked_at?, cast.at.time?, answer?.at.time?]);
                let (term, asker, asked) = (*number, candidacy.life, cast.voter);
                exchanges.extend(times().map(|times| Exchange { term, asker, asked, times }));
            }
        }
        Clocks(exchanges)
    }

    /// Whether the first moment was certainly later than the second. Where a wall clock was set in
    /// between, others contradict it, and nothing is certain. What contradicts may be missing, so that
    /// two have to agree that have not moved against each other; a journal's own clock is never set.
    pub(super) fn is_later(&self, first: Moment, second: Moment) -> bool {
        let is_wall = !first.at.is_of_journal() || !second.at.is_of_journal();
        let images = |moment| self.images(moment, is_wall);
        let (Some(firsts), Some(seconds)) = (images(first), images(second)) else { return false };
        let pairs = || {
            let beside =
                |first: Image| seconds.iter().filter(move |second| second.life == first.life);
            firsts.iter().flat_map(move |first| beside(*first).map(move |second| (first, second)))
        };
        let agree = pairs().filter(|(first, second)| first.earliest > second.latest + DOUBT);
        let agree: Vec<(&Image, &Image)> = agree.collect();
        let apart = (0..agree.len()).flat_map(|at| repeat(&agree[at]).zip(&agree[..at]));
        let mut apart = apart.filter(|(one, other)| one.0.life != other.0.life).peekable();
        let is_told = match is_wall {
            true => apart.peek().is_some() && apart.all(|(one, other)| is_steady(one, other)),
            false => !agree.is_empty(),
        };
        is_told && !pairs().any(|(first, second)| first.latest < second.earliest)
    }

    /// The moment on its own clock, and on those with which there was an exchange: for a wall clock in
    /// the same term.
    #[expect(clippy::cast_precision_loss, reason = "differences are what counts, and are small")]
    fn images(&self, moment: Moment, is_wall: bool) -> Option<Vec<Image>> {
        let (life, at) = (moment.life, moment.at.time?);
        let exact = at as f64;
        let mut images = vec![Image { life, earliest: exact, latest: exact }];
        for exchange in self.0.iter().filter(|seen| !is_wall || seen.term == moment.term) {
            let Exchange { asker, asked, times: [sent, received, answered, returned], .. } =
                *exchange;
            // At `early` here it was at least `least` there, and at `late` at most `most`.
            let (there, early, least, late, most) = if asker == life {
                (asked, returned, answered, sent, received)
            } else if asked == life {
                (asker, received, sent, answered, returned)
            } else {
                continue;
            };
            let drifted = |moment: u64, sign: f64| {
                let passed = (i128::from(at) - i128::from(moment)) as f64;
                passed + sign * passed.abs() * DRIFT
            };
            images.push(Image {
                life: there,
                earliest: least as f64 + drifted(early, -1.0),
                latest: most as f64 + drifted(late, 1.0),
            });
        }
        Some(images)
    }
}

/// Whether two clocks, each at the same two moments, may have been as far apart at both.
fn is_steady(one: &(&Image, &Image), other: &(&Image, &Image)) -> bool {
    let apart = |one: &Image, other: &Image| {
        (one.earliest - other.latest - DOUBT, one.latest - other.earliest + DOUBT)
    };
    let (then, later) = (apart(one.0, other.0), apart(one.1, other.1));
    then.0 <= later.1 && later.0 <= then.1
}
