//! Restores the packed routine records (`series.rs`) that are near a change. Each range in which
//! nothing changed becomes one *marker*: a `Fact::Thinned` record that sums it up.

use std::time::Duration;

use super::series::{self, Row, Series};
use super::{CONTEXT, SECOND, Samples};
use crate::fact::OmittedAttempts;
use crate::time::{Band, nanos};
use crate::{Clocks, Fact, Record};

/// Passes the restored records and the markers of one process and day to `keep`. Every record in
/// the sorted times `notable` is restored.
pub(super) fn unfold(
    day: &[Series],
    clocks: &Clocks,
    notable: &[Band],
    samples: &mut Samples,
    mut keep: impl FnMut(Record),
) {
    let tables = Vec::from_iter(day.iter().map(Series::unpack));
    let mut rows = distinct_rows(day, &tables, clocks);
    mark_repeats(&mut rows, day.len(), notable);

    let mut restored = 0;
    for (opening, closing) in steady_ranges(&rows) {
        rows[restored..=opening].iter().for_each(|row| keep(row.restore()));
        keep(marker(&mut rows[opening..=closing], samples));
        restored = closing;
    }
    rows[restored..].iter().for_each(|row| keep(row.restore()));
}

/// Returns the rows of one process in time order, each once, although files may overlap.
fn distinct_rows<'s>(
    day: &'s [Series],
    tables: &'s [Vec<u64>],
    clocks: &'s Clocks,
) -> Vec<Row<'s>> {
    let mut rows = Vec::new();
    for (index, (series, table)) in day.iter().zip(tables).enumerate() {
        rows.extend(series.rows(index, table, clocks));
    }
    rows.sort_by_key(Row::identity);
    rows.dedup_by_key(|row| row.identity());

    // Spans repeat what the journal has, with slightly different times.
    let in_journal = rows.iter().filter(|row| !row.is_span()).map(|row| Band::new(row.at, row.at));
    if let Some(Band { from, to }) = in_journal.reduce(Band::with) {
        let journal = Band::new(from.saturating_sub(SECOND), to.saturating_add(SECOND));
        rows.retain(|row| !(row.is_span() && journal.has(row.at)));
    }
    rows
}

/// Links the neighbors in each series that have nothing notable between them. A job's last success
/// before a failure, and its first after one, thus lack a link, however rarely the job runs.
fn mark_repeats(rows: &mut [Row<'_>], series_count: usize, notable: &[Band]) {
    let mut latest: Vec<Option<usize>> = vec![None; series_count];
    for index in 0..rows.len() {
        let Some(previous) = latest[rows[index].series_index].replace(index) else { continue };
        // A clock that was set back reverses the order.
        let (one, other) = (rows[previous].at, rows[index].at);
        let (from, to) = (one.min(other), one.max(other));
        let next_notable = notable.get(notable.partition_point(|band| band.to < from));
        if next_notable.is_none_or(|band| to < band.from) {
            rows[previous].is_repeated = true;
            rows[index].is_repeat = true;
        }
    }
}

/// Returns the ranges in which nothing changed, as the positions of the signs of life at their ends.
fn steady_ranges(rows: &[Row<'_>]) -> Vec<(usize, usize)> {
    let signs = (0..rows.len()).filter(|at| rows[*at].interval().is_some());
    let mut ranges: Vec<(usize, usize)> = Vec::new();
    let mut settled_at = 0;

    for (from, to) in signs.clone().zip(signs.skip(1)) {
        let (sign, next) = (&rows[from], &rows[to]);
        let is_on_time =
            sign.interval().is_some_and(|it| next.at.abs_diff(sign.at) <= nanos(it) / 2 * 3);
        if !is_on_time || sign.series_index != next.series_index {
            settled_at = next.at.saturating_add(CONTEXT);
        }

        let are_routine = rows[from + 1..to].iter().all(|row| row.is_repeat && row.is_repeated);
        if sign.at < settled_at || !sign.is_repeated || !are_routine {
            continue;
        }
        match ranges.last_mut() {
            Some((_, end)) if *end == from => *end = to,
            _ => ranges.push((from, to)),
        }
    }

    // A marker in place of one record saves nothing.
    ranges.retain(|(from, to)| to - from > 2);
    ranges
}

/// Returns the marker for the rows between the first and the last, and adds them to `samples`.
fn marker(range: &mut [Row<'_>], samples: &mut Samples) -> Record {
    let last = range.len() - 1;
    let lasted = Duration::from_nanos(range[last].at.abs_diff(range[0].at));
    let mut record = range[last].restore();

    let omitted = &mut range[1..last];
    omitted.sort_unstable_by_key(|row| row.series_index);
    let mut jobs = Vec::new();
    for rows in omitted.chunk_by(|one, next| one.series_index == next.series_index) {
        series::add_samples(rows, samples);
        if let Fact::JobAttempt(attempt) = &rows[0].series.template.fact {
            let (job, succeeded) = (attempt.job.clone(), rows.len() as u64);
            jobs.push(OmittedAttempts { job, succeeded, failed: 0, gave_up: 0, missed: 0 });
        }
    }

    // As in an archive, the marker has the time of the closing sign, and comes just before it.
    record.source.line = record.source.line.saturating_sub(1);
    record.fact = Fact::Thinned {
        first: 0,
        lasted,
        failures: 0,
        restarts: 0,
        is_steady: true,
        incomplete_from: None,
        committed: None,
        jobs: jobs.into(),
        is_folded: true,
    };
    record
}
