//! `while_leader` and its variants, which start the work in each leadership, and again after a
//! failure. `member/work/` has the rest of its life.

use std::ops::ControlFlow;
use std::panic::resume_unwind;
use std::pin::pin;
use std::time::Duration;

use super::handover::await_resignation;
use super::{BoxError, Elector, GiveUp, LeadError, Leadership, StopReason};
use crate::host::error_text;
use crate::host::heap::boxed;
use crate::host::panics::{catch_panic, panic_message};
use crate::member::work::link::Message;
use crate::member::work::loss_cause::LossCause;
use crate::member::work::news::WorkEnd;
use crate::member::work::poll::{Outcome, drive, gives_up};
use crate::member::work::session::{OwnedSession, Session};
use crate::observe::observer::HandoverReason;
use crate::observe::work_state::WorkFailure;
use crate::raft::quorum::quorum;
use crate::raft::types::error_marker::Marker;
use crate::raft::types::{Millis, Term};

/// The call that runs the work.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Runner {
    WhileLeader,
    /// The member leaves the group after a panic, so the panic need not make it unready.
    WhileLeaderUntil,
    /// After the work has returned `Ok`, the node keeps leading, and this waits for its next term.
    #[cfg_attr(not(feature = "service"), allow(dead_code, reason = "only `Service` runs it"))]
    Service,
}

impl Elector {
    /// Use this instead of `Service` to handle both the work's errors and the shutdown yourself.
    ///
    /// Runs `work` each time this node becomes leader. Returns when a run of `work` ends by itself
    /// while this node still leads.
    ///
    /// The work runs in the caller's task, and needs to be neither `Send` nor `'static`. By default
    /// it begins once the leases of all former leaders have ended (the builder's `start_when`).
    /// When leadership is lost or given up, its [`Leadership::token`] is cancelled. It is dropped
    /// if it has not returned shortly before the lease ends, or within the builder's `drain_limit`.
    /// Then the node steps down, and the call waits again. The work of one term always ends before
    /// that of the next begins. A panic in the work drops the work first, and then resigns. After
    /// a panic the member is not ready
    /// ([`Unready::WorkPanicked`](super::Unready::WorkPanicked)) until a call waits for leadership
    /// again.
    ///
    /// Dropped work is logged at `WARN` and recorded for `hustings why`. Its open spans get an
    /// error status: those given to `Leadership::link`, and those of `hustings::agent` that the
    /// work's own task made. [`Leadership`] shows how a job finishes and commits during a shutdown.
    ///
    /// A future that blocks its thread cannot be dropped. In that case [`Leadership::is_valid`] is
    /// `false`, the fence protects what the work writes, and the member reports it as
    /// [stuck](crate::guide::work#stuck-work).
    ///
    /// If the work returns `Ok` while this node leads, the node resigns, and this call returns once
    /// the others are notified, or after [`FAREWELL_MAX`](super::FAREWELL_MAX). An error while it
    /// leads is a [failure](crate::guide::work#failures): another member that is waiting to lead
    /// takes over. If the work returns after leadership was lost or given up, this call waits to
    /// lead again, unless the result is the error [`GiveUp`]. The node does not resign while
    /// [another call works](#failures-beside-a-second-task) under the same leadership.
    ///
    /// **After this has returned, the member is not willing to lead:** it votes, campaigns last,
    /// and hands leadership to any member that is willing. Call this again, or shut down. Each new
    /// call costs an election, so loop inside the work, or use a scheduled job. If the work keeps
    /// ending within a second, the member warns, and delays each start by up to 5 s.
    ///
    /// Shutting down, resigning and transferring all wait for the work, which runs only while this
    /// future is polled. So await [`Elector::shutdown`] concurrently (`join!`, or another task).
    /// [`Elector::while_leader_until`] does that for you, and also restarts work that has failed.
    ///
    /// # Failures beside a second task
    /// A second task can work under the same leadership, through this call or `campaign`. An
    /// example is a migration beside `Service::run`. While that task works, failed work is retried
    /// on this member, and repeated failures raise `work_failing`. A handover would cut off the
    /// second task, which may be just what the failing work needs.
    ///
    /// The exception is a `Service` whose work returns [`GiveUp`], because that work never starts
    /// again in this process. The second task is asked to stop, and the member raises `work_absent`
    /// and hands over to any member that can run the work.
    ///
    /// Suppose that the main work has given up on every member. Your task in `while_leader` then
    /// starts again, so `hustings status` says `running` although the main work is not.
    ///
    /// # Errors
    /// [`LeadError::Work`] with the error that the work returned while this node led, or with
    /// [`GiveUp`]: the node has resigned. [`LeadError::Stopped`] if the elector has shut down.
    ///
    /// # Cancel safety
    /// Not cancel safe: dropping the future drops the work where it stands, and then resigns.
    pub async fn while_leader<F, Fut>(&self, work: F) -> Result<(), LeadError>
    where
        F: FnMut(Leadership) -> Fut,
        Fut: Future<Output = Result<(), BoxError>>,
    {
        self.lead(Box::new(work), Runner::WhileLeader).await
    }

