//! One pass over all inputs: filters the events (`Record`), and reports unusable input (`Flaw`).

use std::time::Duration;

use hustings_trace::internal::printable;
use hustings_trace::{Each, Flaw, Reader, Record};
use indicatif::{ProgressBar, ProgressStyle};

use super::files::{self, Visit};
use super::selection::Selection;
use super::{Input, warn};
use crate::evidence::store::{Range, Store, TraceKind};

/// The number of flaws that get a warning of their own.
const FLAWS_MAX: usize = 5;
/// How far a backend is searched beyond each end of the window. Elections show the offsets of the
/// members' clocks, and a short window may have none, or no span of the skewed member at all.
const CLOCK_MARGIN: Duration = Duration::from_mins(1);
const PROGRESS_EVERY: u64 = 50_000;
const NO_ELECTIONS: &str = "it has no election events; for agent spans use `hustings costs`";

pub(super) struct Scan<'r> {
    input: &'r Input,
    pub(super) reader: Reader,
    pub(super) selection: Selection<'r>,
    /// The searches to run on each backend.
    pub(super) subjects: Vec<TraceKind<'r>>,
    /// Whether the command takes a lack of records as a fault (see `horizon.rs`).
    pub(super) judges_silence: bool,
    /// The files and downloaded journals that were read or skipped.
    pub(super) visited: Vec<Visit>,
    /// The number of records that passed the filters.
    pub(super) selected: u64,
    /// Whether a file could not be opened, which is reported as a flaw at line 0.
    pub(super) open_failed: bool,
    /// Lines that are neither journal lines nor spans, summarized per file.
    foreign: Vec<Flaw>,
}

impl<'r> Scan<'r> {
    pub(super) fn new(input: &'r Input, reader: Reader) -> Result<Scan<'r>, String> {
        if !input.stores.header.is_empty() && !input.stores.is_any_given() {
            return Err("--header needs a backend: add --jaeger or --tempo".to_owned());
        }
        let selection =
            Selection::new(input.window()?, input.cluster.as_deref(), input.group.as_deref());
        let (visited, foreign) = Default::default();
        let subjects = vec![TraceKind::Elections(input.cluster.as_deref())];
        Ok(Scan {
            input,
            reader,
            selection,
            subjects,
            judges_silence: true,
            visited,
            selected: 0,
            open_failed: false,
            foreign,
        })
    }

    /// Reads the running members, the files and then the backends, and passes the selected records
    /// and the flaws to `each`. With `trace`, backends are searched only near that trace.
    pub(super) fn records(&mut self, trace: Option<u128>, each: Each<'_>) -> Result<(), String> {
        let Scan {
            input,
            reader,
            selection,
            subjects,
            visited,
            selected,
            open_failed,
            foreign,
            ..
        } = self;
        let style = ProgressStyle::with_template("{human_pos} events").expect("a valid template");
        let (progress, mut events) = (ProgressBar::no_length().with_style(style), 0_u64);

        // Every source goes through this filter.
        let mut take = |selection: &mut Selection<'_>, read: Result<Record, Flaw>| {
            events += 1;
            if events.is_multiple_of(PROGRESS_EVERY) {
                progress.set_position(events);
            }
            match read {
                Ok(record) if !selection.accepts(&record) => {}
                Err(flaw) if flaw.is_foreign() && !input.strict => foreign.push(flaw),
                read => {
                    *selected += u64::from(read.is_ok());
                    *open_failed |= read.as_ref().is_err_and(|flaw| flaw.line == 0);
                    each(read);
                }
            }
        };

        let journals = std::mem::take(&mut input.live()?.borrow_mut().journals);
        let fetched = files::read_fetched(journals, reader, &mut |read| take(selection, read));

        let live = input.live()?;
        // Another input may have the records of a member that gave no journal.
        let mut take = |selection: &mut Selection<'_>, read: Result<Record, Flaw>| {
            if let Ok(Record { who, .. }) = &read {
                live.borrow_mut().missing.retain(|it| !it.is_replaced_by(&who.cluster, &who.node));
            }
            take(selection, read);
        };
        *visited = files::read(&input.paths(), reader, &mut |read| take(selection, read));
        visited.extend(fetched);

        // With `defers_window`, the caller (`corrected.rs`) filters by time once it has removed the
        // members' clock skew. If backends are the only input, its filter is the searched range, so
        // records outside that range must not be dropped here.
        let caller_applies_range =
            selection.defers_window && trace.is_none() && input.files.is_empty();
        let searched = subjects.iter().try_for_each(|subject| {
            let mut range = input.range()?;
            if selection.defers_window {
                range.from = range.from.before(CLOCK_MARGIN);
                range.until = range.until.after(CLOCK_MARGIN);
            }

            input.stores.read(*subject, range, trace, &mut |store, range, answer| {
                // A backend returns whole traces, also beyond the range that it was asked for.
                reader.read(store, answer, &mut |read| match read {
                    Ok(Record { wall: Some(wall), .. })
                        if !caller_applies_range && !range.contains(wall) => {}
                    read => take(selection, read),
                });
            })
        });

