//! The journal's writer thread: serializes queued events as JSON lines and writes them in batches.
//!
//! Two things are held back to save space: events that repeat, which become a count, and the
//! routine events of a job table's commits, which become a summary. The `push_*` methods append to
//! the batch's buffer.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::Serialize;

use super::report::{Fields, ReportLine};
use super::run::Run;
use super::sink::Sink;
use super::status::{Status, StatusLine};
use super::summary::{Summary, SummaryLine};
use super::{Entry, JOURNAL_VERSION, Shared};
use crate::host::clock::Anchor;
use crate::observe::job_table::Outcome;
use crate::observe::observer::repeats::{Output, RepeatFilter, Repeated};
use crate::observe::reports::{JobAttempt, MemberReport, Report};
use crate::raft::event::{Event, EventKind, Role};
use crate::raft::message::Identity;
use crate::raft::types::{Term, Time, nanos};

#[derive(Serialize)]
struct JournalLine<'a> {
    v: u64,
    #[serde(flatten)]
    body: Body<'a>,
    /// The wall-clock time of an event or a count, so that its line needs no `run` before it.
    #[serde(skip_serializing_if = "Option::is_none")]
    wall_unix_ns: Option<u64>,
}

#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Body<'a> {
    Run(Run),
    Event(&'a Event),
    Repeated(&'a Repeated),
    Dropped(u64),
}

/// Returns a `dropped` line, which records that `lost` entries are missing at its position.
pub(super) fn dropped_line(lost: u64) -> Vec<u8> {
    let line = JournalLine { v: JOURNAL_VERSION, body: Body::Dropped(lost), wall_unix_ns: None };
    let mut bytes = serde_json::to_vec(&line).unwrap_or_default();
    bytes.push(b'\n');
    bytes
}

/// The buffer capacity, in bytes, that is kept between batches.
pub(super) const BUFFER_KEPT: usize = 64 * 1024;

/// The lifetime of an anchor: the wall and monotonic clocks drift by some milliseconds an hour.
const ANCHOR_AGE_MAX: Duration = Duration::from_hours(1);
/// The deviation of the wall clock from the anchor's prediction at which a new anchor is taken.
const ANCHOR_ERROR_MAX: Duration = Duration::from_millis(100);

/// Writes batches until the journal is closed and the queue is empty. `shared` has the queue, the
/// count of entries `dropped` from it, and the requests for a flush or a *snapshot* (all lines so
/// far, for a download). `torn`: the file already ends within a line.
pub(super) fn run(shared: &Arc<Shared>, sink: impl Sink, torn: bool) {
    let _guard = ExitGuard(Arc::clone(shared));
    let mut writer = Writer::new(sink, torn);
    let mut batch = VecDeque::new();
    loop {
        // Wait for something to do, and take all of it, to write to the disk without the lock.
        let (flush_number, closed, dropped, snapshots) = {
            let mut state = shared.lock();
            while state.entries.is_empty()
                && state.dropped == 0
                && state.flushes_requested == state.flushes_done
                && state.snapshot_requests.is_empty()
                && !state.closed
            {
                state = shared.wake_writer.wait(state).unwrap_or_else(PoisonError::into_inner);
            }
            std::mem::swap(&mut batch, &mut state.entries);
            let snapshots = std::mem::take(&mut state.snapshot_requests);
            (state.flushes_requested, state.closed, std::mem::take(&mut state.dropped), snapshots)
        };

        let milestone = batch.iter().map(Entry::milestone).max().unwrap_or_default();
        let must_sync = flush_number > shared.lock().flushes_done;
        let written =
            writer.write(&mut batch, dropped, must_sync || closed || !snapshots.is_empty());

        // Every batch retries after a failure, so `written` is an error if lines are missing.
        let write_error = written.as_ref().err().map(ToString::to_string);
        *shared.write_error.lock() = write_error.clone().or_else(|| writer.sink.held_back_for());

        for requester in snapshots {
            let snapshot = writer.sink.snapshot();
            let write_error = write_error.clone();
            let _ = requester.send(snapshot.map(|snapshot| snapshot.with_write_error(write_error)));
        }

        let written = if must_sync { written.and_then(|()| writer.sink.sync()) } else { written };
        let mut state = shared.lock();
        if let Err(error) = written {
            if state.error.is_none() {
                let (file, error) = (shared.file.clone(), error.to_string());
                crate::host::logging::defer(move || {
                    tracing::error!(target: "hustings::journal", %file, %error, "the journal cannot be written");
                });
            }
            state.error = Some(error);
        }

        // Release the callers that wait for a flush, even after a failure.
        state.flushes_done = flush_number;
        state.written = state.written.max(milestone);
        shared.wake_flushers.notify_all();
        if closed && state.entries.is_empty() {
            return;
        }
    }
}

/// Releases callers that wait for a flush or a snapshot when the thread ends, even by a panic.
struct ExitGuard(Arc<Shared>);

impl Drop for ExitGuard {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        if std::thread::panicking() {
            state
                .error
                .get_or_insert_with(|| io::Error::other("the writer of the journal panicked"));
        }
        state.flushes_done = u64::MAX;
        state.snapshot_requests.clear();
        self.0.wake_flushers.notify_all();
    }
}

