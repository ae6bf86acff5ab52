//! The thread that writes hard states, so that no heartbeat waits for a slow disk. Results return
//! to the event loop as `Mail`.
//!
//! `Storage::save` makes a state durable, and the core is notified at once. `Storage::settle` later
//! writes a redundant second copy. While nothing is written, `Storage::verify` checks that the
//! files still exist and that the disk accepts writes. The thread also stores whether the member is
//! drained.
//!
//! The code is async only so that the simulator can run it. There, `after_blocking_call` waits for
//! as long as a storage call would have taken. On a real clock it does nothing.

use std::collections::BTreeMap;
use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{Notify, mpsc, oneshot};

use super::command::DrainChange;
use super::disk_check::DiskCheck;
use super::mailbox::{Mail, MailSender};
use crate::host::clock::Clock;
use crate::host::panics::panic_message;
use crate::host::secrets::without_passwords;
use crate::host::storage::{
    CANNOT_START_OVER, SEPARATE_GROUPS_MAX, Storage, StorageError, recover_all,
};
use crate::member::work::watchdog::{self, Watched};
use crate::raft::config::Config;
use crate::raft::event::WriteId;
use crate::raft::node::Input;
use crate::raft::record::HardState;
use crate::raft::types::{GroupId, Time};

/// After this many batches in a row, [`Storage::settle`] is called even if more writes wait.
const UNSETTLED_MAX: usize = 16;

/// The second copy is delayed by as long as the save took, and at least by this. A node that has
/// voted or won writes again in a moment, and that write must not queue behind the copy.
const COPY_DELAY_MIN: Duration = Duration::from_millis(5);

/// The minimum time from the start of a large batch to the next, so that more writes share a sync.
const BATCH_DELAY: Duration = Duration::from_millis(8);

/// The idle time after which [`Storage::verify`] is called.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// The timeout of [`Storage::settle`] and [`Storage::verify`]. The core times only its own writes.
const HANG_MAX: Duration = Duration::from_secs(10);

/// A shutdown waits this long for a write, and then abandons the thread.
const FINISH_MAX: Duration = Duration::from_secs(2);

/// A request to store one group's hard state.
#[derive(Debug)]
pub(super) struct Job {
    /// The group's index in the driver. The storage knows the group by `id`.
    pub(super) group: usize,
    pub(super) id: GroupId,
    pub(super) write: WriteId,
    pub(super) state: HardState,
    /// Use `Storage::start_over`, which writes a new file, as is needed after a failed write.
    pub(super) afresh: bool,
    /// No write has failed, so a storage that cannot start over may save the state instead.
    pub(super) is_intact: bool,
}

/// A queued job. Its completion is always reported, even if the thread dies.
#[derive(Debug)]
struct Queued {
    id: GroupId,
    state: HardState,
    afresh: bool,
    is_intact: bool,
    completion: Completion,
}

/// Reports a write's result to its core. If it is dropped unanswered, it reports a failure.
#[derive(Debug)]
struct Completion {
    group: usize,
    write: WriteId,
    mail: MailSender,
    answered: bool,
}

impl Completion {
    fn answer(&mut self, error: Option<&str>) {
        let input = match error {
            None => Input::Persisted(self.write),
            Some(error) => Input::PersistFailed(self.write, error.to_owned()),
        };
        self.answered = true;
        self.mail.send(Mail::Input(self.group, input));
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        if !self.answered {
            self.answer(Some("the writer thread has ended"));
        }
    }
}

/// Queues jobs for the thread. When this is dropped, the thread finishes them and ends.
#[derive(Debug)]
pub(super) struct Writer {
    jobs: mpsc::UnboundedSender<Queued>,
    drains: mpsc::UnboundedSender<DrainChange>,
    wake: Arc<Notify>,
    ended: oneshot::Receiver<()>,
    clock: Clock,
}

/// The thread's end of the channels of a [`Writer`].
struct Queue {
    waiting: mpsc::UnboundedReceiver<Queued>,
    drains: mpsc::UnboundedReceiver<DrainChange>,
    wake: Arc<Notify>,
}

/// The reason why the idle thread wakes.
enum Wakeup {
    Job(Queued),
    /// A drain is queued, or a check of the storage was requested.
    Verify,
    /// The [`Writer`] is gone.
    Closed,
}

