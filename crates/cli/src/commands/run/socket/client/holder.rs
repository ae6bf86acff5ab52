//! Serves the socket client that holds leadership: renews its lease, and determines when its work
//! has ended.
//!
//! Renewals are long polls: the client renews as soon as it has a response, and the member holds
//! the next response back until the lease has grown or there is an order for the client.
//!
//! A lease is a `Deadline` (`run/deadline.rs`): the client learns that it ends at `terminate`, and
//! the member assumes that the work may run until the later `kill`. So only a release or the end of
//! the client's process ends the work sooner; a closed connection does not.

mod silence;

use std::future::pending;
use std::time::Duration;

use hustings::elector::{Elector, Leadership, LossCause, WorkFailure};
use hustings::internal::{LeadershipInternals, WorkEnd, WorkEvent};
use hustings::internal::{defers_stop, record_orphaned_attempts, schedule};
use hustings::types::Time;
use tokio::sync::mpsc::unbounded_channel;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::silence::Renewals;
use super::Client;
use crate::commands::run::deadline::{Deadline, TICK, Timestamp};
use crate::commands::run::signals::SIGNAL_SKEW;
use crate::commands::run::socket::Policy;
use crate::commands::run::socket::connection::Connection;
use crate::commands::run::socket::jobs::RemoteJobs;
use crate::commands::run::socket::process::Process;
use crate::commands::run::socket::protocol::{
    FEATURES, Grant, Renewal, Request, Response, Sleep, millis,
};
use crate::commands::run::socket::release_watch::ReleaseWatch;
use crate::commands::run::socket::sparing::Sparing;

const LOG_TARGET: &str = "hustings::run::socket::holder";

/// A renewal gets its response once the lease has grown by an eighth, or by this if that is less.
/// This is below the longest usual heartbeat interval, so the client's lease survives the same
/// pauses as the member's.
const GROWTH_STEP_MAX: Duration = Duration::from_millis(200);

/// A client counts its lease from before its request, so it sees the end before the member does.
/// A lease counts as running out in its last sixteenth, and for at most this long.
const EXPIRY_MARGIN_MAX: Duration = Duration::from_millis(250);

/// The member's request that the client stop its work.
#[derive(Clone, Copy)]
struct Stop {
    cause: LossCause,
    since: Time,
    /// A response has passed the request on to the client.
    is_sent: bool,
}

/// The time at which a pending request gets its response.
#[derive(Clone, Copy, PartialEq)]
enum Respond {
    Now,
    /// Only once the lease has grown or ended, or there is an order for the client.
    OnChange,
}

/// The state of one client's leadership.
struct Holder<'a> {
    lead: &'a Leadership,
    policy: &'a Policy,
    connection: &'a mut Connection,
    release_watch: &'a mut ReleaseWatch,
    /// Sent in the first response only.
    grant: Option<Grant>,
    /// The arrival time of the request that awaits a response.
    requested_at: Option<Timestamp>,
    /// The latest end of any lease that the client was granted.
    granted: Option<Deadline>,
    /// See [`EXPIRY_MARGIN_MAX`].
    expiry_margin: Duration,
    /// The time of the last response with a lease.
    answered_at: Time,
    /// When the work counts as stalled. The elector acts on that only until a handover begins.
    stalls_at: Time,
    /// Until when an attempt puts that off, because it may be what blocks the client.
    may_block_until: Time,
    /// When the client's event loop last renewed.
    heard_at: Time,
    /// The last renewal said that the event loop is blocked.
    says_blocked: bool,
    /// Whether the scheduler was last told that the client is blocked.
    was_blocked: bool,
    has_logged_block: bool,
    has_renewed: bool,
    renewals: Renewals,
    /// Set once the leadership is lost or being handed over.
    stop: Option<Stop>,
    /// `None` if the client has declared no job.
    jobs: Option<RemoteJobs<'a>>,
    /// `None` unless a hang would get the client killed.
    sparing: Option<Sparing<'a>>,
}

