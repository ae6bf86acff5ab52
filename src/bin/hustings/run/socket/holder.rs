//! Serves the *holder*, the socket client of `hustings run` that has leadership: renews its lease,
//! and determines when its *work* (what it does as leader) has ended.

use std::time::Duration;

use hustings::elector::{Leadership, LossCause, WorkEnd, WorkFailure};
use hustings::types::Time;
use tokio::time::sleep;

use super::Policy;
use super::connection::{Connection, Process};
use super::endpoint::LockFile;
use super::protocol::{Grant, Request, Response};
use crate::run::deadline::{Deadline, TICK, Timestamp};

/// A renewal gets its response once the lease has grown by an eighth, or by this if that is less.
/// This is below the longest usual heartbeat interval, so the client's lease survives the same
/// pauses as the member's.
const STEP_MAX: Duration = Duration::from_millis(200);

pub(super) struct Holder<'a> {
    lead: &'a Leadership,
    policy: &'a Policy,
    connection: &'a mut Connection,
    lock: &'a mut LockFile,
    /// Sent in the first response only.
    grant: Option<Grant>,
    /// The arrival time of the request that awaits a response.
    requested_at: Option<Timestamp>,
    /// The latest end of any lease that the client was granted.
    granted: Option<Deadline>,
    has_renewed: bool,
    /// The reason to stop the work, and whether the client has been notified.
    stop: Option<(LossCause, bool)>,
}

/// Returns once the client's work or lease has ended. `requested_at`: when its `lead` arrived.
pub(super) async fn hold(
    lead: &Leadership,
    policy: &Policy,
    client: &mut super::Client,
    lock: &mut LockFile,
    requested_at: Timestamp,
) -> WorkEnd {
    let grant = Grant {
        fence: lead.fence().get(),
        cluster: policy.cluster.clone(),
        group: policy.group.clone(),
        node: lead.node().to_string(),
        traceparent: lead.election_context().to_traceparent(),
        drain_limit_ms: millis(policy.drain_limit),
    };
    let mut holder = Holder {
        lead,
        policy,
        connection: &mut client.connection,
        lock,
        grant: Some(grant),
        requested_at: Some(requested_at),
        granted: None,
        has_renewed: false,
        stop: None,
    };
    let end = holder.run(&client.process).await;
    if holder.requested_at.is_some() {
        holder.connection.send(&Response::Idle);
    }
    end
}