impl Queue {
    fn save_drains(&mut self, storage: &mut dyn Storage, mail: &MailSender) {
        while let Ok(change) = self.drains.try_recv() {
            let saved = catch_error(|| storage.save_drained(change.drained));
            mail.send(Mail::DrainSaved(change, saved));
        }
    }
}

impl Writer {
    /// Starts the thread, which first recovers every group's state.
    pub(super) async fn start(
        storage: Box<dyn Storage>,
        configs: Vec<Config>,
        mail: MailSender,
        clock: Clock,
    ) -> Result<(Writer, Vec<HardState>), StorageError> {
        let (jobs, waiting) = mpsc::unbounded_channel();
        let wake = Arc::new(Notify::new());
        let (drains, unsaved) = mpsc::unbounded_channel();
        let queue = Queue { waiting, drains: unsaved, wake: wake.clone() };

        let (recovered, states) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let thread_clock = clock.clone();
        let body = async move {
            serve(storage, &configs, recovered, queue, &mail, &thread_clock).await;
            // The storage is dropped, and its lock with it.
            let _ = end.send(());
        };
        let spawned = clock.thread("hustings-writer", body);
        spawned.map_err(|error| StorageError::Other(error.to_string()))?;

        let states = states
            .await
            .map_err(|_| StorageError::Other("the writer thread has ended".into()))??;
        Ok((Writer { jobs, drains, wake, ended, clock }, states))
    }

    /// Queues a state. The answer comes as [`Input::Persisted`] or [`Input::PersistFailed`].
    pub(super) fn write(&self, job: Job, mail: &MailSender) {
        let Job { group, id, write, state, afresh, is_intact } = job;
        let completion = Completion { group, write, mail: mail.clone(), answered: false };
        // If the send fails, the dropped completion reports the failure.
        let _ = self.jobs.send(Queued { id, state, afresh, is_intact, completion });
    }

    /// Queues a drain or an undrain. The answer comes as [`Mail::DrainSaved`].
    pub(super) fn write_drained(&self, change: DrainChange) {
        let _ = self.drains.send(change);
        self.wake.notify_one();
    }

    /// Requests a [`Storage::verify`] as soon as no write is queued.
    pub(super) fn verify_now(&self) {
        self.wake.notify_one();
    }

    /// Waits up to [`FINISH_MAX`] for the thread to release the storage. Returns whether it has.
    pub(super) async fn finish(self) -> bool {
        drop(self.jobs);
        let ended = self.clock.timeout(FINISH_MAX, self.ended).await.is_some();
        if !ended {
            crate::host::logging::defer(|| {
                tracing::error!(
                    target: "hustings::storage",
                    "a write still hangs after {FINISH_MAX:?}: shutting down without waiting for it or closing the storage"
                );
            });
        }
        ended
    }
}

