//! Runs jobs in the socket client that holds leadership. The scheduler runs in this process: its
//! attempts become orders to the client to start or cancel, and the client's reports of progress
//! and outcomes go back to it.
//!
//! The scheduler cancels an attempt, for example at its timeout, by ending the attempt's own
//! `Leadership`. So `!attempt.lead.holds_lease()` means that the attempt is cancelled. A
//! continuous attempt is usually asked to stop before that, which `!attempt.lead.is_valid()` shows.

use std::collections::BTreeMap;
use std::future::pending;

use hustings::elector::{LossCause, WorkFailure};
use hustings::internal::{Attempt, Ending, OWN_TIME_DEFAULT, Plan};
use hustings::internal::{LeadershipInternals, WorkEvent};
use hustings::types::Time;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::JoinSet;

use super::RENEWAL_TIMEOUT_DEFAULT;
use super::protocol::{Blocker, EndedAttempt, JobOrders, StartOrder, millis};
use super::release_watch::Unfinished;

/// The most start orders in one response. Two unread responses then fit into the send buffer.
const STARTS_MAX: usize = 24;

pub(super) struct RemoteJobs<'a> {
    plan: &'a Plan,
    /// Closed once the scheduler has finished.
    incoming: UnboundedReceiver<Attempt>,
    /// The attempts that have not ended, by the id that the client knows.
    attempts: BTreeMap<u64, (Attempt, Sent)>,
    /// Each task ends when an attempt is asked to stop, so that its order waits for no tick.
    stops: JoinSet<LossCause>,
    last_id: u64,
    /// The highest id among the attempts that the client may have begun.
    begun_id: u64,
    scheduler: SchedulerState,
}

/// The last order that the client was given for an attempt.
#[derive(PartialEq)]
enum Sent {
    Nothing,
    Start,
    Stop,
    Cancel,
}

#[derive(PartialEq)]
enum SchedulerState {
    Running,
    Finished,
    /// The client has been told that the scheduler has finished.
    FinishReported,
}