impl Holder<'_> {
    async fn run(&mut self, process: &Process) -> WorkEnd {
        loop {
            if let Err(error) = self.respond(false) {
                return self
                    .fail_after_lease(format!("cannot write the socket's lock file: {error}"))
                    .await;
            }
            let left = self.granted.map_or(Duration::ZERO, |granted| granted.kill.remaining());
            if let Some(end) = self.end_without_release().filter(|_| left.is_zero()) {
                return end;
            }
            let tick = if left.is_zero() {
                TICK
            } else {
                (left / 32).clamp(Duration::from_millis(1), TICK)
            };
            tokio::select! {
                biased;
                cause = self.lead.lost(), if self.stop.is_none() => self.stop = Some((cause, false)),
                request = self.connection.next(), if self.connection.is_open() => match request {
                    Some(Ok(Request::Release { error, finished })) => return self.release(error, finished),
                    Some(Ok(Request::Renew { progress })) => self.renew(progress),
                    Some(Ok(Request::Lead {})) => {
                        self.refuse(&Response::refused("already_leading", "send release before the next lead"));
                    }
                    Some(Err(refusal)) => self.refuse(&Response::Refused(refusal)),
                    None => {}
                },
                () = process.ended() => return self.end_of_process(),
                () = sleep(tick) => {}
            }
        }
    }

    /// Answers a pending request if the lease has grown or ended, a stop is due, or `is_forced`.
    fn respond(&mut self, is_forced: bool) -> std::io::Result<()> {
        let Some(requested_at) = self.requested_at else { return Ok(()) };
        let end = self.lead.lease_end().map(|end| match end {
            Time::NEVER => hustings::clock::now() + self.policy.single_lease,
            end => end,
        });
        let Some(deadline) = end.map(Deadline::of_lease) else {
            self.requested_at = None;
            self.connection.send(&Response::Idle);
            return Ok(());
        };
        let step = (deadline.terminate.remaining() / 8).clamp(Duration::from_millis(1), STEP_MAX);
        let has_grown =
            self.granted.is_none_or(|old| old.terminate.after(step) <= deadline.terminate);
        if !(is_forced || has_grown || matches!(self.stop, Some((_, false)))) {
            return Ok(());
        }
        self.lock.record(deadline.kill.remaining())?;
        self.granted = self.granted.into_iter().chain([deadline]).max_by_key(|it| it.kill);
        self.requested_at = None;
        self.stop.iter_mut().for_each(|(_, is_notified)| *is_notified = true);
        self.connection.send(&Response::Leading {
            lease_ms: millis(Duration::from_nanos(
                deadline.terminate.0.saturating_sub(requested_at.0),
            )),
            stop: self.stop.is_some(),
            grant: self.grant.take(),
        });
        Ok(())
    }

    /// Responds to the pending request now, since each request gets one response, in order.
    fn respond_to_previous(&mut self) {
        if self.respond(true).is_err() {
            self.connection.send(&Response::Idle);
        }
        self.requested_at = None;
    }

    fn renew(&mut self, progress: bool) {
        self.respond_to_previous();
        (self.requested_at, self.has_renewed) = (Some(Timestamp::now()), true);
        if progress || !self.policy.needs_progress {
            self.lead.alive();
        }
    }

    fn refuse(&mut self, refusal: &Response) {
        self.respond_to_previous();
        self.connection.send(refusal);
    }

    fn release(&mut self, error: Option<String>, finished: bool) -> WorkEnd {
        if self.requested_at.take().is_some() {
            self.connection.send(&Response::Idle);
        }
        self.connection.send(&Response::Idle);
        match error {
            _ if !self.lead.is_valid() => WorkEnd::Stopped,
            Some(error) => failed(&error),
            None if finished => WorkEnd::Finished,
            None => {
                self.lead.resign();
                WorkEnd::Stopped
            }
        }
    }

    /// The process may have sent a release just before it ended.
    fn end_of_process(&mut self) -> WorkEnd {
        let release = self.connection.last_requests().find_map(|request| match request {
            Request::Release { error, finished } => Some((error, finished)),
            _ => None,
        });
        match release {
            Some((error, finished)) => self.release(error, finished),
            None => self.end_unreleased("the holder's process ended without a release"),
        }
    }

    fn end_unreleased(&self, reason: &str) -> WorkEnd {
        if self.lead.is_valid() { failed(reason) } else { WorkEnd::Stopped }
    }

    /// The outcome to report once the client's lease has expired; `None` if it may still renew.
    fn end_without_release(&self) -> Option<WorkEnd> {
        Some(match self.stop {
            _ if self.granted.is_none() => WorkEnd::Stopped,
            _ if self.lead.lease_end().is_none() => WorkEnd::Killed,
            Some((LossCause::WorkStalled, _)) => WorkEnd::Stopped,
            _ if !self.connection.is_open() => {
                self.end_unreleased("the holder's connection closed without a release")
            }
            _ if !self.has_renewed => {
                self.end_unreleased("the holder did not renew its first lease")
            }
            _ => return None,
        })
    }

    async fn fail_after_lease(&mut self, reason: String) -> WorkEnd {
        self.respond_to_previous();
        while self.granted.is_some_and(|granted| !granted.kill.has_passed()) {
            sleep(TICK).await;
        }
        failed(&reason)
    }
}

fn failed(reason: &str) -> WorkEnd {
    WorkEnd::Failed(WorkFailure::Error(reason.into()))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