        progress.finish_and_clear();
        searched
    }

    pub(super) fn no_events_error(&self) -> String {
        self.not_found_error("hustings events", NO_ELECTIONS)
    }

    /// Lists where `what` was searched for. `otherwise` describes a file that was readable.
    pub(super) fn not_found_error(&self, what: &str, otherwise: &str) -> String {
        let hidden = self.input.hidden_window_reason();
        if let Some(reason) = hidden.or_else(|| self.selection.empty_reason()) {
            return reason;
        }

        let Input { cluster, stores, .. } = self.input;
        let cluster = cluster.as_deref().map(|name| format!(" of cluster `{}`", printable(name)));
        let time =
            self.input.range().map(|Range { from, until }| format!(" from {from} to {until} UTC"));
        let query = format!(
            "no election or agent{}{}",
            cluster.unwrap_or_default(),
            time.unwrap_or_default()
        );
        let backend =
            |store: Store| format!("{} ({query}; try an earlier --since)", printable(store.url()));
        let files =
            Some(files::describe(self.visited.iter(), otherwise)).filter(|list| !list.is_empty());
        let places: Vec<String> =
            files.into_iter().chain(stores.given_stores().map(backend)).collect();
        format!("no {what} found in {}", places.join("; "))
    }

    /// Warns of skipped files and lines. A file that should have had events becomes a flaw.
    pub(super) fn report_skipped(self, each: Each<'_>) {
        let mut skipped = Vec::new();
        for visited in &self.visited {
            match &visited.skip_reason {
                Some(what) if visited.is_required => {
                    let reason = format!("no hustings events found ({what})");
                    each(Err(Flaw { file: (*visited.name).into(), line: 1, reason, torn: false }));
                }
                // The other files of a data directory, such as the Raft state, need no warning.
                Some(_) if !files::is_member_file(&visited.name) => skipped.push(visited),
                _ => {}
            }
        }

        // If every file was skipped, the error about missing events lists them already.
        if !skipped.is_empty() && self.visited.iter().any(|visited| visited.skip_reason.is_none()) {
            warn(&format!("no evidence in {}", files::describe(skipped.into_iter(), "")));
        }
        warn_of_flaws(&self.foreign, self.foreign.len());
        if let untimed @ 1.. = self.selection.untimed {
            warn(&format!(
                "--since or --until left out {untimed} events without a wall-clock time"
            ));
        }
    }

    /// Prints the flaws as warnings. Fails if a file could not be opened, if `--strict` rejects a
    /// flaw or a missing journal, or with `not_found`.
    pub(super) fn finish(self, mut flaws: Flaws, not_found: Option<String>) -> Result<(), String> {
        let (input, is_strict) = (self.input, self.input.strict);
        input.note_horizon();
        if not_found.is_none() {
            self.report_skipped(&mut |read| read.map_or_else(|flaw| flaws.add(flaw), drop));
        }
        if let Some(fatal) = flaws.unopened.as_ref().or(flaws.first.first().filter(|_| is_strict)) {
            return Err(fatal.to_string());
        }
        warn_of_flaws(&flaws.first, flaws.count);

        if is_strict && !input.missing(None).is_empty() {
            let lines = input.missing(None).into_iter().map(|missing| format!("\n  {missing}"));
            return Err(format!(
                "--strict needs every member's journal:{}",
                lines.collect::<String>()
            ));
        }
        if not_found.is_some() {
            input.warn_of_missing();
        }
        not_found.map_or(Ok(()), Err)
    }
}

/// The unusable lines and files of a scan. Line 0 marks a file that could not be opened.
#[derive(Default)]
pub(super) struct Flaws {
    unopened: Option<Flaw>,
    first: Vec<Flaw>,
    count: usize,
}

impl Flaws {
    pub(super) fn add(&mut self, flaw: Flaw) {
        self.count += 1;
        if flaw.line == 0 {
            self.unopened.get_or_insert(flaw);
        } else if self.first.len() < FLAWS_MAX {
            self.first.push(flaw);
        }
    }
}

/// Prints the first few of `count` flaws, and the number of the others.
fn warn_of_flaws(flaws: &[Flaw], count: usize) {
    flaws.iter().take(FLAWS_MAX).for_each(|flaw| warn(&flaw.to_string()));
    if count > FLAWS_MAX {
        warn(&format!("{} more warnings of this kind", count - FLAWS_MAX));
    }
}
