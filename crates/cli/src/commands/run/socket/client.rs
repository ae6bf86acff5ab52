//! Serves one client of the socket: answers it while it is idle, and campaigns for it in its turn.
//!
//! A client may declare jobs, and then sends `lead`. While it leads, `client/holder.rs` serves it.

mod holder;

use std::sync::Arc;
use std::time::Duration;

use hustings::elector::{Elector, Leadership, LossCause, WorkFailure};
use hustings::internal::{ApplicationEvent, WorkEnd, WorkEvent};
use hustings::internal::{ElectorInternals, LeadershipInternals, Plan};
use hustings::message::Willingness;
use hustings::types::NodeId;
use tokio::net::UnixStream;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use super::Policy;
use super::connection::Connection;
use super::process::Process;
use super::protocol::{self, Declaration, Request, Response};
use super::release_watch::ReleaseWatch;
use crate::commands::run::deadline::Timestamp;

const LOG_TARGET: &str = "hustings::run::socket::client";

/// The kernel closes a process's connections a moment before it reports the exit.
const EXIT_DELAY_MAX: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Client {
    connection: Connection,
    process: Arc<Process>,
    /// The jobs that the client has declared.
    plan: Plan,
    release_watch: ReleaseWatch,
}

/// Locked by the one client for which the member campaigns or leads.
#[derive(Debug, Default)]
pub(super) struct LeaderSlot {
    /// The newest fencing token granted to a client.
    fence: Option<u64>,
    /// The last client released, and no other member was willing to take over.
    is_vacant: bool,
}

/// The outcome of a `lead` request.
enum LeadOutcome {
    /// The client has led and leads no more, or the request was refused.
    Answered,
    /// The client sent this line while it waited.
    Interrupted(Result<Request, protocol::Refusal>),
    /// The client's connection or process ended while it waited.
    Disconnected,
}

impl Client {
    pub(super) fn new(stream: UnixStream, policy: &Policy) -> Client {
        let mut plan = Plan::default();
        if policy.work_timeout.is_none() {
            plan.ignore_work_timeout();
        }

        let process = Arc::new(Process::of(&stream));
        Client {
            connection: Connection::new(stream),
            process,
            plan,
            release_watch: ReleaseWatch::default(),
        }
    }

    /// Answers requests until the client disconnects.
    pub(super) async fn serve(
        mut self,
        elector: Elector,
        policy: Arc<Policy>,
        slot: Arc<Mutex<LeaderSlot>>,
    ) {
        let connected_at = Instant::now();
        let mut next = self.connection.next().await;
        while let Some(request) = next {
            match request {
                Ok(Request::Job(job)) => {
                    let response = self.declare(&job);
                    self.connection.send(&response);
                }
                Ok(Request::Lead {}) => {
                    // A client that asks again has ended its former work.
                    self.release_watch.cancel();
                    if policy.is_kill_stated
                        && let Err(cause) = self.process.kill_handle()
                    {
                        warn!(target: LOG_TARGET, "kill_holder cannot kill this client if it hangs: {cause}");
                    }

                    match self.lead(&elector, &policy, &slot).await {
                        LeadOutcome::Answered => {}
                        LeadOutcome::Interrupted(request) => {
                            self.connection.send(&Response::Idle);
                            next = Some(request);
                            continue;
                        }
                        LeadOutcome::Disconnected => {
                            self.connection.send(&Response::Idle);
                            self.report_crash(&elector, connected_at).await;
                            return;
                        }
                    }
                }
                Ok(Request::Leader {}) => self.connection.send(&known_leader(&elector, &policy)),
                Ok(Request::Renew(_)) => self.connection.send(&Response::Idle),
                Ok(Request::Release { .. }) => {
                    self.release_watch.cancel();
                    self.connection.send(&Response::Idle);
                }
                Err(refusal) => self.connection.send(&Response::Refused(refusal)),
            }

            next = self.connection.next().await;
        }
    }

    fn declare(&mut self, job: &Declaration) -> Response {
        let schedule = job.schedule.as_deref();
        let timeout = job.timeout_ms.map(Duration::from_millis);
        let retry_for = job.retry_for_ms.map(Duration::from_millis);
        let added = self.plan.add_retrying(&job.name, schedule, timeout, job.attempts, retry_for);
        if let Err(error) = added {
            return Response::refused("invalid_job", error.to_string());
        }

        Response::Idle
    }

    /// Reports a waiting client whose process has ended without a release. An application server
    /// may replace that worker at once, and the member would then notice no absence.
    async fn report_crash(&mut self, elector: &Elector, connected_at: Instant) {
        let lasted = connected_at.elapsed();
        let has_released =
            self.connection.last_requests().any(|it| matches!(it, Request::Release { .. }));

        if !has_released && timeout(EXIT_DELAY_MAX, self.process.ended()).await.is_ok() {
            elector.report_application(ApplicationEvent::ClientCrashed(lasted));
        }
    }