struct Writer<S> {
    sink: S,
    /// Whether the file may end within a line.
    torn: bool,
    /// The number of lost entries that no `dropped` line has recorded yet.
    missing: u64,
    clocks: fn() -> Anchor,
    /// The reading of both clocks that the newest `run` lines record.
    anchor: Option<Anchor>,
    /// The node starts whose `run` line has been written.
    runs: Vec<Arc<Identity>>,
    /// The identity that `push_run_once` saw last, which saves a search of `runs`.
    last: Option<Arc<Identity>>,
    buffer: Vec<u8>,
    repeats: RepeatFilter<()>,
    /// The summaries that are not written yet: at most one for each start of a node in a group.
    summaries: Vec<Summary>,
    /// The number of entries that `buffer` covers, including counted repeats.
    buffered: u64,
    /// The result of preparing the sink for this batch; `None` until the batch has a line.
    opened: Option<io::Result<()>>,
}

impl<S: Sink> Writer<S> {
    fn new(sink: S, torn: bool) -> Writer<S> {
        Writer {
            sink,
            torn,
            missing: 0,
            clocks: Anchor::now,
            anchor: None,
            runs: Vec::new(),
            last: None,
            buffer: Vec::new(),
            repeats: RepeatFilter::default(),
            summaries: Vec::new(),
            buffered: 0,
            opened: None,
        }
    }

    /// Writes the batch, with `dropped` lines for entries lost before and after it. `flush` also
    /// writes the events that are held back as possible repeats.
    fn write(&mut self, batch: &mut VecDeque<Entry>, dropped: u64, flush: bool) -> io::Result<()> {
        self.buffer.clear();
        self.buffered = 0;
        self.push_dropped(self.missing);

        let mut repeats = std::mem::take(&mut self.repeats);
        for entry in batch.drain(..) {
            match entry {
                Entry::Event(event) => {
                    self.push_summary_if(&event.who, |_| true);
                    // The summary of earlier events was written first, to keep the lines in order.
                    repeats.observe(&event, (), &mut |item| self.emit(&item));
                }
                Entry::Routine(event) => self.summarize(&event),
                // Reports bypass the repeat filter, so that they do not end a count.
                Entry::Report(report) => self.push_report(&report),
                Entry::Status(status) => self.push_status(&status),
            }
        }
        if flush || dropped > 0 {
            repeats.flush(&mut |item| self.emit(&item));
            std::mem::take(&mut self.summaries).iter().for_each(|it| self.push_summary(it));
        }
        self.repeats = repeats;
        self.push_dropped(dropped);

        let Some(opened) = self.opened.take() else { return Ok(()) };
        let written = opened.and_then(|()| self.sink.write_all(&self.buffer));
        self.buffer.shrink_to(BUFFER_KEPT);
        match &written {
            Ok(()) => {
                self.torn = false;
                self.missing = 0;
            }
            // The write may be partial: count the whole batch as lost, and repeat the `run` lines.
            Err(_) => {
                self.torn = true;
                self.missing += self.buffered + dropped;
                self.forget_runs();
            }
        }
        written
    }