/// The thread's body: recovers the states, and then saves batches until the [`Writer`] is gone.
async fn serve(
    mut storage: Box<dyn Storage>,
    configs: &[Config],
    recovered: oneshot::Sender<Result<Vec<HardState>, StorageError>>,
    mut queue: Queue,
    mail: &MailSender,
    clock: &Clock,
) {
    let states = catch_unwind(AssertUnwindSafe(|| recover_all(&mut *storage, configs, clock)));
    let states = states.unwrap_or_else(|panic| {
        let message = without_passwords(&panic_message(&*panic));
        Err(StorageError::Other(format!("the storage failed in recovery: {message}")))
    });
    clock.after_blocking_call().await;
    let failed = states.is_err();
    if recovered.send(states).is_err() || failed {
        return;
    }

    // The write of the recovery has no id, so 0 stands for it.
    let mut latest = LatestWrites {
        writes: (0..configs.len()).map(|group| (group, WriteId(0))).collect(),
        hang_max: configs.iter().map(|config| config.storage_stall).fold(HANG_MAX, Duration::max),
    };
    latest.check(|| storage.settle(), SETTLE_FAILED, mail, clock).await;

    let mut waiting = next_job(&mut *storage, &mut queue, &latest, mail, clock).await;
    // The number of batches saved since the second copy was last written.
    let mut unsettled = 0;
    while let Some(first) = waiting {
        let others = std::iter::from_fn(|| queue.waiting.try_recv().ok());
        let begun = clock.now();
        let jobs = std::iter::once(first).chain(others);
        let saved = save(&mut *storage, jobs, || latest.watch(mail, clock), clock).await;
        let took = clock.now().since(begun);
        latest.writes.extend(saved.iter().map(|completion| (completion.group, completion.write)));

        // Sleep after a large batch, so that more writes gather and share the next sync.
        if saved.len() > SEPARATE_GROUPS_MAX {
            clock.timeout_on_thread(BATCH_DELAY.saturating_sub(took), pending::<()>()).await;
        }
        queue.save_drains(&mut *storage, mail);

        // A write that comes soon goes before the second copy: see `COPY_DELAY_MIN`.
        unsettled += 1;
        waiting = queue.waiting.try_recv().ok();
        if waiting.is_none() {
            let delay = took.max(COPY_DELAY_MIN);
            waiting = clock.timeout_on_thread(delay, queue.waiting.recv()).await.flatten();
        }

        if waiting.is_none() || unsettled >= UNSETTLED_MAX {
            latest.check(|| storage.settle(), SETTLE_FAILED, mail, clock).await;
            unsettled = 0;
            if waiting.is_none() {
                waiting = next_job(&mut *storage, &mut queue, &latest, mail, clock).await;
            }
        }
    }

    drop(storage);
    clock.after_blocking_call().await;
}

/// Waits for something to write, and verifies the storage meanwhile. Returns `None` at shutdown.
async fn next_job(
    storage: &mut dyn Storage,
    queue: &mut Queue,
    latest: &LatestWrites,
    mail: &MailSender,
    clock: &Clock,
) -> Option<Queued> {
    loop {
        let wakeup = async {
            tokio::select! {
                biased;
                () = queue.wake.notified(), if queue.waiting.is_empty() => Wakeup::Verify,
                job = queue.waiting.recv() => job.map_or(Wakeup::Closed, Wakeup::Job),
            }
        };
        match clock.timeout_on_thread(IDLE_MAX, wakeup).await {
            Some(Wakeup::Job(job)) => return Some(job),
            Some(Wakeup::Closed) => return None,
            Some(Wakeup::Verify) | None => {}
        }

        queue.save_drains(storage, mail);
        let began = clock.now();
        latest.check(|| storage.verify(), VERIFY_FAILED, mail, clock).await;
        mail.send(Mail::DiskCheck(DiskCheck::Took(clock.now().since(began))));
    }
}

/// Saves all jobs in one batch, so that many groups share a sync, and reports their completions. Up
/// to `SEPARATE_GROUPS_MAX` groups have a file each, so they start over one by one and fail
/// independently. More groups share a file, and start over together.
async fn save(
    storage: &mut dyn Storage,
    jobs: impl Iterator<Item = Queued>,
    watch: impl Fn() -> Arc<HangWatch>,
    clock: &Clock,
) -> Vec<Completion> {
    let mut answered = Vec::new();
    let (afresh, together): (Vec<Queued>, Vec<Queued>) = jobs.partition(|job| job.afresh);
    let afresh = match afresh.len() {
        ..=SEPARATE_GROUPS_MAX => afresh.into_iter().map(|job| vec![job]).collect(),
        _ => vec![afresh],
    };

    for batch in afresh.into_iter().chain([together]).filter(|batch| !batch.is_empty()) {
        let afresh = batch.iter().any(|job| job.afresh);
        let is_intact = batch.iter().all(|job| job.is_intact);
        let (mut completions, states): (Vec<_>, Vec<_>) =
            batch.into_iter().map(|job| (job.completion, (job.id, job.state))).unzip();
        let write =
            || if afresh { start_over(storage, &states, is_intact) } else { storage.save(&states) };
        let running = watch();
        let error = catch_error(write).err();
        drop(running);
        clock.after_blocking_call().await;

        for completion in &mut completions {
            completion.answer(error.as_deref());
        }
        answered.extend(completions);
    }
    answered
}

