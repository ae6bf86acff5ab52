//! The input of the report commands: files, running members, Jaeger and Tempo.
//!
//! Each reading method makes one `Scan` over all inputs. `collect` (`input/corrected.rs`) scans
//! into `Histories`, the timelines of the groups. A `Flaw` is a line or file that is unusable.

mod agents;
mod corrected;
mod files;
mod format;
mod horizon;
mod live;
mod protobuf;
mod scan;
mod selection;
mod stream;
mod times;

use std::cell::{Cell, OnceCell, RefCell};
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use hustings_trace::agents::Act;
use hustings_trace::internal::advice::Target;
use hustings_trace::internal::agents::Notes;
use hustings_trace::internal::explain::{Histories, Moment};
use hustings_trace::{Each, Flaw, Reader, Record};
use serde_json::Value;

use crate::cluster::survey::ConnectionArgs;
use crate::evidence::store::{Client, Range, Store, TraceKind, now};
use crate::terminal::output::stderr;
use crate::terminal::text::untrusted_argument;
pub(crate) use agents::{CONVENTIONS, matches_trace_id};
use horizon::Horizon;
use live::{LiveJournals, MissingJournal};
use scan::{Flaws, Scan};
use selection::{Selection, Window};
pub(crate) use times::{parse_beside, parse_past};

const SINCE_DEFAULT: Duration = Duration::from_hours(1);
/// The time before and after a trace that is searched for related traces.
const TRACE_MARGIN: Duration = Duration::from_mins(10);

/// The arguments that select the input of a report.
#[derive(Debug, Default, Args)]
pub(crate) struct Input {
    /// Journals, OTLP files (JSON or protobuf), Jaeger or Tempo downloads, or container
    /// logs with any of these. Directories, gzip, zstd and tar work too; - is stdin.
    /// HOST:PORT of a running member fetches the journals of all members
    #[arg(value_name = "FILE", required_unless_present_any = ["jaeger", "tempo"])]
    #[arg(verbatim_doc_comment)]
    pub(crate) files: Vec<PathBuf>,
    /// Read only this cluster.
    #[arg(long, value_name = "NAME", help_heading = "Filters")]
    pub(crate) cluster: Option<String>,
    /// Read only this group: GROUP or CLUSTER/GROUP.
    #[arg(long, value_name = "GROUP", help_heading = "Filters")]
    pub(crate) group: Option<String>,
    /// Read only events since this time: 08:18 or 2026-11-20T08:18 (UTC, or with
    /// an offset), now-1h, Unix time, or a duration such as 30m before --until
    /// or now [default: all of a file, 1h of a backend]
    #[arg(long, value_name = "TIME", help_heading = "Filters", verbatim_doc_comment)]
    pub(crate) since: Option<String>,
    /// Read only events up to this time.
    #[arg(long, value_name = "TIME", help_heading = "Filters")]
    pub(crate) until: Option<String>,
    /// Fail on unreadable lines, members that gave no journal, or unproven rules.
    #[arg(long)]
    pub(crate) strict: bool,
    #[command(flatten)]
    pub(crate) reach: ConnectionArgs,
    #[command(flatten)]
    pub(crate) stores: StoreArgs,
    /// The journals of running members, downloaded on first use.
    #[arg(skip)]
    pub(crate) fetched: JournalCache,
    /// `since` and `until`, resolved.
    #[arg(skip)]
    pub(crate) times: WindowCache,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct WindowCache {
    /// When the reading began, by this machine's clock.
    began: OnceCell<Moment>,
    /// Resolved on first use, and again once `corrected_now` is known.
    window: RefCell<Option<Result<Window, String>>>,
    /// The corrected time of the download from running members, once their journals are read.
    corrected_now: OnceCell<Moment>,
    /// Set once the report is ended there. Later searches must not move it.
    horizon: OnceCell<Horizon>,
}

#[derive(Debug, Default)]
pub(crate) struct JournalCache(OnceCell<Result<RefCell<LiveJournals>, String>>);

/// The arguments that name a trace backend.
#[derive(Debug, Default, Args)]
pub(crate) struct StoreArgs {
    /// Query Jaeger at the URL of its UI, such as http://127.0.0.1:16686.
    #[arg(long, value_name = "URL", help_heading = "Backends")]
    jaeger: Option<String>,
    /// Query Tempo at the URL of its API, such as http://127.0.0.1:3200.
    #[arg(long, value_name = "URL", help_heading = "Backends")]
    tempo: Option<String>,
    /// Send this HTTP header, such as "Authorization: Bearer TOKEN"; repeatable.
    #[arg(long, value_name = "HEADER", help_heading = "Backends")]
    header: Vec<String>,
    /// The latest end of a search so far.
    #[arg(skip)]
    searched_until: Cell<Option<Moment>>,
    /// The newest time that Tempo's first search is known to show. A later search sees further, but
    /// does not add what the first one has missed.
    #[arg(skip)]
    shown_until: Cell<Option<Moment>>,
}

impl Input {
    /// Passes each record and each flaw to `each`. With `trace`, backends are searched only near
    /// that trace. If there is no record, prints the reason and leaves the exit status to the
    /// caller.
    ///
    /// # Errors
    /// A flag is invalid or selects nothing, or a backend's response is partial. A report on
    /// partial data would look complete.
    pub(crate) fn read(&self, trace: Option<u128>, each: Each<'_>) -> Result<(), String> {
        let mut scan = Scan::new(self, Reader::new())?;
        scan.records(trace, each)?;
        self.note_horizon();

        // A long trace may reach into the hidden time, but is too little evidence for a verdict on it.
        if scan.selected > 0
            && self.is_tempo_only()
            && let Some(reason) = self.hidden_window_reason()
        {
            return Err(reason);
        }
        if scan.selected == 0 && !scan.open_failed {
            if scan.selection.empty_reason().is_some() {
                return Err(scan.no_events_error());
            }
            let _ = writeln!(stderr(), "error: {}", scan.no_events_error());
        }
        scan.report_skipped(each);
        Ok(())
    }

