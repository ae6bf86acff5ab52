//! Serves leadership to local programs on a Unix socket (`docs/socket.md`). Clients queue, and each
//! leadership goes to one, the *holder*, which renews its lease until it releases it.

mod connection;
mod endpoint;
mod holder;
mod jobs;
mod protocol;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, PoisonError, Weak};
use std::time::Duration;

use hustings::Settings;
use hustings::elector::{DRAIN_LIMIT, Elector, LossCause, WorkEnd, WorkFailure};
use hustings::jobs::internal::Plan;
use hustings::message::Willingness;
use hustings::settings::TOLERATE_PAUSES;
use hustings::types::NodeId;
use rustix::process::geteuid;
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};
use tracing::{info, warn};

use self::connection::{Connection, Process};
use self::endpoint::{Endpoint, LockFile, PRIVATE_MODE};
use self::protocol::{Request, Response};
use super::deadline::{TICK, Timestamp};

/// The environment variable with the socket's path, for the command and for a sidecar.
pub(super) const ENV_VAR: &str = "HUSTINGS_SOCKET";
/// Without a `work_timeout`, a holder is replaced once it has not renewed for this long.
pub(super) const RENEWAL_TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
const CLIENTS_MAX: usize = 128;
/// A single member's lease never ends, so its clients get `tolerate_pauses` plus this to renew.
const SINGLE_SLACK: Duration = Duration::from_millis(600);
const RESTORE_EVERY: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Server {
    endpoint: Endpoint,
    slot: Arc<Mutex<LeaderSlot>>,
    clients: JoinSet<()>,
}

/// Locked by the one client for which the member campaigns or leads.
#[derive(Debug)]
struct LeaderSlot {
    lock: LockFile,
    /// The newest fencing token granted to a client.
    fence: Option<u64>,
    /// The last client released, and no other member was willing to take over.
    is_vacant: bool,
}

#[derive(Debug)]
struct Policy {
    cluster: String,
    group: String,
    drain_limit: Duration,
    single_lease: Duration,
    /// The user's `work_timeout`, which only a renewal with `progress` resets.
    work_timeout: Option<Duration>,
    /// The names of the jobs of each client that waits or leads.
    declared: std::sync::Mutex<Vec<Weak<BTreeSet<String>>>>,
}

#[derive(Debug)]
struct Client {
    connection: Connection,
    process: Process,
    plan: Plan,
}

impl Server {
    /// Clients can connect after this, and get responses once [`Server::serve`] runs.
    pub(super) fn bind(path: &Path, mode: Option<u32>) -> Result<Server, String> {
        let (endpoint, lock) = Endpoint::open(path, mode.unwrap_or(PRIVATE_MODE))?;
        if !lock.free_at.has_passed() {
            warn!(
                "the previous member on this socket did not shut down: its client's lease may run for \
                 another {} ms",
                lock.free_at.remaining().as_millis()
            );
        }
        let slot = Arc::new(Mutex::new(LeaderSlot { lock, fence: None, is_vacant: false }));
        Ok(Server { endpoint, slot, clients: JoinSet::new() })
    }

    pub(super) fn path(&self) -> &Path {
        self.endpoint.path()
    }

    /// Accepts clients, and never returns. Connected clients are served until [`Server::close`].
    pub(super) async fn serve(&mut self, elector: &Elector, settings: &Settings) {
        let status = elector.status().await;
        let policy = Arc::new(Policy {
            cluster: status.cluster.to_string(),
            group: status.group.to_string(),
            drain_limit: settings.drain_limit.unwrap_or(DRAIN_LIMIT),
            single_lease: settings.tolerate_pauses.unwrap_or(TOLERATE_PAUSES) + SINGLE_SLACK,
            work_timeout: settings.work_timeout.filter(|limit| !limit.is_zero()),
            declared: std::sync::Mutex::default(),
        });
        let mut restore = interval(RESTORE_EVERY);
        loop {
            tokio::select! {
                accepted = self.endpoint.listener.accept() => match accepted {
                    Ok((stream, _)) => self.admit(stream, elector, &policy),
                    // Out of file descriptors.
                    Err(_) => sleep(TICK).await,
                },
                _ = restore.tick() => self.endpoint.restore(),
            }
        }
    }

    fn admit(&mut self, stream: UnixStream, elector: &Elector, policy: &Arc<Policy>) {
        while self.clients.try_join_next().is_some() {}
        // The file has other permissions for a moment after it is bound.
        let is_trusted =
            |uid| self.endpoint.mode & 0o077 != 0 || uid == 0 || uid == geteuid().as_raw();
        let refusal = if !stream.peer_cred().is_ok_and(|peer| is_trusted(peer.uid())) {
            Response::refused("forbidden", "the socket is private to its user: set --socket-mode")
        } else if self.clients.len() >= CLIENTS_MAX {
            let message =
                format!("a member serves {CLIENTS_MAX} connections: open one in each process");
            Response::refused("too_many_clients", message)
        } else {
            let mut plan = Plan::default();
            if policy.work_timeout.is_none() {
                plan.ignore_work_timeout();
            }
            let process = Process::of(&stream);
            let client = Client { process, connection: Connection::new(stream), plan };
            self.clients.spawn(client.serve(elector.clone(), policy.clone(), self.slot.clone()));
            return;
        };
        Connection::new(stream).send(&refusal);
    }

