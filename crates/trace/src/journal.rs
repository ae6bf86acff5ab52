//! Converts the lines of a member's journal to records, and emits each through `Processes` for the
//! process that wrote it. Journal versions 1 and 2 differ in the names of some fields.
//!
//! A line is a JSON object such as `{"v":2,"event":{...}}`. It holds an `event`, a count of
//! `repeated` or `dropped` events, or a `run`, which names a process and gives its wall-clock time.

mod kind;

use std::collections::HashMap;
use std::time::Duration;

use super::fact::{Fact, OmittedAttempts, Role};
use super::name::Names;
use super::place::Place;
use super::processes::{KEPT_MAX, Processes};
use super::value::{Fields, Value};
use super::{Each, Flaw, LogId, Record, State, Who, ids, report};
use hustings::internal::reports::{AT_TERM, IN_TERM, JOBS_TERM, TERM};
use kind::KindReader;

const VERSIONS: [u64; 2] = [1, 2];
/// A report has its term under one of these keys.
const REPORT_TERMS: [&str; 3] = [TERM, IN_TERM, AT_TERM];
/// The most unanswered vote requests that `kind.rs` remembers for a process.
const PENDING_VOTES_MAX: usize = 64;
const UNKNOWN: &str = "is a journal line with a missing field, or of a kind that this release does \
                       not know: use the original file, or a newer hustings";
const INVALID_TRACE: &str = "has an invalid trace id or span id in `election`, so that election's \
                             trace is unknown: use the original file";

#[derive(Debug, Default)]
pub(super) struct Journal {
    /// Wall clock minus monotonic clock, per process. Keys omit `start`, the random process id,
    /// which a `run` line may lack.
    offsets: HashMap<Who, i128>,
}

/// The fields that all events have, except `who`.
struct Event<'a> {
    /// The monotonic time, in nanoseconds.
    at: u64,
    wall: Option<u64>,
    sequence: u64,
    term: u64,
    role: &'a str,
    leader: Option<&'a str>,
    voted_for: Option<&'a str>,
}

struct LineParser<'r> {
    offsets: &'r mut HashMap<Who, i128>,
    names: &'r mut Names,
    processes: &'r mut Processes,
    place: &'r Place,
    on_record: Each<'r>,
}

impl Journal {
    /// Parses one line. `names` interns strings, and `place` is the file and the line number.
    pub(super) fn read_line(
        &mut self,
        names: &mut Names,
        processes: &mut Processes,
        place: &Place,
        text: &[u8],
        on_record: Each<'_>,
    ) -> Result<(), Flaw> {
        // Validating UTF-8 once per line is much faster than once per string.
        let text = std::str::from_utf8(text).map_err(|_| place.flaw("is not UTF-8 text"))?;
        let mut parser =
            LineParser { offsets: &mut self.offsets, names, processes, place, on_record };

        let line: Fields<'_> = serde_json::from_str(text).map_err(|error| place.no_json(&error))?;
        let version = line.number("v").ok_or_else(|| place.unknown())?;
        if !VERSIONS.contains(&version) {
            let reason =
                format!("has journal version {version}, but this release reads only 1 and 2");
            return Err(place.flaw(reason));
        }
        parser.line(&line).ok_or_else(|| place.flaw(UNKNOWN))
    }
}