impl<'a> RemoteJobs<'a> {
    pub(super) fn new(plan: &'a Plan, incoming: UnboundedReceiver<Attempt>) -> RemoteJobs<'a> {
        RemoteJobs {
            plan,
            incoming,
            attempts: BTreeMap::new(),
            stops: JoinSet::new(),
            last_id: 0,
            begun_id: 0,
            scheduler: SchedulerState::Running,
        }
    }

    /// Waits for new attempts, for a request to stop one, or for the scheduler's end. Cancel safe.
    pub(super) async fn receive(&mut self) {
        if self.is_done() {
            return pending().await;
        }

        let mut attempts = Vec::new();
        tokio::select! {
            count = self.incoming.recv_many(&mut attempts, usize::MAX) => if count == 0 {
                self.scheduler = SchedulerState::Finished;
            },
            Some(_) = self.stops.join_next() => {}
        }

        for attempt in attempts {
            let lead = attempt.lead.clone();
            self.stops.spawn(async move { lead.lost().await });
            self.last_id += 1;
            self.attempts.insert(self.last_id, (attempt, Sent::Nothing));
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.scheduler != SchedulerState::Running
    }

    /// Whether the client has reported the end of every attempt that it was given.
    pub(super) fn is_client_idle(&self) -> bool {
        self.attempts.values().all(|(_, sent)| *sent == Sent::Nothing)
    }

    pub(super) fn has_scheduled_run(&self) -> bool {
        self.attempts.values().any(|(attempt, _)| attempt.due_ms().is_some())
    }

    /// Records a renewal by the client's event loop. A client renews before it begins an attempt, so
    /// one that falls silent has begun none that were ordered after this.
    pub(super) fn record_renewal(&mut self) {
        self.begun_id = self.sent().map(|(id, _)| id).fold(self.begun_id, u64::max);
    }

    /// Until when healthy code may be what blocks a client, which was last heard at `heard_at`. The
    /// member cannot tell which code blocks it, so each attempt gets its own time.
    pub(super) fn may_block_until(&self, heard_at: Time) -> Time {
        // An operator who cancels a run has named the culprit, so only other runs still count.
        let is_culprit_named = self.begun().any(Attempt::is_cancelled_by_order);
        let least = if is_culprit_named { Time::ZERO } else { heard_at + RENEWAL_TIMEOUT_DEFAULT };

        let live = self.begun().filter(|attempt| attempt.lead.holds_lease());
        let ends = live.filter_map(|attempt| match attempt.due_ms() {
            Some(_) => Some(attempt.times_out_at().unwrap_or(heard_at + OWN_TIME_DEFAULT)),
            None if is_culprit_named => None,
            None => attempt.times_out_at(),
        });
        ends.fold(least, Time::max)
    }

    /// Returns the attempts whose code may still run. `blocked_since`: when a blocked client was last
    /// heard.
    pub(super) fn unfinished(&self, blocked_since: Option<Time>) -> Unfinished {
        let mut attempts: Vec<&Attempt> = match blocked_since {
            Some(_) => self.begun().collect(),
            None => self.sent().map(|(_, attempt)| attempt).collect(),
        };

        // An operator who cancels an attempt has named the culprit, so the kill waits for no other.
        if attempts.iter().any(|attempt| attempt.is_cancelled_by_order()) {
            attempts.retain(|attempt| attempt.is_cancelled_by_order());
        }

        // Without an attempt, the code that keeps the client from releasing may be a web request.
        let untimed_end = blocked_since.map_or(Time::NEVER, |since| since + OWN_TIME_DEFAULT);
        let ends = attempts.iter().map(|attempt| attempt.times_out_at().unwrap_or(untimed_end));
        Unfinished {
            times_out_at: ends.max().unwrap_or(untimed_end),
            jobs: attempts.iter().map(|attempt| self.name_of(attempt)).collect(),
        }
    }

    fn sent(&self) -> impl Iterator<Item = (u64, &Attempt)> {
        let sent = self.attempts.iter().filter(|(_, (_, sent))| *sent != Sent::Nothing);
        sent.map(|(id, (attempt, _))| (*id, attempt))
    }

    fn begun(&self) -> impl Iterator<Item = &Attempt> {
        self.attempts.range(..=self.begun_id).map(|(_, (attempt, _))| attempt)
    }

    fn name_of(&self, attempt: &Attempt) -> String {
        self.plan.names().nth(attempt.job).unwrap_or_default().to_owned()
    }

    /// Ends the attempts that were stopped before the client fetched them, and the runs that a
    /// blocked client cannot fetch. They would show as running, and later as stuck.
    pub(super) fn withdraw_unsent(&mut self, is_blocked: bool) {
        let is_void = |_: &u64, (attempt, sent): &mut (Attempt, Sent)| {
            let is_blocked_run = is_blocked && attempt.due_ms().is_some();
            *sent == Sent::Nothing && (is_blocked_run || !attempt.lead.is_valid())
        };
        for (_, (attempt, _)) in self.attempts.extract_if(.., is_void) {
            attempt.end(Ending::NotStarted);
        }
    }

    /// Whether [`RemoteJobs::take_orders`] has anything to do.
    pub(super) fn has_orders(&self) -> bool {
        let is_due = |(attempt, sent): &(Attempt, Sent)| match sent {
            Sent::Nothing => true,
            Sent::Start => !attempt.lead.is_valid(),
            Sent::Stop => !attempt.lead.holds_lease(),
            Sent::Cancel => false,
        };
        self.scheduler == SchedulerState::Finished || self.attempts.values().any(is_due)
    }

    /// Returns the orders for the next response, and marks them as sent.
    pub(super) fn take_orders(&mut self) -> JobOrders {
        let mut orders = JobOrders { done: self.is_done(), ..JobOrders::default() };
        if orders.done {
            self.scheduler = SchedulerState::FinishReported;
        }

        self.withdraw_unsent(false);
        for (id, (attempt, mut sent)) in std::mem::take(&mut self.attempts) {
            let is_valid = attempt.lead.is_valid();
            match sent {
                Sent::Nothing if orders.start.len() < STARTS_MAX => {
                    orders.start.push(self.start_order(id, &attempt));
                    sent = Sent::Start;
                }
                Sent::Start | Sent::Stop if !attempt.lead.holds_lease() => {
                    orders.cancel.push(id);
                    sent = Sent::Cancel;
                }
                Sent::Start if !is_valid => {
                    orders.stop_attempts.push(id);
                    sent = Sent::Stop;
                }
                _ => {}
            }
            self.attempts.insert(id, (attempt, sent));
        }
        orders
    }

    fn start_order(&self, id: u64, attempt: &Attempt) -> StartOrder {
        StartOrder {
            id,
            job: self.name_of(attempt),
            due_ms: attempt.due_ms(),
            attempt: attempt.number,
            traceparent: attempt.context.to_traceparent(),
            work_timeout_ms: attempt.work_timeout.map(millis),
        }
    }

    pub(super) fn lead_of(&self, id: u64) -> Option<&hustings::Leadership> {
        self.attempts.get(&id).map(|(attempt, _)| &attempt.lead)
    }

    pub(super) fn record_blocker(&self, Blocker { id, text }: &Blocker) {
        if let Some((attempt, _)) = self.attempts.get(id) {
            attempt.record_blockers(text);
        }
    }

    /// Applies the reports in the client's lease renewal: the attempts that have ended, and those
    /// that made progress at `alive_at`.
    pub(super) fn record(&mut self, ended: Vec<EndedAttempt>, alive: &[u64], alive_at: Time) {
        for (attempt, _) in alive.iter().filter_map(|id| self.attempts.get(id)) {
            attempt.lead.report_work(WorkEvent::Progressed(alive_at));
        }

        for EndedAttempt { id, error, interrupted, late } in ended {
            let Some((attempt, _)) = self.attempts.remove(&id) else { continue };
            attempt.end(match error {
                Some(text) => Ending::Failed(WorkFailure::Error(text.into())),
                // The client may have cancelled it without an order, as at the end of its lease.
                None if late => Ending::Late,
                None if interrupted => Ending::Interrupted,
                None => Ending::Returned,
            });
        }
    }
}

/// An attempt that is just dropped counts as interrupted. Those that the client never got are ended
/// as `NotStarted`, so that they use up none of the job's attempts.
impl Drop for RemoteJobs<'_> {
    fn drop(&mut self) {
        while let Ok(attempt) = self.incoming.try_recv() {
            attempt.end(Ending::NotStarted);
        }
        for (attempt, sent) in std::mem::take(&mut self.attempts).into_values() {
            if sent == Sent::Nothing {
                attempt.end(Ending::NotStarted);
            }
        }
    }
}
