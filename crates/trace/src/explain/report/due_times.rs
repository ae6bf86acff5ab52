//! Writes the due times of lost runs as ranges. Each text begins with a comma.

use std::time::Duration;

use crate::explain::timeline::{LostRuns, Moment, spoken};
use crate::printable;

/// The fewest evenly spaced due times that are written as a range.
const RANGE_MIN: usize = 3;

/// Evenly spaced due times.
#[derive(Clone, Copy)]
struct EvenRange {
    count: usize,
    step: Duration,
}

/// Returns all due times of one job's losses. The records do not have the schedule, so single runs
/// form a range only if they are evenly spaced, and the range names its step.
pub(super) fn due_ranges(series: &[LostRuns], now: Moment) -> Vec<String> {
    let times = Vec::from_iter(series.iter().map(single_due_time));
    let mut ranges = Vec::new();

    let mut at = 0;
    while let Some(lost) = series.get(at) {
        let even = evenly_spaced(&times[at..]);
        let count = even.map_or(1, |even| even.count);
        let mut text = match lost.due.as_ref().zip(series[at + count - 1].due.as_ref()) {
            Some(([first, _], [_, last])) => describe_due(first, last),
            None => format!(", {} before {}", lost.count, lost.at.shown(now)),
        };
        if let Some(even) = even {
            text += &format!(" every {}", spoken(even.step));
        }

        ranges.push(text + &describe_made_up(lost.made_up.len()));
        at += count;
    }
    ranges
}

pub(super) fn describe_due(first: &str, last: &str) -> String {
    let (first, last) = (printable(first), printable(last));
    if first == last { format!(", due {last}") } else { format!(", due {first} to {last}") }
}

pub(super) fn describe_made_up(count: usize) -> String {
    if count == 0 { String::new() } else { format!(" ({count} made up by a retry)") }
}

/// Returns the due time, if `lost` is one run that no retry has made up.
fn single_due_time(lost: &LostRuns) -> Option<Moment> {
    if lost.count != 1 || !lost.made_up.is_empty() {
        return None;
    }
    let [due, _] = lost.due.as_ref()?;
    Moment::parse(due, lost.at).ok()
}

/// Returns the range with which `times` begin, if enough of them are evenly spaced.
fn evenly_spaced(times: &[Option<Moment>]) -> Option<EvenRange> {
    let mut steps = times.windows(2).map(|pair| Some(pair[1]?.since(pair[0]?)));
    let step = steps.next()?.filter(|step| !step.is_zero())?;
    let count = 2 + steps.take_while(|next| *next == Some(step)).count();
    (count >= RANGE_MIN).then_some(EvenRange { count, step })
}