    /// The loop of `while_leader`.
    async fn lead<F, Fut>(&self, mut work: F, runner: Runner) -> Result<(), LeadError>
    where
        F: FnMut(Leadership) -> Fut,
        Fut: Future<Output = Result<(), BoxError>>,
    {
        let when = self.shared.options.start_when;
        loop {
            // `owner` outlives the work even on a panic or cancellation: first the work ends, then
            // its leadership becomes invalid, then the node resigns.
            let guard = self.await_valid_guard(when).await?;
            let owner = OwnedSession::of_work(
                &self.shared.handle.link,
                guard,
                self.shared.options.work_timeout,
            );
            let session = owner.session();
            self.shared.sessions.add(session, runner == Runner::Service);
            if runner == Runner::WhileLeaderUntil {
                session.leave_on_panic();
            }
            let run = boxed(|| {
                work(Leadership::non_owning(session.clone(), self.shared.handle.clone(), when))
            });
            let outcome = drive(session, run).await;

            let term = session.lease.term;
            let ControlFlow::Break(result) = finish_run(self, session, outcome, runner) else {
                continue;
            };

            // While another call works under this leadership, the node does not step down.
            let is_last = owner.is_last();
            let session = session.clone();
            drop(owner);

            let has_given_up = matches!(&result, Err(LeadError::Work(error)) if gives_up(error));
            if has_given_up && runner == Runner::Service {
                move_service(&session, is_last);
            }
            await_resignation(self, is_last.then_some(term)).await;
            return result;
        }
    }

