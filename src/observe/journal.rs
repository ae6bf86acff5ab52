//! The journal: a diagnostic file (not Raft's log) with every event of a node as a line of JSON,
//! and a liveness report, or *sign of life*, every few seconds.
//!
//! Each line names its version and is one of four:
//!
//! ```text
//! {"v":2,"run":{"library":"0.2.0","cluster":"planner","group":"main","node":"n3",...,"wall_unix_ns":...,"at":...}}
//! {"v":2,"event":{"at":153204000,"sequence":7,"who":{...},"term":4,...,"kind":{"event":"term_advanced","from":3}},"wall_unix_ns":...}
//! {"v":2,"repeated":{"who":{...},"since":...,"until":...,"events":9240,"elections":[["quorum_unreachable",840]]},"wall_unix_ns":...}
//! {"v":2,"dropped":12}
//! ```
//!
//! A `run` line opens the output of one start of a node in a group: its `at` is the node's clock at
//! the wall-clock time beside it. The clocks are read again after an hour, and when the wall clock
//! was set by 100 ms or more. Every line but `dropped` names its node and its wall-clock time, so
//! that any slice of a journal can be read alone: a rotated file, the output of `tail` or `grep`.
//! `hustings_trace::Reader` reads journals.
//!
//! # Reports
//!
//! A member's report is a `run` with further fields.
//!
//! ```text
//! {"v":2,"run":{...,"start":"fa245a6eba009d64"},"alive":"leader","timeout_ms":150,"stall_ms":1,"peers":"n1=140 n2=silent","term":4}
//! {"v":2,"run":{...},"peer_lost":"n2","cause":"silent","silent_ms":201,"role":"leader","term":4}
//! {"v":2,"run":{...},"peer_regained":"n2","role":"leader","term":4}
//! {"v":2,"run":{...},"condition":"no_quorum","holds":true,"peers":"n1=tls n2=silent","text":"...","role":"follower","term":4}
//! {"v":2,"run":{...},"work_dropped":"drain_limit","work_term":4,"drain_limit_ms":10000,"role":"leader","term":4}
//! {"v":2,"run":{...},"work":"stalled","work_term":4,"silent_ms":32004,"role":"leader","in_term":4}
//! {"v":2,"run":{...},"work":"failed","work_term":4,"ran_ms":212,"failure":"exit","exit_status":3,"text":"exit status 3","role":"leader","in_term":4}
//! {"v":2,"run":{...},"handover":"failure","role":"leader","in_term":4}
//! {"v":2,"run":{...},"handover_from":"n1","reason":"failure","stalled":false,"role":"follower","in_term":4,"leader":"n1"}
//! ```
//!
//! | field | meaning | if absent |
//! |---|---|---|
//! | `start` | the `start_id` of the events, in hexadecimal | |
//! | `alive`, `role` | the node's role | |
//! | `leader` | the leader that it knows | itself if it leads, else none |
//! | `vote` | its vote in the term | the leader |
//! | `exclusive`, `working` | whether it holds the exclusive lease, and whether work runs | true if it leads |
//! | `idle` | why it would run no work as leader: `drained`, `witness` or `finished` | no such reason |
//! | `custom_transport` | whether the application supplies the transport | false |
//! | `interval_s` | the next sign of life is due within this time | 5 |
//! | `timeout_ms` | the smallest election timeout in force | |
//! | `stall_ms` | the longest delay of its timers since the previous sign of life | |
//! | `peers` | each with a round trip in microseconds, `ok`, or why it is lost, and with `non_voter`; the name alone if nothing is known. A leader that is in contact is left out | |
//! | `conditions` | the codes of the conditions that hold | none |
//!
//! A `run` line with `status` holds the application's status text. Thinning omits these lines.
//!
//! An idle member writes at most 0.3 MB an hour, with up to 60 groups: it lengthens the interval
//! between its signs of life, up to five minutes, to stay within that.
//!
//! ## Stops and failed starts
//!
//! A member records why it begins to stop as `stopping`, with the signal or the error in `text`.
//! The span is `raft.member.stopping`. A failing disk stops no member: it raises `storage_failed`.
//!
//! | `stopping` | meaning |
//! |---|---|
//! | `signal` | `hustings run` or a `Service` received a signal. |
//! | `shutdown` | The application asked for the stop. |
//! | `dropped` | The application dropped its last `Elector` or its `Service`. |
//! | `work_ended` | The work of `while_leader_until` returned. |
//! | `work_failed` | That work gave up or panicked. |
//! | `removed` | `hustings run` was removed from the cluster. |
//! | `duplicate_node` | Another process runs on a copy of the data directory. |
//! | `error` | Another error, such as an invalid job. |
//!
//! A member that cannot start records `start_failed`. The span is `raft.member.start_failed`.
//!
//! | `start_failed` | meaning |
//! |---|---|
//! | `transport` | The port cannot be used. |
//! | `storage` | The stored state cannot be used. |
//! | `certificate` | The certificate cannot be used. |
//! | `settings` | A setting is invalid, or conflicts with the data directory. |
//! | `error` | Another error, such as a missing command. |
//!
//! A failed start is written only if a member has used the data directory before, and no process
//! holds its lock. The line has the names that are stored in that directory. The same error is
//! written at most once a minute, and nothing is written if the file would have to rotate. Your own
//! observers do not get this report, except those given to `telemetry`.
//!
//! ## Requests
//!
//! A leader with a `Requests` writes `admission` whenever it begins or ceases to admit requests, or
//! has another reason to admit none. The span is `raft.requests.changed`.
//!
//! | `admission` | meaning |
//! |---|---|
//! | `admitted` | It admits requests. |
//! | `starting` | The old leader's lease or its own first health check has not ended. |
//! | `setting_up` | Its set-up runs. |
//! | `check_failing` | Its check fails with `error`. |
//! | `check_flapping` | The check's result has changed over six times without a pause of 30 s. |
//! | `stopping` | It waits for the open requests, in a handover or after a pause. |
//! | `paused` | An operator has paused the job `requests`. |
//! | `ended` | The job has ended, or has lost the lease. |
//!
//! While the check flaps, further changes are not written. Each sign of life of the leader repeats
//! the state as `requests`, and the error as `check_error`. So a reader knows the state after a
//! rotation, and learns when the flapping has ended. Thinning treats each state as a kind of line,
//! and omits changes only in the middle of a long loop.
//!
//! ## Facts for the remedies
//!
//! These fields are left out while they are empty. Releases before 0.3.0 have none of them.
//!
//! - `cannot_vote`, in a leader's sign of life: the voters in contact that would grant no vote.
//! - `journal_error`, in a sign of life: why the journal cannot be written. Until that ends, only
//!   spans and `/status` have it.
//! - `no_jobs`, in a sign of life: the group has a job table, and the member's application runs and
//!   declares no job.
//! - `in_progress`, in a condition: the jobs that were in progress each time that the work died or
//!   fell silent.
//! - `links`, in a condition: the broken links between followers, as `b=c` if `b` does not reach
//!   `c`.
//!
//! ## Jobs
//!
//! A run of a job takes two commits of the job table. The journal summarizes their events, as
//! `monitor/routine.rs` decides. Metrics, the `DEBUG` log and your own observers get every event.
//!
//! ```text
//! {"v":2,"run":{...},"jobs_term":1,"omitted":[312,324],"committed":19}
//! {"v":2,"run":{...},"jobs_term":1,"omitted":[325,336],"committed":20,"job":"report","due":"2026-12-28T11:32:08Z","attempt":1,"outcome":"succeeded","ran_ms":34}
//! ```
//!
//! | field | meaning |
//! |---|---|
//! | `jobs_term` | The member's term. The other fields appear where they apply. |
//! | `omitted` | The `sequence` of the first and of the last event that the line stands for. |
//! | `committed` | The index of the newest record that those events committed, in that term. |
//! | `job` and the fields after it | An attempt that has ended: `JobAttempt` in `reports.rs`. |
//!
//! A leader's sign of life has the number of its running continuous jobs as `continuous`, unless
//! that is 0.
//!
//! # Limits
//!
//! While no leader is known, elections that fail again in the same way are counted instead of
//! written: a `repeated` line reports the count once a minute, and before any other event. An
//! election that ends differently is written from its start. Reports are written at once, so they
//! may precede events that happened earlier.
//!
//! **It never blocks the driver.** Events go into a queue, and a dedicated thread writes them. If a
//! stalled disk fills the queue, further events are dropped, and a `dropped` line records how many
//! are missing there. An unbounded queue would avoid that gap, but could exhaust the service's
//! memory.
//!
//! **Its size is bounded.** At a quarter of the limit the file is rotated: it gets the suffix `.1`.
//! The earlier such file is thinned, compressed and added to the file with the suffix `.archive.gz`:
//! see [the formats](crate::guide::formats). Together they take at most [`BYTES_MAX`] by default,
//! plus one write batch, which reaches a few megabytes only after a disk stall.
//!
//! A file that was renamed, deleted or emptied, as by logrotate, is opened anew at the next event,
//! and the new one starts with a `run`. No signal is needed.
//!
//! A member serves its journal at `GET /journal`: see [the guide](crate::guide::http).