impl LineParser<'_> {
    /// Reads any line. Like all methods here, it returns `None` if the line is malformed or unknown.
    fn line(&mut self, line: &Fields<'_>) -> Option<()> {
        let part = |key| line.get(key)?.fields();
        let wall = line.number("wall_unix_ns");
        if let Some(event) = part("event") {
            self.event_line(event, wall)
        } else if let Some(run) = part("run") {
            self.run_line(line, run)
        } else if let Some(repeated) = part("repeated") {
            self.repeated_events_line(repeated, wall)
        } else {
            self.dropped(line.number("dropped")?);
            Some(())
        }
    }

    fn event_line(&mut self, fields: &Fields<'_>, wall: Option<u64>) -> Option<()> {
        let event = Event {
            at: fields.number("at")?,
            wall,
            sequence: fields.number("sequence")?,
            term: fields.number("term")?,
            role: fields.text("role")?,
            leader: fields.text("leader"),
            voted_for: fields.text("voted_for"),
        };
        self.select(fields.get("who")?.fields()?, None)?;
        self.event(&event, fields.get("kind")?.fields()?)
    }

    /// Reads a line whose `run` names the process and the time. Its other fields give its kind.
    fn run_line(&mut self, line: &Fields<'_>, run: &Fields<'_>) -> Option<()> {
        let wall = run.number("wall_unix_ns")?;
        let at = run.number("at")?;
        self.select(run, Some(i128::from(wall) - i128::from(at)))?;

        if let Some(term) = line.number(JOBS_TERM) {
            self.job_line(line, term, wall, at)
        } else if line.get("thinned").is_some() {
            self.thinned_range_line(line, wall, at)
        } else if let Some(status) = line.text("status") {
            let status = (!status.is_empty()).then(|| status.into());
            self.emit(Some(wall), Some(at), Fact::CollectiveState { status, members: [].into() });
            Some(())
        } else if let Some(term) = REPORT_TERMS.into_iter().find_map(|key| line.number(key)) {
            self.report(line, term, wall, at)
        } else {
            // A header only relates the two clocks, and gives no record.
            Some(())
        }
    }

    /// Reads a report, such as a sign of life, a condition or a lost peer.
    fn report(&mut self, line: &Fields<'_>, term: u64, wall: u64, at: u64) -> Option<()> {
        let state = report::state(line, &self.processes.current()?.who.node, self.names)?;
        match report::of_line(line, Some(&state), self.names) {
            Some(fact) => self.emit_report(fact, term, Some(state), wall, at),
            // Later releases may add kinds of report with this key, which readers must skip.
            None if line.number(AT_TERM).is_some() => {}
            None => return None,
        }
        Some(())
    }

    /// Reads the summary of repetitive events that the writer has omitted.
    fn repeated_events_line(&mut self, fields: &Fields<'_>, wall: Option<u64>) -> Option<()> {
        self.select(fields.get("who")?.fields()?, None)?;
        let count = |pair: &Value<'_>| match pair.list() {
            [outcome, count] => Some((self.names.get(outcome.text()?), count.number()?)),
            _ => None,
        };
        let elections = fields.list("elections").iter().filter_map(count).collect();

        let fact = Fact::Repeated { events: fields.number("events")?, elections };
        self.emit(wall, fields.number("until"), fact);
        Some(())
    }

    fn dropped(&mut self, events: u64) {
        // Events dropped before the first line belong to no known process.
        if self.processes.current().is_some() {
            self.emit(None, None, Fact::Dropped { events });
        }
    }

    /// Reads a line with routine commits of a job table, an attempt of a job, or both. `omitted`
    /// has the first and the last sequence number of the events that the line replaces.
    fn job_line(&mut self, line: &Fields<'_>, term: u64, wall: u64, at: u64) -> Option<()> {
        if let [first, last] = line.list("omitted") {
            let first = first.number()?;
            let last = last.number().filter(|last| first <= *last)?;
            let committed = line.number("committed").map(|index| LogId { term, index });
            let record =
                self.record(Some(wall), Some(at), Fact::RoutineCommits { first, committed });
            let record = Record { sequence: Some(last), term: Some(term), ..record };
            self.processes.emit(record, self.on_record);
        }

        if line.get("job").is_some() {
            let fact = report::of_line(line, None, self.names)?;
            self.emit_report(fact, term, None, wall, at);
        }
        Some(())
    }

    /// Reads a line that stands for a thinned range: repeated lines that the journal has dropped.
    fn thinned_range_line(&mut self, line: &Fields<'_>, wall: u64, at: u64) -> Option<()> {
        let range = |key| match line.list(key) {
            [first, last] => {
                first.number().zip(last.number()).filter(|(first, last)| first <= last)
            }
            _ => None,
        };
        let (first_term, term) = range("terms")?;
        let (first, sequence) = range("omitted").unzip();

        for loss in line.list("losses") {
            let fact = report::of_line(loss.fields()?, None, self.names)?;
            self.emit_report(fact, term, None, wall, at);
        }

        let jobs = line.list("attempts").iter().filter_map(|sums| self.attempts(sums.fields()?));
        let fact = Fact::Thinned {
            jobs: jobs.collect(),
            is_folded: false,
            first: first.unwrap_or(0),
            lasted: Duration::from_nanos(line.number("lasted_ns")?.min(wall)),
            failures: line.number("failures")?,
            restarts: line.number("restarts")?,
            is_steady: line.text("thinned")? == "steady",
            incomplete_from: line.flag("lacks_events")?.then_some(first_term),
            committed: line.number("committed").map(|index| LogId { term, index }),
        };
        let record =
            Record { sequence, term: Some(term), ..self.record(Some(wall), Some(at), fact) };
        self.processes.emit(record, self.on_record);
        Some(())
    }

    fn attempts(&mut self, sums: &Fields<'_>) -> Option<OmittedAttempts> {
        Some(OmittedAttempts {
            job: self.names.get(sums.text("job")?),
            succeeded: sums.number("succeeded")?,
            failed: sums.number("failed")?,
            gave_up: sums.number("gave_up")?,
            missed: sums.number("missed")?,
        })
    }

    fn event(&mut self, event: &Event<'_>, fields: &Fields<'_>) -> Option<()> {
        let process = self.processes.current()?;
        let mut fact = KindReader { event, fields, names: self.names, process }.fact();
        if let Fact::LeaderKnown { trace_id, .. } = &mut fact {
            *trace_id = self.election_trace(fields).map(Box::new);
        }

        let state = Role::of(event.role).map(|role| State {
            role,
            leader: event.leader.map(|name| self.names.get(name)),
            voted_for: event.voted_for.map(|name| self.names.get(name)),
        });
        let record = Record {
            sequence: Some(event.sequence),
            term: Some(event.term),
            state,
            ..self.record(event.wall, Some(event.at), fact)
        };
        self.processes.emit(record, self.on_record);
        Some(())
    }

    /// Reads the trace id from the W3C `traceparent` of an election. Returns `None` unless the
    /// trace is sampled, because only then can it be looked up.
    fn election_trace(&mut self, fields: &Fields<'_>) -> Option<u128> {
        const SAMPLED: u128 = 1;

        // The context is empty if the leader sent none.
        let context = fields.get("election").filter(|context| context.text() != Some(""))?;
        let Some((trace_id, flags)) = context.text().and_then(ids::traceparent) else {
            (self.on_record)(Err(self.place.flaw(INVALID_TRACE)));
            return None;
        };
        (flags & SAMPLED != 0).then_some(trace_id)
    }

    fn emit_report(&mut self, fact: Fact, term: u64, state: Option<State>, wall: u64, at: u64) {
        let record = Record { term: Some(term), state, ..self.record(Some(wall), Some(at), fact) };
        self.processes.emit(record, self.on_record);
    }

    fn emit(&mut self, wall: Option<u64>, local: Option<u64>, fact: Fact) {
        self.processes.emit(self.record(wall, local, fact), self.on_record);
    }

    fn record(&self, wall: Option<u64>, local: Option<u64>, fact: Fact) -> Record {
        Record { local, ..self.processes.record(wall, fact, self.place.source(None)) }
    }

    /// Selects the process named in a `who` or `run` object. A `run` also gives the clock `offset`.
    fn select(&mut self, fields: &Fields<'_>, offset: Option<i128>) -> Option<()> {
        let hex = |key| u128::from_str_radix(fields.text(key)?, 16).ok();
        let mut name = |key| Some(self.names.get(fields.text(key)?));
        let (cluster, group, node) = (name("cluster")?, name("group")?, name("node")?);
        let incarnation = fields.number("incarnation")?;

        // The process id is `start` in a `run`, `start_id` in an event, and `life` in version 1.
        let start = hex("start").and_then(|start| u64::try_from(start).ok());
        let start = start.or_else(|| fields.number("start_id")).or_else(|| fields.number("life"));
        let who =
            Who { cluster, group, founding: None, node, incarnation, disk: hex("disk"), start };
        let hash = fields.number("cluster_hash").unwrap_or(0);

        // A journal has no OpenTelemetry resource, and so neither an instance nor an environment.
        let is_same = self.processes.select(who, hash, (None, None), self.on_record);
        let process = self.processes.current()?;
        if is_same && offset.is_none() {
            return Some(());
        }

        if self.offsets.len() >= KEPT_MAX {
            self.offsets.clear();
        }
        let key = Who { start: None, ..Who::clone(&process.who) };
        process.offset = offset.or_else(|| self.offsets.get(&key).copied());
        self.offsets.extend(offset.map(|offset| (key, offset)));
        Some(())
    }
}