    /// Waits until no client holds a lease. Call it after the elector has shut down.
    pub(super) async fn close(&mut self) {
        self.slot.lock().await.lock.clear();
        self.clients.shutdown().await;
    }
}

impl Policy {
    /// Warns if another client has other jobs. This one's count until the result is dropped.
    fn compare_jobs(&self, plan: &Plan) -> Arc<BTreeSet<String>> {
        let own = Arc::new(plan.names().map(str::to_owned).collect::<BTreeSet<_>>());
        let mut declared = self.declared.lock().unwrap_or_else(PoisonError::into_inner);
        declared.retain(|names| names.strong_count() > 0);

        if let Some(other) = declared.iter().filter_map(Weak::upgrade).find(|other| *other != own) {
            warn!(
                "two clients differ in the jobs {:?}, and only one client leads at a time. Declare all jobs in one \
                 list, in every process",
                own.symmetric_difference(&other).collect::<Vec<_>>()
            );
        }

        declared.push(Arc::downgrade(&own));
        own
    }
}

impl Client {
    async fn serve(mut self, elector: Elector, policy: Arc<Policy>, slot: Arc<Mutex<LeaderSlot>>) {
        let mut next = self.connection.next().await;
        while let Some(request) = next {
            match request {
                Ok(Request::Job { name, schedule, timeout_ms, attempts }) => {
                    let timeout = timeout_ms.map(Duration::from_millis);
                    let response =
                        match self.plan.add(&name, schedule.as_deref(), timeout, attempts) {
                            Ok(()) => Response::Idle,
                            Err(error) => Response::refused("invalid_job", error.to_string()),
                        };
                    self.connection.send(&response);
                }
                Ok(Request::Lead {}) => {
                    let _declared = policy.compare_jobs(&self.plan);
                    if let Some(interruption) = self.lead(&elector, &policy, &slot).await {
                        self.connection.send(&Response::Idle);
                        next = interruption;
                        continue;
                    }
                }
                Ok(Request::Renew(_) | Request::Release { .. }) => {
                    self.connection.send(&Response::Idle);
                }
                Err(refusal) => self.connection.send(&Response::Refused(refusal)),
            }
            next = self.connection.next().await;
        }
    }

    /// Waits for leadership, and holds it for the client. If a request or a disconnect interrupts
    /// the wait, returns `Some` of what [`Connection::next`] would have returned.
    async fn lead(
        &mut self,
        elector: &Elector,
        policy: &Policy,
        slot: &Mutex<LeaderSlot>,
    ) -> Option<Option<Result<Request, protocol::Refusal>>> {
        let requested_at = Timestamp::now();
        let elected = async {
            let mut slot = slot.lock().await;
            while !slot.lock.free_at.has_passed() {
                sleep(slot.lock.free_at.remaining()).await;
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
                lead.resign();
                lead.end(WorkEnd::Stopped);
            }
        };
        let elected = tokio::select! {
            biased;
            request = self.connection.next() => return Some(request),
            // A child may have inherited the connection.
            () = self.process.ended() => return Some(None),
            elected = elected => elected,
        };
        let Some((mut slot, lead)) = elected else {
            self.connection
                .send(&Response::refused("shutting_down", "the member shuts down: connect again"));
            return None;
        };
        let fence = *slot.fence.insert(lead.fence().get());
        info!(fence, "a client leads");
        let end = holder::hold(&lead, policy, self, &mut slot.lock, requested_at).await;
        if matches!(end, WorkEnd::Killed) {
            warn!(
                fence,
                "the client did not release within its lease or the drain_limit: its work may still run"
            );
        }
        info!(fence, "the client leads no more");
        let has_resigned = !lead.is_valid() && lead.lost().await == LossCause::Resigning;
        let has_released = matches!(end, WorkEnd::Finished) || has_resigned;
        slot.is_vacant = has_released && !is_another_willing(elector, lead.node()).await;
        match end {
            WorkEnd::Failed(WorkFailure::Error(text)) => lead.fail(text),
            end => lead.end(end),
        }
        None
    }
}

async fn is_another_willing(elector: &Elector, own: &NodeId) -> bool {
    let members = elector.collective_state().await.into_iter().flat_map(|state| state.members);
    let mut others = members.filter(|it| it.node != *own && it.in_contact == Some(true));
    others.any(|it| it.willingness == Some(Willingness::Willing))
}