use std::collections::VecDeque;
use std::io::{self, Write};
use std::path::Path;
use std::thread::JoinHandle;
use std::time::Duration;

use self::sink::{RotatingFile, Sink, WriterSink};
use crate::host::debug::debug_in_one_line;
use crate::host::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc};
use crate::observe::observer::{InternalNotice, Notice, Observer, RoutineEvents};
use crate::observe::reports::{MemberReport, Report};
use crate::raft::event::Event;

pub use crate::observe::observer::repeats::Repeated;

mod archive;
mod files;
mod in_data_dir;
mod report;
mod run;
mod sink;
mod snapshot;
mod space;
mod status;
mod summary;
mod thinning;
mod writer;

pub(crate) use report::{line_len, takes_failed_start};
pub use run::Run;
#[cfg(feature = "grpc")]
pub(crate) use snapshot::Snapshot;
pub(crate) use snapshot::Source;
pub(crate) use space::Space;

/// The format version of the journal lines that are written. `hustings-trace` also reads
/// version 1.
pub(crate) const JOURNAL_VERSION: u64 = 2;
/// The default number of events that may wait to be written to a journal, not counting the batch
/// being written. The queue fills only while the disk stalls, and then takes a few megabytes.
pub(crate) const QUEUE_MAX: usize = 16 * 1024;
/// The default size limit of all files of a journal together, in bytes.
pub const BYTES_MAX: u64 = 128 * 1024 * 1024;
/// [`BYTES_MAX`] for the default journal of `hustings run`.
pub(crate) const IN_DATA_DIR_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The longest that dropping a journal waits for its disk.
const FINISH_MAX: Duration = Duration::from_secs(2);