    /// Rotates or reopens the sink before a batch's first line, so an empty batch never rotates it.
    fn prepare_sink(&mut self) {
        if self.opened.is_some() {
            return;
        }
        self.opened = Some(self.sink.reopen_if_needed().map(|reopened| {
            if let Some(torn) = reopened {
                self.torn = torn;
                self.forget_runs();
            }
        }));
        self.refresh_anchor();
        if self.torn {
            self.buffer.push(b'\n');
        }
    }

    /// Buffers what the repeat filter lets through: an event, or a count of repeats.
    fn emit(&mut self, output: &Output<'_, ()>) {
        match output {
            Output::Event(event, ()) => {
                self.buffered += 1;
                self.prepare_sink();
                self.push_run_once(&event.who);
                self.push_body(Body::Event(event), Some(event.at));
            }
            Output::Repeat(..) => {}
            Output::Count(repeated) => {
                self.buffered += repeated.events;
                self.prepare_sink();
                self.push_run_once(&repeated.who);
                self.push_body(Body::Repeated(repeated), Some(repeated.until));
            }
        }
    }

    fn push_report(&mut self, report: &MemberReport) {
        self.push_summary_if(&report.who, |summary| summary.attempt.is_some());
        if let Report::JobAttempt(attempt) = &report.content {
            return self.push_attempt(report, attempt);
        }

        self.buffered += 1;
        self.prepare_sink();
        let line = ReportLine(report, self.anchor());
        self.push_line(&line);
    }

    fn push_status(&mut self, status: &Status) {
        self.buffered += 1;
        self.prepare_sink();
        let line = StatusLine::of(status, self.anchor());
        self.push_line(&line);
    }

    /// Adds a job's attempt to the summary, so that it can share a line with its commit.
    fn push_attempt(&mut self, report: &MemberReport, attempt: &JobAttempt) {
        let summary = self.summary(&report.who, report.at, report.term);
        summary.at = report.at;
        summary.attempt = Some(Fields::of(report));

        // A success waits for the member's next line, which is usually that of its commit.
        self.push_summary_if(&report.who, |_| attempt.outcome != Outcome::Succeeded.code());
    }

    fn summarize(&mut self, event: &Event) {
        self.push_summary_if(&event.who, |summary| !summary.continues_with(event));
        self.summary(&event.who, event.at, event.term).add(event);

        // `hustings check` needs every commit, even if all members are killed next. One member's
        // line is enough, so only the leader writes at once.
        if event.role == Role::Leader && matches!(event.kind, EventKind::Committed { .. }) {
            self.push_summary_if(&event.who, |_| true);
        }
    }

    /// Returns the unwritten summary of `who`, and begins one if there is none.
    fn summary(&mut self, who: &Arc<Identity>, at: Time, term: Term) -> &mut Summary {
        let index = self.summaries.iter().position(|it| it.is_of(who)).unwrap_or_else(|| {
            self.summaries.push(Summary::new(who, at, term));
            self.summaries.len() - 1
        });
        &mut self.summaries[index]
    }

    /// Ends and buffers the unwritten summary of `who`, if there is one and it `is_due`.
    fn push_summary_if(&mut self, who: &Identity, is_due: impl Fn(&Summary) -> bool) {
        if let Some(index) = self.summaries.iter().position(|it| it.is_of(who) && is_due(it)) {
            let summary = self.summaries.swap_remove(index);
            self.push_summary(&summary);
        }
    }

    fn push_summary(&mut self, summary: &Summary) {
        self.buffered += 1;
        self.prepare_sink();
        let line = SummaryLine::of(summary, self.anchor());
        self.push_line(&line);
    }

    fn push_dropped(&mut self, lost: u64) {
        if lost > 0 {
            self.prepare_sink();
            self.push_body(Body::Dropped(lost), None);
        }
    }

    /// Replaces an outdated anchor, after which every node gets a new `run` line.
    fn refresh_anchor(&mut self) {
        let now = (self.clocks)();
        if self.anchor.is_none_or(|anchor| is_outdated(anchor, now)) {
            self.anchor = Some(now);
            self.forget_runs();
        }
    }

