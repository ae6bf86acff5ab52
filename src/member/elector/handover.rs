//! Resignations and transfers. Both first wait for the work to end.

use std::time::Duration;

use super::{Elector, ResignError, Shared, TransferDone, TransferError, caller_context};
use crate::member::driver::{Caller, Command, Transfer};
use crate::member::work::{current, watchdog};
use crate::observe::observer::HandoverReason;
use crate::raft::event::Role;
use crate::raft::types::{NodeId, Term, Time};

/// The longest time that [`Elector::while_leader`] and [`Elector::resign`] wait, once leadership
/// has ended, for the other members to be notified.
pub const FAREWELL_MAX: Duration = Duration::from_millis(300);

impl Elector {
    /// Gives up leadership: asks the work to end, waits until it has, and resigns. Returns once the
    /// other members are notified: at the latest after the work's time to stop (`drain_limit`), two
    /// election timeouts and [`FAREWELL_MAX`].
    ///
    /// Inside the work of [`Elector::while_leader`] it does not wait for that work, but returns at
    /// once. A spawned task counts as outside: do not let the work wait for a task that awaits
    /// this, or both wait until the drain limit.
    ///
    /// # Errors
    /// [`ResignError::NotLeader`] at once if this node does not lead;
    /// [`ResignError::AfterThisWork`] inside the work, which should return now.
    ///
    /// # Cancel safety
    /// Not cancel safe: after the first poll, the resignation goes on without this future.
    pub async fn resign(&self) -> Result<(), ResignError> {
        let (caller, outcome) = Caller::new();
        let work = current::of(&self.shared.handle.link);
        let term = work.as_ref().map(|work| work.lease.term);
        let reason = HandoverReason::Request;
        self.shared.handle.send(Command::Resign { reason, term, caller });

        match current::await_reply(work, outcome).await {
            None => Err(ResignError::AfterThisWork),
            Some(Ok(resigned)) => {
                resigned?;
                await_resignation(self, None).await;
                Ok(())
            }
            Some(Err(_)) => Err(ResignError::Stopped),
        }
    }

    /// Transfers leadership to `to`, or with `None` to the most suitable voter in contact. Asks
    /// this node's work to stop, waits until it has, and returns when the successor leads. The span
    /// `raft.transfer` links to the caller's current span.
    ///
    /// Unlike `hustings transfer`, this gives the runs in progress only the `drain_limit`.
    ///
    /// # Errors
    /// [`TransferError::NotLeader`] at once if this node does not lead;
    /// [`TransferError::RunsNoWork`] or [`TransferError::NoSuccessor`] if the successor
    /// [cannot run the work](crate::guide::work#planned-moves), which then goes on here;
    /// [`TransferError::AfterThisWork`] at once inside the work of
    /// [`Elector::while_leader`]. The other variants document whether this node still leads.
    ///
    /// # Cancel safety
    /// Not cancel safe: after the first poll, the transfer may go on without this future.
    pub async fn transfer_to(&self, to: Option<NodeId>) -> Result<TransferDone, TransferError> {
        self.transfer_for(to, HandoverReason::Request).await
    }

    pub(super) async fn transfer_for(
        &self,
        to: Option<NodeId>,
        reason: HandoverReason,
    ) -> Result<TransferDone, TransferError> {
        self.request_transfer(to, reason, false).await
    }

    /// Transfers at the first moment without scheduled runs. If none comes before `until`, fails
    /// with `RunInProgress`. New long runs are then held back for a few seconds, for a repetition.
    pub(super) async fn transfer_after_runs(
        &self,
        to: Option<&NodeId>,
        until: Time,
    ) -> Result<TransferDone, TransferError> {
        let Shared { handle, clock, .. } = &*self.shared;
        loop {
            let done = self.request_transfer(to.cloned(), HandoverReason::Request, true).await;
            if done != Err(TransferError::RunInProgress) {
                return done;
            }

            if clock.timeout(until.since(clock.now()), handle.run_gate.idle()).await.is_none() {
                return done;
            }
        }
    }

    async fn request_transfer(
        &self,
        to: Option<NodeId>,
        reason: HandoverReason,
        spares_runs: bool,
    ) -> Result<TransferDone, TransferError> {
        let (caller, outcome) = Caller::new();
        let context = caller_context();
        let transfer = Transfer { term: None, to, reason, spares_runs, context, caller };
        self.shared.handle.send(Command::Transfer(transfer));
        super::transfer_outcome::await_transfer(current::of(&self.shared.handle.link), outcome)
            .await
    }
}

/// Waits until a pending resignation has reached the other members, for at most `FAREWELL_MAX`. If
/// the process exited earlier, the successor would wait for the whole lease. With `ending_term`,
/// this first waits until the node no longer leads that term.
pub(super) async fn await_resignation(elector: &Elector, ending_term: Option<Term>) {
    let notified = async {
        let mut view = elector.shared.handle.view.clone();
        let _ =
            view.wait_for(|view| view.role != Role::Leader || Some(view.term) != ending_term).await;

        let (caller, resignation) = Caller::new();
        elector.shared.handle.send(Command::AwaitResignation { caller });
        if let Ok(resignation) = resignation.await {
            resignation.cancelled().await;
        }
    };

    let clock = &elector.shared.clock;
    tokio::select! {
        biased;
        () = notified => {}
        () = watchdog::until(clock.now() + FAREWELL_MAX, clock) => {}
    }
}