/// An error from opening or writing a journal.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JournalError {
    /// The file could not be opened. Nothing was written.
    #[error("journal {file}: cannot open: {source}")]
    Open {
        /// The file.
        file: String,
        /// The I/O error.
        source: io::Error,
    },
    /// A write failed. Once writing works again, a `dropped` line records how much is missing.
    #[error("journal {file}: cannot write: {source}")]
    Write {
        /// The file.
        file: String,
        /// The I/O error.
        source: io::Error,
    },
}

impl JournalError {
    /// Returns a stable name for the kind of error, such as `journal_open`.
    #[must_use]
    pub fn code(&self) -> &'static str {
        match self {
            JournalError::Open { .. } => "journal_open",
            JournalError::Write { .. } => "journal_write",
        }
    }
}

/// An observer that writes every event and report as a line of JSON.
///
/// Clones share one file: register one as an observer, and keep one for [`Journal::flush`].
/// Dropping the last clone blocks until the queued entries are written. After two seconds it stops
/// waiting and logs an error.
#[derive(Clone)]
pub struct Journal {
    handle: Arc<Handle>,
    routine: Option<RoutineEvents>,
    statuses: status::Statuses,
}

debug_in_one_line!(Journal);

impl Journal {
    /// Opens or creates `path` for appending, with the size limit [`BYTES_MAX`]. A line that a
    /// crash truncated is terminated first, so that it does not corrupt the next.
    ///
    /// # Errors
    /// [`JournalError::Open`]; nothing was written.
    pub fn create(path: impl AsRef<Path>) -> Result<Journal, JournalError> {
        Journal::create_within(path, BYTES_MAX)
    }