/// Rewrites the states. A new disk id must be stored even by a storage that cannot start over.
fn start_over(
    storage: &mut dyn Storage,
    states: &[(GroupId, HardState)],
    is_intact: bool,
) -> Result<(), StorageError> {
    match storage.start_over(states) {
        Err(StorageError::Other(text)) if is_intact && text == CANNOT_START_OVER => {
            storage.save(states)
        }
        result => result,
    }
}

const SETTLE_FAILED: &str = "the second copy of the state could not be written";
const VERIFY_FAILED: &str = "the periodic storage check failed";

/// The id of each group's latest write. A failed check is reported as a failure of those writes.
struct LatestWrites {
    writes: BTreeMap<usize, WriteId>,
    /// [`HANG_MAX`], or more where longer pauses are tolerated.
    hang_max: Duration,
}

impl LatestWrites {
    /// Runs a storage operation that no core has requested. A failure concerns all stored states,
    /// so every core is told at once, before it makes a commitment that its disk may not keep.
    async fn check(
        &self,
        call: impl FnOnce() -> Result<(), StorageError>,
        operation: &'static str,
        mail: &MailSender,
        clock: &Clock,
    ) {
        let _running = self.watch(mail, clock);
        let result = catch_error(call);
        clock.after_blocking_call().await;
        if let Err(error) = result {
            for (group, write) in &self.writes {
                let failed = Input::PersistFailed(*write, format!("{operation}: {error}"));
                mail.send(Mail::Input(*group, failed));
            }
        }
    }

    /// Reports a hang unless the result is dropped within `hang_max`.
    fn watch(&self, mail: &MailSender, clock: &Clock) -> Arc<HangWatch> {
        let running = Arc::new(HangWatch {
            hang_max: self.hang_max,
            has_hung: AtomicBool::new(false),
            mail: mail.clone(),
        });
        // A simulated call returns at once.
        if clock.is_real() {
            let watched: Weak<HangWatch> = Arc::downgrade(&running);
            watchdog::watch(watched, clock.now() + self.hang_max, clock);
        }
        running
    }
}

/// A running check or write. A hang blocks the thread, so the watchdog reports it.
struct HangWatch {
    hang_max: Duration,
    has_hung: AtomicBool,
    mail: MailSender,
}

impl Watched for HangWatch {
    /// Called on the watchdog's thread if the operation outlasts `hang_max`.
    fn check(&self, _: Time) -> Time {
        self.has_hung.store(true, Ordering::Relaxed);
        self.mail.send(Mail::DiskCheck(DiskCheck::Hangs(self.hang_max)));
        Time::NEVER
    }
}

/// The watchdog holds a reference while it reports the hang, so this cannot overtake that report.
impl Drop for HangWatch {
    fn drop(&mut self) {
        if *self.has_hung.get_mut() {
            self.mail.send(Mail::DiskCheck(DiskCheck::Resumed));
        }
    }
}

/// Runs a storage operation, and returns its error or its panic as text.
fn catch_error<T>(operation: impl FnOnce() -> Result<T, StorageError>) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(operation)) {
        Ok(result) => result.map_err(|error| without_passwords(&error.to_string())),
        Err(_) => Err("the storage panicked".into()),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::member::driver::mailbox::{Mailbox, Quota};
    use crate::net::transport::Inbox;
    use crate::raft::types::DiskId;

    #[test]
    fn a_dropped_job_is_reported_as_failed() {
        let (mail, mut mailbox) = Mailbox::new(Inbox::of_driver(Clock::default()).1);
        let mut quota = Quota::PER_ITERATION;
        let completion = |write| Completion {
            group: 3,
            write: WriteId(write),
            mail: mail.clone(),
            answered: false,
        };

        let state = HardState::new(DiskId(1), Duration::ZERO);
        drop(Queued {
            id: GroupId::default(),
            state,
            afresh: false,
            is_intact: false,
            completion: completion(7),
        });
        let answer = mailbox.try_next(&mut quota);
        assert_matches!(answer, Some(Mail::Input(3, Input::PersistFailed(WriteId(7), _))));

        let mut answered = completion(8);
        answered.answer(None);
        drop(answered);
        let answer = mailbox.try_next(&mut quota);
        assert_matches!(answer, Some(Mail::Input(3, Input::Persisted(WriteId(8)))));
        assert!(mailbox.try_next(&mut quota).is_none(), "one answer a write");
    }
}