    /// Passes each record to `take`, and prints warnings for the first flaws.
    ///
    /// # Errors
    /// As [`read`](Input::read), or there is no record, or a file cannot be opened. A report that
    /// lacks one member's file would be wrong without showing it.
    pub(crate) fn records(
        &self,
        trace: Option<u128>,
        take: &mut dyn FnMut(Record),
    ) -> Result<(), String> {
        let (mut scan, mut flaws) = (Scan::new(self, Reader::new())?, Flaws::default());
        scan.records(trace, &mut |read| read.map_or_else(|flaw| flaws.add(flaw), &mut *take))?;
        let not_found = (scan.selected == 0).then(|| scan.no_events_error());
        scan.finish(flaws, not_found)
    }

    /// Adds the records to `histories` with `add`. The window applies to corrected times.
    /// Fails like [`records`](Input::records).
    pub(crate) fn histories(
        &self,
        trace: Option<u128>,
        histories: &mut Histories,
        add: fn(&mut Histories, Record),
    ) -> Result<(), String> {
        self.scan_histories(Scan::new(self, Reader::new())?, trace, histories, add)
    }

    /// Like [`histories`](Input::histories), with the records after the [horizon](Input::horizon)
    /// too. It is for a command that lists records, and draws no conclusion from their absence.
    pub(crate) fn all_events(&self, histories: &mut Histories) -> Result<(), String> {
        let mut scan = Scan::new(self, Reader::new())?;
        scan.judges_silence = false;
        self.scan_histories(scan, None, histories, Histories::add)
    }

    fn scan_histories(
        &self,
        mut scan: Scan<'_>,
        trace: Option<u128>,
        histories: &mut Histories,
        add: fn(&mut Histories, Record),
    ) -> Result<(), String> {
        let flaws = self.collect(&mut scan, trace, histories, add)?;
        let not_found = (scan.selected == 0).then(|| scan.no_events_error());
        scan.finish(flaws, not_found)
    }