    /// Like [`Journal::create`], with a size limit for the file, its rotated file and its archive.
    /// `u64::MAX` means no limit, for files that another program rotates.
    ///
    /// # Errors
    /// [`JournalError::Open`]; nothing was written.
    pub fn create_within(path: impl AsRef<Path>, bytes_max: u64) -> Result<Journal, JournalError> {
        let path = path.as_ref();
        let file = path.display().to_string();
        match RotatingFile::open(path, bytes_max) {
            Ok((opened, torn)) => Journal::start(file, opened, QUEUE_MAX, torn),
            Err(source) => Err(JournalError::Open { file, source }),
        }
    }

    /// Starts the default journal of `hustings run`. It touches no file before its first line.
    pub(crate) fn in_data_dir(space: Arc<Space>, bytes_max: u64) -> Result<Journal, JournalError> {
        let file = space.files.current.display().to_string();
        Journal::start(file, in_data_dir::InDataDir::new(space, bytes_max), QUEUE_MAX, false)
    }

    /// Returns a handle for downloads, which does not keep the journal open.
    pub(crate) fn source(&self) -> Source {
        Source(Arc::clone(&self.handle.shared))
    }

    /// Creates a journal that writes to `sink` on its own thread, queuing up to `queue_max` events.
    ///
    /// # Errors
    /// [`JournalError::Open`] if no thread could be started.
    pub fn to_writer(
        sink: impl Write + Send + 'static,
        queue_max: usize,
    ) -> Result<Journal, JournalError> {
        Journal::start("(a writer)".to_owned(), WriterSink(sink), queue_max, false)
    }

    fn start(
        name: String,
        sink: impl Sink,
        queue_max: usize,
        torn: bool,
    ) -> Result<Journal, JournalError> {
        let shared = Arc::new(Shared {
            file: name,
            queue_max: queue_max.max(1),
            state: Mutex::default(),
            wake_writer: Condvar::new(),
            wake_flushers: Condvar::new(),
            write_error: Arc::default(),
        });

        let thread = {
            let shared = Arc::clone(&shared);
            let run = move || writer::run(&shared, sink, torn);
            crate::host::clock::spawn_thread("hustings-journal", run)
        };

        match thread {
            Ok(thread) => Ok(Journal {
                handle: Arc::new(Handle { shared, thread: Some(thread) }),
                routine: None,
                statuses: status::Statuses::default(),
            }),
            Err(source) => Err(JournalError::Open { file: shared.file.clone(), source }),
        }
    }

