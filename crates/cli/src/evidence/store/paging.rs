//! Pages a trace search by time range. Neither Jaeger nor Tempo has a cursor or reports what a full
//! page omits, so the search of a full page is repeated in shorter ranges.

use std::time::Duration;

use hustings_trace::internal::explain::Moment;

use super::Range;

/// The number of traces per request, unless the backend allows fewer.
const PAGE_SIZE: usize = 1000;
/// The most parts per split, since a burst of traces makes a range look denser than it is.
const PARTS_MAX: u32 = 64;

pub(super) enum Page {
    /// The page held every trace of its range, and was consumed.
    Complete,
    /// The page was consumed, but may lack traces from before this time.
    Since(Moment),
    /// The page was full, and was discarded. Holds its traces' known start times, in nanoseconds.
    Full(Vec<u64>),
    /// The backend allows, or finishes, only a shorter range.
    TooLong(String),
    /// The backend allows only a smaller page.
    TooLarge(String),
}

/// Splits ranges until each part has returned a complete page.
pub(super) struct Pager {
    /// A range of this length or less is not split further.
    range_min: Duration,
    /// The page size, which is halved whenever the backend rejects it.
    limit: usize,
}

impl Pager {
    pub(super) fn new(range_min: Duration) -> Pager {
        Pager { range_min, limit: PAGE_SIZE }
    }

    /// Calls `search` with each range, oldest first, and the page size.
    pub(super) fn run(
        &mut self,
        mut ranges: Vec<Range>,
        mut search: impl FnMut(Range, usize) -> Result<Page, String>,
    ) -> Result<(), String> {
        ranges.reverse();
        while let Some(range) = ranges.pop() {
            let (len, limit) = (range.until.since(range.from), self.limit);
            let parts = match search(range, limit)? {
                Page::Complete => continue,
                Page::Since(until) => {
                    ranges.push(Range { until, ..range });
                    continue;
                }
                Page::Full(_) if len <= self.range_min => {
                    return Err(format!(
                        "{}: more than {limit} traces start at this time, which exceeds the search limit; export them to a file",
                        range.from
                    ));
                }
                Page::Full(starts) => parts(len, &starts).min(ratio(len, self.range_min)).max(2),
                Page::TooLong(error) if len <= self.range_min => return Err(error),
                Page::TooLong(_) => 2,
                Page::TooLarge(error) if limit <= 2 => return Err(error),
                Page::TooLarge(_) => {
                    self.limit /= 2;
                    1
                }
            };
            ranges.extend(range.split(parts).into_iter().rev());
        }
        Ok(())
    }
}

impl Range {
    /// Splits the range into equal parts that are shorter than `len`.
    pub(super) fn shorter_than(self, len: Duration) -> Vec<Range> {
        self.split(ratio(self.until.since(self.from), len).saturating_add(1))
    }

    fn split(self, parts: u32) -> Vec<Range> {
        let step = self.until.since(self.from) / parts;
        let end = |part| if part == parts { self.until } else { self.from.after(step * part) };
        (0..parts).map(|part| Range { from: end(part), until: end(part + 1) }).collect()
    }
}

/// Returns the number of parts that makes each page two thirds full, at the density of `starts`.
/// Halving alone would fetch each of the members' periodic `raft.alive` spans about three times.
fn parts(len: Duration, starts: &[u64]) -> u32 {
    let (Some(first), Some(last)) = (starts.iter().min(), starts.iter().max()) else { return 2 };
    ratio(len, Duration::from_nanos(last - first) * 2 / 3).min(PARTS_MAX)
}

fn ratio(whole: Duration, part: Duration) -> u32 {
    u32::try_from(whole.as_nanos() / part.as_nanos().max(1)).unwrap_or(u32::MAX)
}