    fn forget_runs(&mut self) {
        self.runs.clear();
        self.last = None;
    }

    fn push_run_once(&mut self, who: &Arc<Identity>) {
        if self.last.as_ref().is_some_and(|last| Arc::ptr_eq(last, who)) {
            return;
        }
        self.last = Some(Arc::clone(who));
        let same = |known: &Arc<Identity>| {
            (&known.cluster, &known.group, known.instance())
                == (&who.cluster, &who.group, who.instance())
        };
        if !self.runs.iter().any(same) {
            self.runs.push(Arc::clone(who));
            let run = Run::new(who, self.anchor());
            self.push_body(Body::Run(run), None);
        }
    }

    fn anchor(&mut self) -> Anchor {
        *self.anchor.get_or_insert_with(self.clocks)
    }

    fn push_body(&mut self, body: Body<'_>, at: Option<Time>) {
        let wall = at.and_then(|at| self.anchor().wall(at).duration_since(UNIX_EPOCH).ok());
        self.push_line(&JournalLine { v: JOURNAL_VERSION, body, wall_unix_ns: wall.map(nanos) });
    }

    fn push_line(&mut self, line: &impl Serialize) {
        let start = self.buffer.len();
        // Cannot fail: lines have no maps with non-string keys, and writing to a `Vec` succeeds.
        if serde_json::to_writer(&mut self.buffer, line).is_err() {
            self.buffer.truncate(start);
            return;
        }
        self.buffer.push(b'\n');
    }
}

fn is_outdated(anchor: Anchor, now: Anchor) -> bool {
    let predicted = anchor.wall(now.at);
    let error = |a: SystemTime, b: SystemTime| a.duration_since(b).unwrap_or_default();
    let moved = error(now.wall, predicted).max(error(predicted, now.wall));
    now.at.since(anchor.at) >= ANCHOR_AGE_MAX || moved >= ANCHOR_ERROR_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    fn anchor(wall_ms: u64, at_ms: u64) -> Anchor {
        Anchor {
            wall: SystemTime::UNIX_EPOCH + Duration::from_millis(wall_ms),
            at: Time(at_ms * 1_000_000),
        }
    }

    #[test]
    fn an_anchor_expires_after_an_hour_or_when_the_wall_clock_is_set() {
        let read = anchor(1_000_000, 5_000);
        assert!(!is_outdated(read, anchor(1_060_000, 65_000)), "a minute later");
        assert!(!is_outdated(read, anchor(1_060_099, 65_000)), "slewed");
        assert!(is_outdated(read, anchor(1_060_100, 65_000)), "set forward");
        assert!(is_outdated(read, anchor(1_059_900, 65_000)), "set back");
        assert!(
            is_outdated(read, anchor(1_000_000 + 3_600_000, 5_000 + 3_600_000)),
            "an hour later"
        );
    }

    #[test]
    fn a_new_anchor_repeats_the_run_line() {
        use crate::raft::config::Config;
        use crate::raft::record::HardState;
        use crate::raft::types::{ClusterId, DiskId, NodeId, StartId};

        let name = NodeId::new("n1").expect("a name");
        let config = Config::new(ClusterId::new("test").expect("a name"), name.clone(), vec![name]);
        let who = Arc::new(Identity::of(
            &config,
            &HardState::new(DiskId(1), config.timing.promise_max),
            StartId(1),
        ));
        let sink = super::super::sink::WriterSink(Vec::new());
        let mut writer = Writer::new(sink, false);
        writer.clocks = || anchor(1_000_000, 5_000);
        let run_line = |writer: &mut Writer<_>| {
            writer.buffer.clear();
            writer.refresh_anchor();
            writer.push_run_once(&who);
            String::from_utf8(writer.buffer.clone()).expect("JSON")
        };
        assert!(run_line(&mut writer).contains("\"wall_unix_ns\":1000000000000"));
        assert_eq!(run_line(&mut writer), "", "the same clocks: it is known");
        writer.clocks = || anchor(2_000_000, 6_000);
        assert!(
            run_line(&mut writer).contains("\"wall_unix_ns\":2000000000000"),
            "somebody set the clock"
        );
    }
}