    /// Blocks until all events observed so far are written and synced. Do not call it on the thread
    /// that runs the node's event loop.
    ///
    /// # Errors
    /// [`JournalError::Write`] if anything since the last flush could not be written.
    pub fn flush(&self) -> Result<(), JournalError> {
        let shared = &self.handle.shared;
        let mut state = shared.lock();
        state.flushes_requested += 1;
        let wanted = state.flushes_requested;
        shared.wake_writer.notify_one();
        while state.flushes_done < wanted {
            state = shared.wake_flushers.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        match state.error.take() {
            Some(source) => Err(JournalError::Write { file: shared.file.clone(), source }),
            None => Ok(()),
        }
    }

    fn push(&self, entry: impl FnOnce() -> Entry) {
        let shared = &self.handle.shared;
        let mut state = shared.lock();
        if state.entries.len() >= shared.queue_max {
            state.dropped += 1;
            return;
        }
        state.entries.push_back(entry());
        if state.entries.len() == 1 {
            shared.wake_writer.notify_one();
        }
    }
}

impl Observer for Journal {
    fn observe(&mut self, event: &Event) {
        match &self.routine {
            Some(routine) if routine.contains(event) => self.push(|| Entry::Routine(event.clone())),
            _ => self.push(|| Entry::Event(event.clone())),
        }
    }

    fn notice(&mut self, notice: &Notice) {
        match notice {
            Notice::Internal(InternalNotice::Report(report)) => {
                self.push(|| Entry::Report(report.clone()));
            }
            Notice::Internal(InternalNotice::Routine(events)) => {
                self.routine = Some(events.clone());
            }
            _ => {}
        }

        if let Some(status) = self.statuses.apply(notice) {
            self.push(|| Entry::Status(status));
        }
    }
}

/// The state that clones of a journal share. Dropping it stops the writer thread.
#[derive(Debug)]
struct Handle {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        let shared = &self.shared;
        let mut state = shared.lock();
        state.closed = true;
        shared.wake_writer.notify_one();
        let waited =
            shared.wake_flushers.wait_timeout_while(state, FINISH_MAX, |state| !state.has_ended());
        let ended = waited.unwrap_or_else(PoisonError::into_inner).0.has_ended();
        if !ended {
            tracing::error!(
                target: "hustings::journal", file = %shared.file,
                "the disk of the journal still hangs after {FINISH_MAX:?}: its last events may be missing"
            );
            return;
        }
        if let Some(thread) = self.thread.take() {
            // Only the sink can panic, and no caller is left to report that to.
            let _ = thread.join();
        }
    }
}

#[derive(Debug)]
struct Shared {
    file: String,
    queue_max: usize,
    /// Locked only for a push or a swap, never during I/O, because the driver locks it too.
    state: Mutex<State>,
    wake_writer: Condvar,
    wake_flushers: Condvar,
    /// The error of the latest write, while the disk lacks lines.
    write_error: Arc<Mutex<Option<String>>>,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

#[derive(Debug)]
enum Entry {
    Event(Event),
    Routine(Event),
    Report(Box<MemberReport>),
    Status(status::Status),
}

/// A point in a member's life up to which its journal is written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Milestone {
    #[default]
    Nothing,
    Start,
    StopReason,
}

impl Entry {
    fn milestone(&self) -> Milestone {
        match self {
            Entry::Report(report) if matches!(report.content, Report::Stopping(_)) => {
                Milestone::StopReason
            }
            _ => Milestone::Start,
        }
    }
}

#[cfg(feature = "service")]
impl Source {
    /// Blocks until the journal is written up to `milestone`, or for `limit`.
    pub(crate) fn wait_for(&self, milestone: Milestone, limit: Duration) {
        let is_behind = |state: &mut State| state.written < milestone && !state.has_ended();
        drop(self.0.wake_flushers.wait_timeout_while(self.0.lock(), limit, is_behind));
    }
}

#[derive(Debug, Default)]
struct State {
    entries: VecDeque<Entry>,
    /// The entries dropped after `entries`: a full queue stays full until it is taken whole.
    dropped: u64,
    flushes_requested: u64,
    flushes_done: u64,
    snapshot_requests: Vec<mpsc::Sender<io::Result<snapshot::Snapshot>>>,
    error: Option<io::Error>,
    closed: bool,
    written: Milestone,
}

impl State {
    /// Whether the writer thread has exited. Its `ExitGuard` sets `flushes_done` to `u64::MAX`.
    fn has_ended(&self) -> bool {
        self.flushes_done == u64::MAX
    }
}