    /// Like [`histories`](Input::histories), and returns the agent spans of the same period. The
    /// input may have only one of the two. Fails like [`records`](Input::records).
    pub(crate) fn records_and_acts<T: AsMut<Histories>>(
        &self,
        target: &mut T,
        add: fn(&mut T, Record),
    ) -> Result<(Vec<Act>, Notes), String> {
        let mut scan = self.scan_agents(Reader::new().with_acts(), None)?;
        scan.subjects.push(TraceKind::HeartbeatGaps);
        let mut flaws = self.collect(&mut scan, None, target, add)?;
        let mut note = |read: Result<Record, Flaw>| read.map_or_else(|flaw| flaws.add(flaw), drop);
        self.stores.read_acts(self.range()?, &mut scan.reader, &mut note)?;
        let (mut acts, mut notes) = Notes::take_with_acts(&mut scan.reader);

        // Filter agent spans by time only. A request that no leader accepted names no group, and
        // the calling command assigns it to one.
        let mut period = Selection::new(self.window_of_acts(None)?, None, None);
        period.retain(&mut acts);
        period.retain_notes(&mut notes);
        if scan.selected == 0 {
            // Without elections, there is no group to assign them to.
            scan.selection.retain(&mut acts);
        }

        let not_found = (scan.selected == 0 && acts.is_empty()).then(|| scan.no_events_error());
        scan.finish(flaws, not_found).map(|()| (acts, notes))
    }

    /// Adds the records to `histories`, and returns notes with the states of workers. The input
    /// may have only one of the two. Fails like [`records`](Input::records).
    pub(crate) fn records_and_workers(&self, histories: &mut Histories) -> Result<Notes, String> {
        let mut scan = self.scan_agents(Notes::reader(), None)?;
        scan.subjects.push(TraceKind::WorkerStates);
        let flaws = self.collect(&mut scan, None, histories, Histories::add)?;
        let (_, notes) = Notes::take_with_acts(&mut scan.reader);

        // Workers alone suffice, unless the members' records are missing because of a filter.
        let is_filtered = scan.selection.empty_reason().is_some();
        let is_empty = scan.selected == 0 && (notes.workers.end().is_none() || is_filtered);
        let not_found = is_empty.then(|| scan.no_events_error());
        scan.finish(flaws, not_found).map(|()| notes)
    }

    /// Whether `--since` or `--until` was given.
    pub(crate) fn has_window(&self) -> bool {
        self.window().is_ok_and(|window| window != Window::default())
    }

    pub(crate) fn until(&self) -> Option<Moment> {
        self.window().ok()?.until
    }

    /// The time up to which a running member would have records in the input. Call it after reading.
    pub(crate) fn observed_until(&self) -> Moment {
        let asked = match self.horizon() {
            Some(horizon) => return horizon.at,
            None if self.files.is_empty() => self.searched_until(),
            None => self.wanted_until(),
        };

        // The part of a period that is still to come is no silence.
        asked.min(self.fetched_at().unwrap_or_else(|| self.began()))
    }

    /// Like `wanted_until`, or earlier if the backends were searched only near an old trace.
    fn searched_until(&self) -> Moment {
        let wanted = self.wanted_until();
        self.stores.searched_until.get().map_or(wanted, |searched| searched.min(wanted))
    }

    /// The earliest of `--until` and the clocks of the members that sent a journal, or else
    /// the time at which the reading began.
    fn wanted_until(&self) -> Moment {
        self.until().into_iter().chain(self.fetched_at()).min().unwrap_or_else(|| self.began())
    }

    /// The time up to which the journals of running members are complete, by their clocks.
    fn fetched_at(&self) -> Option<Moment> {
        let fetched = self.live().ok().and_then(|live| live.borrow().complete_until());
        self.times.corrected_now.get().copied().or(fetched)
    }

    /// The clock is read once, or the time that a slow search takes would count as silence.
    fn began(&self) -> Moment {
        *self.times.began.get_or_init(now)
    }

    /// Returns the members that sent no journal and have no records in another input. `scope`
    /// limits them to one cluster and group. Call it after reading.
    pub(crate) fn missing(&self, scope: Option<(&str, &str)>) -> Vec<MissingJournal> {
        let mut missing = self.live().map(|live| live.borrow().missing.clone()).unwrap_or_default();
        missing.retain(|it| scope.is_none_or(|(cluster, group)| it.is_in_group(cluster, group)));
        missing
    }