    /// Waits for leadership, and holds it for the client.
    async fn lead(
        &mut self,
        elector: &Elector,
        policy: &Arc<Policy>,
        slot: &Mutex<LeaderSlot>,
    ) -> LeadOutcome {
        let requested_at = Timestamp::now();
        let place = policy.queue.join(self.plan.names().map(str::to_owned).collect());
        elector.declare_jobs(&place.jobs);

        let elected = tokio::select! {
            biased;
            request = self.connection.next() => {
                return request.map_or(LeadOutcome::Disconnected, LeadOutcome::Interrupted);
            }
            // A child may have inherited the connection.
            () = self.process.ended() => return LeadOutcome::Disconnected,
            elected = campaign(elector, policy, slot) => elected,
            refusal = place.refusal(elector) => {
                warn!(target: LOG_TARGET, "refused a client: {refusal}");
                self.connection.send(&Response::refused("other_jobs", refusal));
                return LeadOutcome::Answered;
            }
        };
        let Some((mut slot, lead)) = elected else {
            self.connection
                .send(&Response::refused("shutting_down", "the member shuts down: connect again"));
            return LeadOutcome::Answered;
        };

        slot.fence = Some(lead.fence().get());
        self.release_watch.start(elector, policy, &self.process, lead.fence().get());
        let end = self.hold(elector, &lead, policy, requested_at).await;

        // If no other member wants the released leadership, the next client campaigns at once.
        let cause = if lead.is_valid() { None } else { Some(lead.lost().await) };
        let has_resigned = match cause {
            Some(LossCause::Resigning) => true,
            // In a cluster of one, only the client's lease can lapse, and nobody can take over.
            Some(LossCause::LeaseLapsed) => elector.members().len() == 1,
            _ => false,
        };
        let has_released = matches!(end, WorkEnd::Finished) || has_resigned;
        slot.is_vacant = has_released && !is_another_willing(elector, lead.node()).await;

        match end {
            WorkEnd::Failed(WorkFailure::Error(text)) => lead.fail(text),
            end => lead.end(end),
        }
        LeadOutcome::Answered
    }

    async fn hold(
        &mut self,
        elector: &Elector,
        lead: &Leadership,
        policy: &Policy,
        requested_at: Timestamp,
    ) -> WorkEnd {
        let fence = lead.fence().get();
        info!(target: LOG_TARGET, fence, "a client leads");

        policy.completion.record_start();
        let end = holder::hold(elector, lead, policy, self, requested_at).await;
        policy.completion.record_end(&end, self.plan.names().next().is_some());

        if matches!(end, WorkEnd::Killed) {
            let remedy =
                if policy.kills_holder { "" } else { ". --kill-holder ends such a process" };
            warn!(
                target: LOG_TARGET,
                fence,
                "the client did not release within its lease or the drain_limit: its work may still run{remedy}"
            );
        }
        info!(target: LOG_TARGET, fence, "the client leads no more");
        end
    }
}

/// Waits for a client's turn, and then for a new leadership. `None` if the member shuts down.
async fn campaign<'a>(
    elector: &Elector,
    policy: &Policy,
    slot: &'a Mutex<LeaderSlot>,
) -> Option<(MutexGuard<'a, LeaderSlot>, Leadership)> {
    let mut slot = slot.lock().await;

    // A client of this member's previous process may still hold a lease.
    let free_at = policy.leases().free_at();
    while !free_at.has_passed() {
        sleep(free_at.remaining()).await;
    }

    // After resigning, the member would otherwise wait an election timeout for the others.
    if std::mem::take(&mut slot.is_vacant) {
        elector.campaign_now().ok()?;
    }

    loop {
        let lead = elector.campaign().await.ok()?;
        // Never grant a fencing token twice: resign, and win a new term instead.
        if Some(lead.fence().get()) != slot.fence {
            return Some((slot, lead));
        }
        lead.report_work(WorkEvent::Released);
        lead.end(WorkEnd::Stopped);
    }
}

fn known_leader(elector: &Elector, policy: &Policy) -> Response {
    let leader = elector.leader();
    Response::Leader {
        node: policy.node.clone(),
        leader: leader.as_ref().map(|leader| leader.node.to_string()),
        advertised: leader.and_then(|leader| leader.advertised),
    }
}

async fn is_another_willing(elector: &Elector, own: &NodeId) -> bool {
    let members = elector.collective_state().await.into_iter().flat_map(|state| state.members);
    let mut others = members.filter(|it| it.node != *own && it.in_contact == Some(true));
    others.any(|it| it.willingness == Some(Willingness::Willing))
}
