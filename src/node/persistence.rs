//! Durability: what waits for the disk, and what a finished write releases.
//!
//! State changes in memory in the step that decides it; only answers wait (S12). One write is in
//! flight at a time, and what changes meanwhile goes into the next one.
//!
//! After a failed write nobody knows what the disk holds, and nothing that was in flight counts
//! (E8). The node goes on in memory and asks its storage to start over with its present state
//! ([`Persist::afresh`]). Until that is durable it neither votes nor promises.

use std::time::Duration;

use super::common::Common;
use super::io::Persist;
use super::request::PendingRequest;
use super::storage::{Durable, Failure, HeldAnswer, InFlight, ResetCause};
use crate::event::{EventKind, PersistCause, WriteId};
use crate::message::Reason;

/// The pause before the first attempt to start over; each failed attempt doubles it.
const RESET_BACKOFF_MIN: Duration = Duration::from_millis(50);
/// The longest pause between two attempts.
const RESET_BACKOFF_MAX: Duration = Duration::from_secs(5);

/// What a finished write has ended beside itself.
#[derive(Debug)]
pub(super) struct WriteOutcome {
    /// The storage had failed, and has started over.
    pub(super) recovered: bool,
    /// The write had been in flight for too long.
    pub(super) stalled: bool,
}

impl Common {
    /// Grants the request as soon as everything that was decided so far is durable (S3, S12).
    pub(super) fn grant_when_durable(&mut self, request: PendingRequest, promised: Duration) {
        let needs = self.storage.covering_write();
        // A node has one request of a kind open at a time, and has given up an older one.
        let older = self.storage.held.extract_if(.., |held| {
            held.request.kind == request.kind && held.request.from.node == request.from.node
        });
        self.out.dropped.extend(older.map(|held| held.request.call));
        self.storage.held.push(HeldAnswer { request, promised, needs });
        self.release_answers();
    }

    /// Sends every answer whose write is over.
    pub(super) fn release_answers(&mut self) {
        if self.storage.held.is_empty() {
            return;
        }
        let finished = self.storage.newest_finished();
        let released: Vec<HeldAnswer> =
            self.storage.held.extract_if(.., |held| held.needs <= finished).collect();
        for HeldAnswer { request, promised, .. } in released {
            self.grant(&request, promised);
        }
    }

    /// Starts the next write, if there is anything to write and none is in flight.
    #[inline]
    pub(super) fn write_changes(&mut self) {
        let storage = &mut self.storage;
        if !storage.changes.is_empty() && storage.in_flight.is_none() && !storage.has_failed() {
            let causes = std::mem::take(&mut storage.changes);
            self.start_write(causes, false);
        }
    }

    fn start_write(&mut self, causes: Vec<PersistCause>, afresh: bool) {
        self.storage.started.0 += 1;
        let write = self.storage.started;
        let contents = Durable::of(&self.hard);
        self.storage.in_flight = Some(InFlight { write, contents, since: self.now });
        self.emit(EventKind::PersistStarted { write, causes });
        self.out.persist = Some(Persist { write, state: self.hard.clone(), afresh });
    }

    /// Takes note that a write is durable. `None` for one that is not in flight.
    pub(super) fn finish_write(&mut self, write: WriteId) -> Option<WriteOutcome> {
        let done = self.storage.in_flight.take_if(|in_flight| in_flight.write <= write)?;
        self.storage.durable = done.contents;
        let took = self.now.since(done.since);
        self.storage.last_write_time = took;
        self.emit(EventKind::PersistEnded { write: done.write, took });
        // A write that was in flight when the disk was renewed has gone to the old one.
        let recovered = self.storage.durable.disk == self.hard.disk && self.finish_reset();
        Some(WriteOutcome { recovered, stalled: std::mem::take(&mut self.storage.stalled) })
    }

    /// If the storage had to start over, it has. Returns whether it had failed.
    fn finish_reset(&mut self) -> bool {
        let Some(Failure { since, attempts, cause, .. }) = self.storage.failure.take() else {
            return false;
        };
        if cause == ResetCause::NewDisk {
            self.refresh_identity();
            self.warn_if_not_voting();
            return false;
        }
        self.emit(EventKind::StorageHealed { failed_for: self.now.since(since), attempts });
        true
    }

    /// E8: the write failed, and what the disk holds is unknown. Returns whether that is news; an
    /// attempt to start over may fail as well.
    pub(super) fn fail_write(&mut self, write: WriteId, error: String) -> bool {
        if self.storage.has_failed() {
            self.postpone_reset(write, error);
            return false;
        }
        let since = self.storage.in_flight.take().map_or(self.now, |in_flight| in_flight.since);
        self.storage.stalled = false;
        self.emit(EventKind::PersistFailed { write, took: self.now.since(since), error });
        self.schedule_reset(ResetCause::WriteFailed, RESET_BACKOFF_MIN);
        true
    }

    /// An attempt to start over failed, or a write that was in flight beside the failure.
    fn postpone_reset(&mut self, write: WriteId, error: String) {
        let failed = self.storage.in_flight.take_if(|in_flight| in_flight.write == write);
        let Some(InFlight { since, .. }) = failed else { return };
        self.emit(EventKind::PersistFailed { write, took: self.now.since(since), error });
        if let Some(failure) = &mut self.storage.failure {
            let doubled = RESET_BACKOFF_MIN * (1 << failure.attempts.min(16));
            failure.next_attempt = self.now + doubled.min(RESET_BACKOFF_MAX);
        }
    }

    /// The state has a new disk id: a file of its own takes the place of the old one.
    pub(super) fn reset_storage_for_new_disk(&mut self) {
        self.schedule_reset(ResetCause::NewDisk, Duration::ZERO);
    }

    /// Until the whole state is durable anew this node neither votes nor promises.
    fn schedule_reset(&mut self, cause: ResetCause, delay: Duration) {
        let next_attempt = self.now + delay;
        self.storage.failure = Some(Failure { since: self.now, attempts: 0, next_attempt, cause });
        for held in std::mem::take(&mut self.storage.held) {
            self.refuse(&held.request, Reason::StorageError);
        }
    }

    /// Asks the storage to start over, if it is time.
    pub(super) fn reset_storage_if_due(&mut self) {
        if self.now < self.storage.resets_at() {
            return;
        }
        if let Some(failure) = &mut self.storage.failure {
            failure.attempts += 1;
        }
        // Everything that was decided since is part of the state that is written.
        self.storage.changes.clear();
        self.start_write(vec![PersistCause::StorageRestart], true);
    }

    /// Takes note of a write that has been in flight for too long. Returns whether that is news.
    pub(super) fn detect_stall(&mut self) -> bool {
        let Some(InFlight { write, since, .. }) = self.storage.in_flight else { return false };
        if self.now < self.storage.stalls_at(self.config.storage_stall) {
            return false;
        }
        self.storage.stalled = true;
        self.emit(EventKind::PersistStalled { write, outstanding: self.now.since(since) });
        true
    }
}