    /// Use this instead of `Service` for one of several groups, or without the feature `service`.
    ///
    /// Runs `work` whenever this node leads, until `signal` completes: the main loop of a service.
    /// **When it returns, this member has stopped**, as after [`Elector::shutdown`], and the
    /// program may end.
    ///
    /// ```no_run
    /// # #[cfg(unix)]
    /// # async fn example(elector: hustings::elector::Elector) -> Result<(), Box<dyn std::error::Error>> {
    /// use tokio::signal::unix::{SignalKind, signal};
    ///
    /// let mut asked_to_stop = signal(SignalKind::terminate())?;
    /// elector
    ///     .while_leader_until(asked_to_stop.recv(), |lead| async move {
    ///         while lead.is_valid() {
    ///             // Act, and send `lead.fence()` with every write.
    ///             lead.sleep(std::time::Duration::from_secs(1)).await?;
    ///         }
    ///         Ok(())
    ///     })
    ///     .await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// `signal` is any future. When it completes, the work is asked to end, and polled until it
    /// has; then leadership is handed over, and the member leaves. The result is `Ok`, unless the
    /// work returns [`GiveUp`]. Run everything else, such as an HTTP server, in tasks of its own,
    /// until this has returned.
    ///
    /// The work runs as under [`Elector::while_leader`]. If it fails while this node leads, the
    /// error is logged at `WARN`, and the work starts again on the next willing member, with a
    /// backoff from [`RETRY_MIN`](super::RETRY_MIN) to [`RETRY_MAX`](super::RETRY_MAX) while
    /// failures repeat. Work that should not begin again returns [`GiveUp`]; work that returns `Ok`
    /// has finished. In both cases this member leaves and stops voting. It also leaves before a
    /// panic of the work continues in the caller. A member that runs other groups goes on listing
    /// this one with that panic: see [Embedding](crate::guide::service#elect-several-leaders-in-one-process).
    ///
    /// # Errors
    /// [`LeadError::Work`] with the error inside of [`GiveUp`]; [`LeadError::Stopped`] if the
    /// elector has stopped by itself, as it does when another process runs on a copy of its disk.
    /// Either way this member has stopped.
    ///
    /// # Cancel safety
    /// Not cancel safe: dropping the future drops the work where it stands, and then resigns. It
    /// does not begin a shutdown. To stop, complete `signal`.
    pub fn while_leader_until<S, F, Fut>(
        &self,
        signal: S,
        work: F,
    ) -> impl Future<Output = Result<(), LeadError>>
    where
        S: Future,
        F: FnMut(Leadership) -> Fut,
        Fut: Future<Output = Result<(), BoxError>>,
    {
        self.lead_until(Box::pin(signal), Box::new(work))
    }