/// Returns once the client's work or lease has ended. `requested_at`: when its `lead` arrived.
pub(super) async fn hold(
    elector: &Elector,
    lead: &Leadership,
    policy: &Policy,
    client: &mut Client,
    requested_at: Timestamp,
) -> WorkEnd {
    let has_jobs = client.plan.names().next().is_some();
    let grant = Grant {
        fence: lead.fence().get(),
        cluster: policy.cluster.clone(),
        group: policy.group.clone(),
        node: lead.node().to_string(),
        bootstrap: lead.bootstrap_hex(),
        traceparent: lead.election_context().to_traceparent(),
        drain_limit_ms: millis(policy.drain_limit),
        work_timeout_ms: policy.work_timeout.map(millis),
        features: FEATURES,
    };
    let may_be_killed = policy.kills_holder && client.process.kill_handle().is_ok();
    let mut holder = Holder {
        lead,
        policy,
        connection: &mut client.connection,
        release_watch: &mut client.release_watch,
        grant: Some(grant),
        requested_at: Some(requested_at),
        granted: None,
        expiry_margin: Duration::ZERO,
        answered_at: hustings::clock::now(),
        stalls_at: hustings::clock::now() + policy.stall_limit,
        may_block_until: Time::ZERO,
        heard_at: hustings::clock::now(),
        says_blocked: false,
        was_blocked: false,
        has_logged_block: false,
        has_renewed: false,
        renewals: Renewals::Timely,
        stop: None,
        jobs: None,
        sparing: may_be_killed.then(|| Sparing::begin(elector, lead, policy)),
    };

    if !has_jobs {
        return holder.serve(&client.process).await;
    }

    let (sender, attempts) = unbounded_channel();
    holder.jobs = Some(RemoteJobs::new(&client.plan, attempts));

    // In its own task, an idle scheduler is not polled at each of the holder's ticks.
    let mut scheduler = JoinSet::new();
    let lead = lead.clone();
    let plan = client.plan.clone();
    scheduler.spawn(async move { schedule(&lead, &plan, sender).await });

    let end = holder.serve(&client.process).await;
    match scheduler.join_all().await.pop() {
        Some(Err(failure)) => WorkEnd::Failed(failure),
        _ => end,
    }
}