    /// Ends a text report with a line for each [missing](Input::missing) member.
    pub(crate) fn note_missing(
        &self,
        scope: Option<(&str, &str)>,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        self.missing(scope).iter().try_for_each(|missing| writeln!(out, "Note: {missing}."))
    }

    /// Warns of each [missing](Input::missing) member, for an output format without a place for it.
    pub(crate) fn warn_of_missing(&self) {
        self.missing(None).iter().for_each(|missing| warn(&missing.to_string()));
    }

    /// Adds the [missing](Input::missing) members to a JSON report, if members were asked.
    pub(crate) fn with_missing(&self, scope: Option<(&str, &str)>, mut report: Value) -> Value {
        if !self.addresses().is_empty() {
            report["missing_journals"] =
                self.missing(scope).iter().map(MissingJournal::to_json).collect();
        }
        report
    }

    /// Removes the first argument if it is a trace ID, names no file, and is not the only input.
    pub(crate) fn take_trace_id(&mut self) -> Option<u128> {
        let first =
            self.files.first().filter(|_| self.files.len() > 1 || self.stores.is_any_given())?;
        let id = first.to_str().filter(|_| !first.exists()).and_then(parse_trace_id)?;
        self.files.remove(0);
        Some(id)
    }

    /// Removes the first argument, as a task name, if it names no file and is not the only input.
    pub(crate) fn take_name(&mut self) -> Option<String> {
        let first =
            self.files.first().filter(|_| self.files.len() > 1 || self.stores.is_any_given())?;
        let name = first.to_str().filter(|name| *name != "-" && !first.exists())?.to_owned();
        self.files.remove(0);
        Some(name)
    }

    /// Returns the trace's URL in the Jaeger UI, or without `--jaeger` its ID.
    pub(crate) fn trace_link(&self, trace: u128) -> String {
        let id = format!("{trace:032x}");
        match self.stores.jaeger.as_deref().map(Store::jaeger) {
            Some(store) => format!("{}/trace/{id}", store.url()),
            None => id,
        }
    }

    /// Returns the arguments with which an admin command reaches a group, if a member was asked.
    pub(crate) fn target(&self, cluster: &str, group: &str) -> Option<Target> {
        let live = self.live().ok()?.borrow();
        let target = live.target_in(&format!("{cluster}/{group}"))?.clone();
        let group = match self.group {
            Some(_) => Some(untrusted_argument(group)?),
            None => target.group,
        };
        Some(Target { group, tls: self.reach.tls_flag(), ..target })
    }

    fn addresses(&self) -> Vec<String> {
        self.files.iter().filter_map(|file| live::address(file)).map(str::to_owned).collect()
    }

    fn paths(&self) -> Vec<PathBuf> {
        self.files.iter().filter(|file| live::address(file).is_none()).cloned().collect()
    }

    /// Returns the journals of running members. Only the first call downloads them.
    fn live(&self) -> Result<&RefCell<LiveJournals>, String> {
        self.fetched.0.get_or_init(|| self.fetch().map(RefCell::new)).as_ref().map_err(Clone::clone)
    }

    fn fetch(&self) -> Result<LiveJournals, String> {
        let addresses = self.addresses();
        if addresses.is_empty() {
            let unused = |flag| Err(format!("{flag} needs a running member: add its HOST:PORT"));
            return self.reach.given_flag().map_or_else(|| Ok(LiveJournals::default()), unused);
        }
        let (cluster, group) = (self.cluster.as_deref(), self.group.as_deref());
        let selection = Selection::new(Window::default(), cluster, group);
        let live = LiveJournals::fetch(&addresses, &self.reach, &selection)?;
        if live.journals.is_empty() && self.paths().is_empty() && !self.stores.is_any_given() {
            let lines = live.missing.iter().map(|missing| format!("\n  {missing}"));
            return Err(format!("no member gave a journal:{}", lines.collect::<String>()));
        }
        Ok(live)
    }

    fn window(&self) -> Result<Window, String> {
        self.times.window.borrow_mut().get_or_insert_with(|| self.resolve_window()).clone()
    }