    async fn lead_until<S, F, Fut>(&self, signal: S, work: F) -> Result<(), LeadError>
    where
        S: Future,
        F: FnMut(Leadership) -> Fut,
        Fut: Future<Output = Result<(), BoxError>>,
    {
        let mut leading = pin!(catch_panic(run_with_retries(self, work, Runner::WhileLeaderUntil)));
        let ended_before_signal = tokio::select! {
            biased;
            ended = &mut leading => Some(ended),
            _ = signal => None,
        };

        let ended = match ended_before_signal {
            Some(ended) => {
                if matches!(ended, Ok(Ok(()))) && !self.shared.is_leaving() {
                    warn_of_leaving(self);
                }
                self.begin_shutdown(match &ended {
                    Ok(Ok(())) => StopReason::WorkEnded,
                    Ok(Err(error)) => StopReason::WorkFailed(error_text::with_causes(error)),
                    Err(panic) => self.shared.record_panic(panic_message(&**panic)),
                });
                self.shutdown().await;
                ended
            }
            // The work is polled until it has ended: the shutdown waits for that.
            None => {
                let ((), ended) = tokio::join!(biased; self.shutdown(), leading);
                ended
            }
        };

        ended.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

/// Makes way for another member, because the work of a `Service` never starts here again. Other
/// calls that work under the same leadership are asked to stop.
///
/// No other failure does that. Failing work may be waiting for a migration that runs beside it.
fn move_service(ended: &Session, was_last: bool) {
    ended.send(Message::GaveUp);
    if !was_last && ended.lease.holds(ended.lease.now()) {
        ended.resign(HandoverReason::Failure);
    }
}

/// Records how a run of the work ended, and decides whether `while_leader` returns (`Break`) or
/// waits to lead again (`Continue`).
fn finish_run(
    elector: &Elector,
    session: &Session,
    outcome: Outcome,
    runner: Runner,
) -> ControlFlow<Result<(), LeadError>> {
    let lease = &session.lease;
    let still_leads = session.holds(lease.now());
    let has_resigned = lease.has_resigned();
    let is_handing_over = lease.has_pending_command();

    let error = match outcome {
        Outcome::Returned(Ok(())) if still_leads && !is_handing_over => {
            if runner == Runner::Service {
                session.set_work_end(WorkEnd::FinishedUntilNextTerm);
                return ControlFlow::Continue(());
            }
            session.set_work_end(WorkEnd::Finished);
            return ControlFlow::Break(Ok(()));
        }
        Outcome::Returned(Ok(())) => return ControlFlow::Continue(()),
        Outcome::Dropped(_) if lease.is_cut_off_for_exit() => return ControlFlow::Continue(()),
        Outcome::Dropped(cause) => {
            warn_of_drop(elector, lease.term, cause, lease.drain_limit());
            return ControlFlow::Continue(());
        }
        Outcome::Returned(Err(error)) => error,
    };

    if still_leads || gives_up(&error) {
        let failure = session.fences.failure(lease.now(), &*error);
        session.set_work_end(WorkEnd::Failed(failure));
        return ControlFlow::Break(Err(LeadError::Work(error)));
    }

    // A propagated `LossCause`, as from `lead.sleep(..).await?`, is no failure.
    if Marker::LeadershipEnded.is_in(&*error) {
        return ControlFlow::Continue(());
    }

    if has_resigned {
        session.set_work_end(WorkEnd::Failed(WorkFailure::with_causes(&*error)));
    } else {
        let error = error_text::one_line(&error_text::with_causes(&*error));
        crate::host::logging::log_and_wait(move || {
            tracing::info!(target: "hustings::election", %error, "work failed after its leadership was lost");
        });
    }
    ControlFlow::Continue(())
}

fn warn_of_drop(elector: &Elector, term: Term, cause: LossCause, limit: Duration) {
    let why = match cause {
        LossCause::DrainLimit => format!(
            "it did not end within the drain_limit of {}. Set drain_limit above the longest job, and wait between jobs with \
             `lead.sleep` or `lead.ticker`",
            Millis(limit)
        ),
        _ => "its lease was lost".to_owned(),
    };

    let group = elector.shared.group.clone();
    let node = elector.shared.handle.node.clone();
    crate::host::logging::log_and_wait(move || {
        tracing::warn!(target: "hustings::election", %group, %node, term = term.0, %cause, "the work was dropped: {why}");
    });
}

/// Warns that finished work stops this member. All replicas run the same code, so work that returns
/// `Ok` by mistake stops them one after another.
fn warn_of_leaving(elector: &Elector) {
    let voters = elector.members().iter().filter(|member| member.voter).count();
    let left = voters.saturating_sub(1);
    let needed = quorum(voters);
    let effect = match left.checked_sub(needed) {
        None => "no leader can be elected until it is back",
        Some(0) => "if one more stops, no leader can be elected",
        Some(_) => "each one whose work returns Ok leaves too",
    };

    let group = elector.shared.group.clone();
    let node = elector.shared.handle.node.clone();
    crate::host::logging::log_and_wait(move || {
        tracing::warn!(
            target: "hustings::election", %group, %node,
            "the work returned Ok, so this member leaves and stops voting. At most {left} of {voters} voters remain, and a \
             quorum needs {needed}: {effect}. To stay, keep the work running until `lead.lost()`"
        );
    });
}

/// Restarts failed work until it finishes or gives up, or the elector stops.
pub(crate) async fn run_with_retries<F, Fut>(
    elector: &Elector,
    mut work: F,
    runner: Runner,
) -> Result<(), LeadError>
where
    F: FnMut(Leadership) -> Fut,
    Fut: Future<Output = Result<(), BoxError>>,
{
    loop {
        match elector.lead(&mut work, runner).await {
            Err(LeadError::Work(error)) if gives_up(&error) => {
                // A `GiveUp` that is only the source of another error stays wrapped.
                let error = match error.downcast::<GiveUp>() {
                    Ok(given_up) => given_up.into_inner(),
                    Err(outer) => outer,
                };
                return Err(LeadError::Work(error));
            }
            // The driver has recorded the failure, and applies the backoff.
            Err(LeadError::Work(_)) => {}
            Err(LeadError::Stopped) if elector.shared.is_leaving() => return Ok(()),
            ended => return ended,
        }
    }
}
