//! Applies `--since`, `--until` and the present time of running members to corrected clocks.
//!
//! A member's wall clock may be off. `Histories` estimates each member's offset from the records.
//! The offsets are known only after reading, so the time filters cannot be applied while reading.

use std::collections::BTreeSet;
use std::time::Duration;

use hustings_trace::internal::explain::{Histories, Moment};
use hustings_trace::{Each, Flaw, Record};

use super::Input;
use super::horizon::Coverage;
use super::scan::{Flaws, Scan};
use super::selection::Window;
use crate::evidence::store::Range;

const SECOND: Duration = Duration::from_secs(1);

impl Input {
    /// Adds the records of `scan` to `target`, which applies the window once it has corrected their
    /// times. Returns the unusable lines and files. `trace` is a trace ID from the command line,
    /// near which the `stores` are searched.
    pub(super) fn collect<T: AsMut<Histories>>(
        &self,
        scan: &mut Scan<'_>,
        trace: Option<u128>,
        target: &mut T,
        add: fn(&mut T, Record),
    ) -> Result<Flaws, String> {
        // The user's window, or the searched range if backends are the only input.
        let window = self.window_of_acts(trace)?;
        target.as_mut().set_window(window.since, window.until);
        scan.selection.defers_window = true;

        let mut flaws = Flaws::default();
        let mut coverage = Coverage::new(self);
        let mut take = |target: &mut T, read: Result<Record, Flaw>| match read {
            Ok(record) => {
                coverage.add(&record);
                add(target, record);
            }
            Err(flaw) => flaws.add(flaw),
        };
        scan.records(trace, &mut |read| take(target, read))?;

        // A backend searches by uncorrected times, so it has missed some spans of a skewed member.
        if self.stores.is_any_given() && trace.is_none() {
            for range in shifted_ranges(target.as_mut(), self.range()?) {
                self.search(scan, range, &mut |read| take(target, read))?;
            }
        }

        // Relative times were resolved by the members' uncorrected clocks. Discard the cached
        // window, and compute it again from the corrected present.
        let histories = target.as_mut();
        let mut corrected = window;
        if let Some(now) = self.corrected_now(histories)? {
            self.times.corrected_now.get_or_init(|| now);
            self.times.window.take();
            corrected = self.window()?;
            scan.selection.window = corrected;
            histories.set_window(corrected.since, corrected.until);
        }

        if scan.judges_silence
            && let Some(shown) = self.end_at_horizon(corrected, &coverage)
        {
            histories.set_window(shown.since, shown.until);
            if histories.is_empty() {
                scan.selected = 0;
            }
        }

        // The scan also counted records outside the window. If none is inside, by either clock, the
        // caller must report an empty selection.
        if window != Window::default() && !scan.selection.has_accepted_time && histories.is_empty()
        {
            scan.selected = 0;
        }
        Ok(flaws)
    }

    /// Searches the backends in one more range, and passes on the records that the filters accept.
    fn search(&self, scan: &mut Scan<'_>, range: Range, each: Each<'_>) -> Result<(), String> {
        let Scan { reader, selection, subjects, .. } = scan;
        subjects.iter().try_for_each(|subject| {
            self.stores.read(*subject, range, None, &mut |store, _, answer| {
                reader.read(store, answer, &mut |read| match read {
                    Ok(record) if !selection.accepts(&record) => {}
                    read => each(read),
                });
            })
        })
    }

    /// Returns the corrected time at which the running members sent their journals.
    fn corrected_now(&self, histories: &Histories) -> Result<Option<Moment>, String> {
        let live = self.live()?.borrow();
        if live.clocks.is_empty() {
            return Ok(None);
        }

        let newest: Vec<_> = histories.offsets(Moment(u64::MAX)).collect();
        let mut times = Vec::new();
        for (clock, cluster, node) in &live.clocks {
            let mut groups = newest.iter().filter(|(name, _)| ***name == **cluster);
            let known = groups.find(|(_, offsets)| offsets.of(node).is_some());
            times.push(known.map_or(*clock, |(_, offsets)| Moment(offsets.correct(node, clock.0))));
        }

        // Take the median, since a clock may have been set after its member's last record. Of two
        // middle values take the earlier: too late a time would make the members seem silent.
        times.sort_unstable();
        Ok(Some(times[(times.len() - 1) / 2]))
    }
}

/// Returns the times outside `range` under which a backend has filed spans that belong in it.
fn shifted_ranges(histories: &Histories, range: Range) -> Vec<Range> {
    // The offset of the worst clock at each end of the range, in whole seconds.
    let mut shifts = BTreeSet::new();
    for (_, offsets) in histories.offsets(range.from).chain(histories.offsets(range.until)) {
        shifts.extend(offsets.largest().map(|(_, offset)| offset.ahead / 1_000_000_000));
    }
    shifts.remove(&0);

    // Move the range by each offset, and leave out what was searched already. The extra second
    // makes up for the rounding.
    let Range { from, until } = range;
    let shifted = |seconds: i64| {
        let size = Duration::from_secs(seconds.unsigned_abs());
        if seconds > 0 {
            Range { from: from.after(size).max(until), until: until.after(size + SECOND) }
        } else {
            Range { from: from.before(size + SECOND), until: until.before(size).min(from) }
        }
    };
    shifts.into_iter().map(shifted).collect()
}