    /// The time range of backend searches.
    fn range(&self) -> Result<Range, String> {
        let until = self.wanted_until();
        Ok(Range { from: self.window()?.since.unwrap_or(until.before(SINCE_DEFAULT)), until })
    }

    /// The time filter for agent spans, since a backend's traces may extend beyond the range.
    fn window_of_acts(&self, trace: Option<u128>) -> Result<Window, String> {
        let Range { from, until } = self.range()?;
        let queried = Window { since: Some(from), until: Some(until) };
        if self.files.is_empty() && trace.is_none() { Ok(queried) } else { self.window() }
    }
}

impl StoreArgs {
    fn is_any_given(&self) -> bool {
        self.jaeger.is_some() || self.tempo.is_some()
    }

    /// Searches each backend in `range`, or around `trace` if given. `each` gets the backend's URL,
    /// the searched range and one response.
    fn read(
        &self,
        subject: TraceKind<'_>,
        range: Range,
        trace: Option<u128>,
        each: &mut dyn FnMut(&str, Range, &[u8]),
    ) -> Result<(), String> {
        for store in self.given_stores() {
            let client = Client::new(&self.header)?;
            let range = match trace {
                Some(id) => range_around_trace(&store.trace(&client, id)?)
                    .ok_or_else(|| format!("the trace {id:032x} contains no election events"))?,
                None => range,
            };
            let shown = store.search(&client, subject, range, &mut |answer| {
                each(store.url(), range, answer);
            })?;
            self.add_search(range, shown);
        }
        Ok(())
    }

    fn read_acts(&self, range: Range, reader: &mut Reader, each: Each<'_>) -> Result<(), String> {
        for store in self.given_stores() {
            let client = Client::new(&self.header)?;
            let shown = store.search(&client, TraceKind::Agents, range, &mut |answer| {
                reader.read(store.url(), answer, each);
            })?;
            self.add_search(range, shown);
        }
        Ok(())
    }

    fn add_search(&self, range: Range, shown: Option<Moment>) {
        self.searched_until.set(self.searched_until.get().max(Some(range.until)));
        self.shown_until.set(self.shown_until.get().or(shown));
    }

    fn given_stores(&self) -> impl Iterator<Item = Store> + use<> {
        let jaeger = self.jaeger.as_deref().map(Store::jaeger);
        jaeger.into_iter().chain(self.tempo.as_deref().map(Store::tempo))
    }
}

pub(crate) fn warn(text: &str) {
    let _ = writeln!(stderr(), "warning: {text}");
}

/// Accepts 12 to 32 hex digits: Tempo drops leading zeros, and some IDs have only 64 bits.
fn parse_trace_id(text: &str) -> Option<u128> {
    let is_id = (12..=32).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_hexdigit());
    u128::from_str_radix(text, 16).ok().filter(|_| is_id)
}

/// Returns the time range of a trace's records, widened by [`TRACE_MARGIN`].
/// `answer` is the backend's response for that trace.
fn range_around_trace(answer: &[u8]) -> Option<Range> {
    let mut walls = Vec::new();
    Reader::new().read("a trace", answer, &mut |read| {
        walls.extend(read.ok().and_then(|record| record.wall));
    });
    let (first, last) = (walls.iter().min()?, walls.iter().max()?);
    Some(Range {
        from: Moment(*first).before(TRACE_MARGIN),
        until: Moment(*last).after(TRACE_MARGIN),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_judged_as_of_the_beginning_of_a_slow_search() {
        let input = Input::default();
        let range = input.range().expect("the default range");
        while now() == range.until {}

        input.stores.add_search(input.range().expect("the default range"), None);
        assert_eq!(input.observed_until(), range.until);
    }

    #[test]
    fn a_later_search_does_not_move_the_time_up_to_which_tempo_has_shown_spans() {
        let input = Input::default();
        let range = input.range().expect("the default range");
        let [first, later] = [30, 10].map(|ago| range.until.before(Duration::from_secs(ago)));

        for shown in [None, Some(first), Some(later)] {
            input.stores.add_search(range, shown);
        }
        assert_eq!(input.observed_until(), first);
    }
}