impl Holder<'_> {
    /// Serves the client until its work has ended, and then answers any pending request.
    async fn serve(mut self, process: &Process) -> WorkEnd {
        self.lead.report_work(WorkEvent::Renewed);
        let end = self.run(process).await;
        if end == WorkEnd::Killed {
            record_orphaned_attempts(self.lead);
        }
        if self.requested_at.is_some() {
            self.connection.send(&Response::Idle);
        }

        if end == WorkEnd::Stopped {
            self.log_replacement();
        }

        // A client that never got its grant has nothing to release.
        match self.granted {
            Some(_) => self.release_watch.record(self.unfinished()),
            None => self.release_watch.cancel(),
        }
        end
    }

    /// Answers renewals until the client releases, its process ends, or its last lease expires.
    async fn run(&mut self, process: &Process) -> WorkEnd {
        loop {
            self.check_block();
            self.check_hang().await;
            if self.stop.is_some() {
                self.release_watch.record(self.unfinished());
            }

            if let Err(error) = self.respond(Respond::OnChange) {
                return self
                    .fail_after_lease(format!("cannot write the socket's lock file: {error}"))
                    .await;
            }

            let left = self.granted.map_or(Duration::ZERO, |granted| granted.kill.remaining());
            if let Some(end) = self.end_without_release()
                && left.is_zero()
            {
                return end;
            }

            // Poll faster near the lease's end, so that an extension reaches the client in time.
            let tick = if left.is_zero() {
                TICK
            } else {
                (left / 32).clamp(Duration::from_millis(1), TICK)
            };
            tokio::select! {
                biased;
                cause = self.lead.lost(), if self.stop.is_none() => {
                    self.stop = Some(Stop { cause, since: hustings::clock::now(), is_sent: false });
                }
                request = self.connection.next(), if self.connection.is_open() => match request {
                    Some(Ok(Request::Release { error, finished })) => {
                        return self.release(error, finished);
                    }
                    Some(Ok(Request::Renew(renewal))) => self.renew(renewal),
                    Some(Ok(Request::Lead {} | Request::Leader {} | Request::Job(_))) => {
                        let remedy = "send release first, or use another connection";
                        self.refuse(&Response::refused("already_leading", remedy));
                    }
                    Some(Err(refusal)) => self.refuse(&Response::Refused(refusal)),
                    None => {}
                },
                () = process.ended() => return self.end_of_process().await,
                () = receive_attempts(self.jobs.as_mut()) => {}
                () = sleep(tick) => self.check_silence(),
            }
        }
    }

    /// Answers the pending request, if any. Fails if the lease cannot be stored.
    fn respond(&mut self, when: Respond) -> std::io::Result<()> {
        let Some(requested_at) = self.requested_at else { return Ok(()) };

        let end = self.lead.lease_end().map(|end| match end {
            // A single member's lease never ends, but its client must stop if the member dies.
            Time::NEVER => hustings::clock::now() + self.policy.single_lease,
            end => end,
        });
        let Some(deadline) = end.map(Deadline::of_lease) else {
            self.mark_answered();
            self.connection.send(&Response::Idle);
            return Ok(());
        };
        if when == Respond::OnChange && !self.has_update(deadline) {
            return Ok(());
        }

        // Store the lease before granting it, in case this process is killed.
        self.policy.leases().record(deadline.kill.remaining())?;

        if self.is_response_overdue() {
            self.renewals = Renewals::AnsweredLate;
        }
        self.expiry_margin =
            (deadline.terminate.remaining() / 16).clamp(self.expiry_margin, EXPIRY_MARGIN_MAX);
        self.answered_at = hustings::clock::now();

        if self.granted.is_none_or(|granted| granted.kill <= deadline.kill) {
            self.granted = Some(deadline);
        }
        self.mark_answered();

        self.connection.send(&Response::Leading {
            lease_ms: millis(Duration::from_nanos(
                deadline.terminate.0.saturating_sub(requested_at.0),
            )),
            stop: self.stop.is_some_and(|stop| stop.is_sent),
            grant: self.grant.take(),
            orders: self.jobs.as_mut().map(RemoteJobs::take_orders).unwrap_or_default(),
        });
        Ok(())
    }

    fn mark_answered(&mut self) {
        self.requested_at = None;
        if self.is_stop_due()
            && let Some(stop) = &mut self.stop
        {
            stop.is_sent = true;
        }
    }

    /// Whether the client is to learn of the stop now. Its continuous jobs go on while the handover
    /// waits for a scheduled run.
    fn is_stop_due(&self) -> bool {
        self.stop.is_some_and(|stop| !stop.is_sent) && !defers_stop(self.lead)
    }

    /// Whether a response with `deadline` would bring the client a longer lease or an order.
    fn has_update(&self, deadline: Deadline) -> bool {
        let step =
            (deadline.terminate.remaining() / 8).clamp(Duration::from_millis(1), GROWTH_STEP_MAX);
        let has_grown =
            self.granted.is_none_or(|old| old.terminate.after(step) <= deadline.terminate);
        let has_orders = self.jobs.as_ref().is_some_and(RemoteJobs::has_orders);

        has_grown || has_orders || self.is_stop_due()
    }

    /// Whether the client asked in time, and its lease is running out while it waits.
    fn is_response_overdue(&self) -> bool {
        let (Some(requested_at), Some(granted)) = (self.requested_at, self.granted) else {
            return false;
        };
        requested_at < granted.terminate && granted.terminate.remaining() <= self.expiry_margin
    }

    /// Called when the client's work ends. If the member extended the lease too late, reports that
    /// as the cause, whatever reason the client gives.
    fn check_lapse(&self) {
        let has_run_out = self.renewals == Renewals::AnsweredLate || self.is_response_overdue();
        if has_run_out && self.lead.is_valid() {
            self.lead.report_work(WorkEvent::LeaseRanOut);
        }
    }

    /// Responds to the pending request now, since each request gets one response, in order.
    fn respond_to_previous(&mut self) {
        if self.respond(Respond::Now).is_err() {
            self.connection.send(&Response::Idle);
        }
        self.requested_at = None;
    }

    fn renew(&mut self, renewal: Renewal) {
        self.respond_to_previous();

        // Such renewals must not keep a blocked client's leadership for ever.
        if renewal.blocked && self.has_stalled() {
            self.connection.send(&Response::Idle);
            return;
        }

        self.requested_at = Some(Timestamp::now());
        self.has_renewed = true;
        self.says_blocked = renewal.blocked;
        if !renewal.blocked {
            self.end_silence(renewal.progress);
        }
        self.record(renewal);

        if self.renewals == Renewals::Missed && self.may_work() {
            self.lead.report_work(WorkEvent::Resumed);
        }
        self.renewals = Renewals::Timely;
    }

    /// Passes on what a renewal reports: progress, the wish to leave (`stop`), and job attempts.
    fn record(&mut self, renewal: Renewal) {
        self.lead.report_work(WorkEvent::Renewed);
        // A client renews as soon as it has a response. If it is later, it was blocked, and its
        // progress may date from before that.
        if renewal.progress {
            self.lead.report_work(WorkEvent::Progressed(self.answered_at));
        }

        if let Some(Sleep { ms, id }) = renewal.sleep {
            let attempt = self.jobs.as_ref().and_then(|jobs| jobs.lead_of(id?));
            attempt.unwrap_or(self.lead).report_work(WorkEvent::Sleeps(Duration::from_millis(ms)));
        }

        if renewal.stop && self.lead.is_valid() {
            self.lead.report_work(WorkEvent::Released);
        }
        if let Some(jobs) = &mut self.jobs {
            if let Some(blocker) = &renewal.blocker {
                jobs.record_blocker(blocker);
            }
            jobs.record(renewal.ended, &renewal.alive, self.answered_at);
        }
    }

    fn refuse(&mut self, refusal: &Response) {
        self.respond_to_previous();
        self.connection.send(refusal);
    }

    /// Handles the client's report that its work has ended: failed, `finished`, or else given up.
    fn release(&mut self, error: Option<String>, finished: bool) -> WorkEnd {
        self.release_watch.cancel();
        self.check_lapse();

        // One response for a pending renewal, and one for the release.
        if self.requested_at.take().is_some() {
            self.connection.send(&Response::Idle);
        }
        self.connection.send(&Response::Idle);

        if !self.lead.is_valid() {
            return WorkEnd::Stopped;
        }
        // All jobs have failed, which the scheduler reports.
        if self.jobs.as_ref().is_some_and(RemoteJobs::is_done) {
            return WorkEnd::Stopped;
        }

        match error {
            Some(error) => failed(&error),
            None if finished => WorkEnd::Finished,
            None => {
                self.lead.report_work(WorkEvent::Released);
                WorkEnd::Stopped
            }
        }
    }

    /// The process may have sent outcomes or a release just before it ended.
    async fn end_of_process(&mut self) -> WorkEnd {
        let requests: Vec<Request> = self.connection.last_requests().collect();
        for request in requests {
            match request {
                Request::Release { error, finished } => return self.release(error, finished),
                Request::Renew(renewal) => self.record(renewal),
                Request::Lead {} | Request::Leader {} | Request::Job(_) => {}
            }
        }

        // A signal to all processes may have ended the client first. For its runs, that is a
        // planned stop and no crash.
        if self.jobs.as_ref().is_some_and(RemoteJobs::has_scheduled_run) {
            let _ = timeout(SIGNAL_SKEW, self.lead.lost()).await;
        }
        self.end_unreleased(WorkEnd::Failed(WorkFailure::HolderDied))
    }

    fn end_unreleased(&self, failure: WorkEnd) -> WorkEnd {
        self.check_lapse();
        if self.lead.is_valid() { failure } else { WorkEnd::Stopped }
    }

    /// The outcome to report once the client's lease has expired; `None` if it may still renew.
    fn end_without_release(&self) -> Option<WorkEnd> {
        if self.granted.is_none() {
            Some(WorkEnd::Stopped)
        } else if self.lead.lease_end().is_none() {
            let is_idle = self.jobs.as_ref().is_some_and(RemoteJobs::is_client_idle);
            Some(if is_idle { WorkEnd::Stopped } else { WorkEnd::Killed })
        } else if self.has_stalled() {
            Some(WorkEnd::Stopped)
        } else if !self.connection.is_open() {
            Some(self.end_unreleased(failed("the holder's connection closed without a release")))
        } else if !self.has_renewed {
            Some(self.end_unreleased(failed("the holder did not renew its first lease")))
        } else {
            None
        }
    }

    /// Fails the work, but only once the lease that the client holds has ended.
    async fn fail_after_lease(&mut self, reason: String) -> WorkEnd {
        self.respond_to_previous();
        while self.granted.is_some_and(|granted| !granted.kill.has_passed()) {
            sleep(TICK).await;
        }
        failed(&reason)
    }
}

async fn receive_attempts(jobs: Option<&mut RemoteJobs<'_>>) {
    match jobs {
        Some(jobs) => jobs.receive().await,
        None => pending().await,
    }
}

fn failed(reason: &str) -> WorkEnd {
    WorkEnd::Failed(WorkFailure::Error(reason.into()))
}
