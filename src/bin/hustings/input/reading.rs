//! One pass over all inputs: filters the records, and reports unusable lines and files.

use hustings::trace::{Each, Flaw, Reader, Record, printable};
use indicatif::{ProgressBar, ProgressStyle};

use super::files::{self, Seen};
use super::selection::Selection;
use super::{Input, warn};
use crate::store::{Range, Store, Subject};

/// How many broken lines are told one by one.
const FLAWS_MAX: usize = 5;
/// The progress line is updated once for this many events.
const PROGRESS_EVERY: u64 = 50_000;
const NO_ELECTIONS: &str = "it has no election events; for agent spans use `hustings costs`";

/// One pass over the input.
pub(super) struct Reading<'r> {
    input: &'r Input,
    pub(super) reader: Reader,
    pub(super) selection: Selection<'r>,
    /// What backends are asked for.
    pub(super) subjects: Vec<Subject<'r>>,
    pub(super) seen: Vec<Seen>,
    pub(super) taken: u64,
    pub(super) has_unopened: bool,
    /// The lines that are no evidence, summed up for each file.
    foreign: Vec<Flaw>,
}

impl<'r> Reading<'r> {
    pub(super) fn new(input: &'r Input, reader: Reader) -> Result<Reading<'r>, String> {
        if !input.stores.header.is_empty() && !input.stores.are_asked() {
            return Err("--header needs a backend: add --jaeger or --tempo".to_owned());
        }
        let selection =
            Selection::new(input.window()?, input.cluster.as_deref(), input.group.as_deref());
        let (seen, foreign) = Default::default();
        let subjects = vec![Subject::Elections(input.cluster.as_deref())];
        Ok(Reading {
            input,
            reader,
            selection,
            subjects,
            seen,
            taken: 0,
            has_unopened: false,
            foreign,
        })
    }

    pub(super) fn records(&mut self, around: Option<u128>, each: Each<'_>) -> Result<(), String> {
        let Reading { input, reader, selection, subjects, seen, taken, has_unopened, foreign } =
            self;
        let style = ProgressStyle::with_template("{human_pos} events").expect("a valid template");
        let (progress, mut events) = (ProgressBar::no_length().with_style(style), 0_u64);
        let mut take = |selection: &mut Selection<'_>, read: Result<Record, Flaw>| {
            events += 1;
            if events.is_multiple_of(PROGRESS_EVERY) {
                progress.set_position(events);
            }
            match read {
                Ok(record) if !selection.takes(&record) => {}
                Err(flaw) if flaw.is_foreign() && !input.strict => foreign.push(flaw),
                read => {
                    *taken += u64::from(read.is_ok());
                    *has_unopened |= read.as_ref().is_err_and(|flaw| flaw.line == 0);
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
        *seen = files::read(&input.paths(), reader, &mut |read| take(selection, read));
        seen.extend(fetched);
        let asked = subjects.iter().try_for_each(|subject| {
            input.stores.read(*subject, input.range()?, around, &mut |store, range, answer| {
                // A backend returns whole traces, also beyond the range that it was asked for.
                reader.read(store, answer, &mut |read| match read {
                    Ok(Record { wall: Some(wall), .. }) if !range.contains(wall) => {}
                    read => take(selection, read),
                });
            })
        });
        progress.finish_and_clear();
        asked
    }

    pub(super) fn no_events(&self) -> String {
        self.nothing("hustings events", NO_ELECTIONS)
    }

    /// Says where `what` was looked for. `otherwise` describes a file that could be read.
    pub(super) fn nothing(&self, what: &str, otherwise: &str) -> String {
        if let Some(reason) = self.selection.why_nothing() {
            return reason;
        }
        let Input { cluster, stores, .. } = self.input;
        let cluster = cluster.as_deref().map(|name| format!(" of cluster `{}`", printable(name)));
        let time =
            self.input.range().map(|Range { from, until }| format!(" from {from} to {until} UTC"));
        let asked = format!(
            "no election or agent{}{}",
            cluster.unwrap_or_default(),
            time.unwrap_or_default()
        );
        let backend =
            |store: Store| format!("{} ({asked}; try an earlier --since)", printable(store.url()));
        let files = Some(files::list(self.seen.iter(), otherwise)).filter(|list| !list.is_empty());
        let places: Vec<String> = files.into_iter().chain(stores.asked().map(backend)).collect();
        format!("no {what} found in {}", places.join("; "))
    }

    /// Warns of what was passed over, and gives a flaw for each file that should have been evidence.
    pub(super) fn end(self, each: Each<'_>) {
        let mut skipped = Vec::new();
        for seen in &self.seen {
            match &seen.instead {
                Some(what) if seen.is_missed => {
                    let reason = format!("no hustings events found ({what})");
                    each(Err(Flaw { file: (*seen.name).into(), line: 1, reason, torn: false }));
                }
                Some(_) if !files::is_member_file(&seen.name) => skipped.push(seen),
                _ => {}
            }
        }
        if !skipped.is_empty() && self.seen.iter().any(|seen| seen.instead.is_none()) {
            warn(&format!("no evidence in {}", files::list(skipped.into_iter(), "")));
        }
        warn_of(&self.foreign, self.foreign.len());
        if let untimed @ 1.. = self.selection.untimed {
            warn(&format!(
                "--since or --until left out {untimed} events without a wall-clock time"
            ));
        }
    }

    /// Tells the flaws. `nothing` says why nothing was found.
    pub(super) fn conclude(self, mut flaws: Flaws, nothing: Option<String>) -> Result<(), String> {
        let (input, is_strict) = (self.input, self.input.strict);
        if nothing.is_none() {
            self.end(&mut |read| read.map_or_else(|flaw| flaws.note(flaw), drop));
        }
        if let Some(fatal) = flaws.unopened.as_ref().or(flaws.first.first().filter(|_| is_strict)) {
            return Err(fatal.to_string());
        }
        warn_of(&flaws.first, flaws.count);
        if is_strict && !input.missing(None).is_empty() {
            let lines = input.missing(None).into_iter().map(|missing| format!("\n  {missing}"));
            return Err(format!(
                "--strict needs every member's journal:{}",
                lines.collect::<String>()
            ));
        }
        if nothing.is_some() {
            input.warn_of_missing();
        }
        nothing.map_or(Ok(()), Err)
    }
}

/// What could not be read.
#[derive(Default)]
pub(super) struct Flaws {
    unopened: Option<Flaw>,
    first: Vec<Flaw>,
    count: usize,
}

impl Flaws {
    pub(super) fn note(&mut self, flaw: Flaw) {
        self.count += 1;
        if flaw.line == 0 {
            self.unopened.get_or_insert(flaw);
        } else if self.first.len() < FLAWS_MAX {
            self.first.push(flaw);
        }
    }
}

/// Tells the first of so many flaws one by one.
fn warn_of(flaws: &[Flaw], count: usize) {
    flaws.iter().take(FLAWS_MAX).for_each(|flaw| warn(&flaw.to_string()));
    if count > FLAWS_MAX {
        warn(&format!("{} more warnings of this kind", count - FLAWS_MAX));
    }
}
