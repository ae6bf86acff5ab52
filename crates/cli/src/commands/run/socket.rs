//! Serves leadership to local programs on a Unix socket (`docs/work.md`). Clients queue, and each
//! leadership goes to one, the *holder*, which renews its lease until it releases it.
//!
//! A holder may outlive a killed member. So `LeaseRecord` (`socket/lease_record.rs`) stores the
//! longest lease granted, in the socket's lock file and in the data directory. A clean exit clears
//! it, and a member that finds it waits that long. `socket/client.rs` serves each connection.

mod client;
mod completion;
mod connection;
mod endpoint;
mod jobs;
mod lease_record;
mod process;
mod protocol;
mod queue;
mod release_watch;
mod sparing;

use std::path::Path;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use hustings::Settings;
use hustings::elector::{DRAIN_LIMIT, Elector};
use hustings::internal::SettingsInternals;
use hustings::internal::{ApplicationEvent, ElectorInternals};
use hustings::settings::TOLERATE_PAUSES;
use rustix::process::geteuid;
use tokio::net::UnixStream;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};
use tracing::{error, info, warn};

use self::client::{Client, LeaderSlot};
pub(super) use self::completion::Completion;
use self::connection::Connection;
use self::endpoint::Endpoint;
use self::lease_record::LeaseRecord;
use self::protocol::Response;
use self::queue::Queue;
pub(super) use self::sparing::Victims;
use super::deadline::TICK;

const LOG_TARGET: &str = "hustings::run::socket";

/// The environment variable with the socket's path, for the command and for a sidecar.
pub(super) const ENV_VAR: &str = "HUSTINGS_SOCKET";
/// Without a `work_timeout`, a holder is replaced once it has not renewed for this long, unless an
/// attempt has time left.
pub(super) const RENEWAL_TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);
/// The permissions of the socket by default, and of the files that record its leases.
const PRIVATE_MODE: u32 = 0o600;
const CLIENTS_MAX: usize = 128;
/// A single member's lease never ends, so its clients get `tolerate_pauses` plus this to renew.
const SINGLE_SLACK: Duration = Duration::from_millis(600);
/// The interval at which the socket is checked, and made again if it was removed.
const RESTORE_EVERY: Duration = Duration::from_secs(2);

/// The socket before the elector has started.
#[derive(Debug)]
pub(super) struct Listener {
    endpoint: Endpoint,
    leases: LeaseRecord,
}

/// Accepts clients, and runs a task for each.
#[derive(Debug)]
pub(super) struct Server {
    endpoint: Endpoint,
    policy: Arc<Policy>,
    /// Locked by the one client for which the member campaigns or leads. The others queue for it.
    slot: Arc<Mutex<LeaderSlot>>,
    clients: JoinSet<()>,
    /// The socket was removed, and could not be made again.
    is_unreachable: bool,
    /// The last try to accept a client has failed.
    cannot_accept: bool,
}

/// The settings and records that all clients share.
#[derive(Debug)]
struct Policy {
    cluster: String,
    group: String,
    node: String,
    drain_limit: Duration,
    /// The length of a client's lease on a single member.
    single_lease: Duration,
    /// The user's `work_timeout`, which only a renewal with `progress` resets.
    work_timeout: Option<Duration>,
    /// The longest time without that progress, or else without a renewal, including pauses.
    stall_limit: Duration,
    kills_holder: bool,
    /// The user has set `kill_holder`, and so is told of a client that cannot be killed.
    is_kill_stated: bool,
    victims: Victims,
    completion: Completion,
    /// Has a receiver for each holder that is killed unless it releases.
    pending_kills: watch::Sender<()>,
    queue: Queue,
    leases: std::sync::Mutex<LeaseRecord>,
}

/// Whether a client whose work hangs is killed. A standby command is this member's to restart, and
/// a sidecar's client is not.
pub(super) fn kills_holder(settings: &Settings) -> bool {
    settings.kill_holder.unwrap_or(settings.run().standby)
}

impl Listener {
    /// Clients can connect after this, and get responses once [`Server::serve`] runs.
    pub(super) fn bind(path: &Path, mode: Option<u32>) -> Result<Listener, String> {
        let (endpoint, leases) = Endpoint::open(path, mode.unwrap_or(PRIVATE_MODE))
            .map_err(|error| cannot_listen(path, &error))?;
        Ok(Listener { endpoint, leases })
    }

    /// Creates the server, which grants no lease while one of an earlier process may last.
    /// `has_fixed_path`: that process used the same socket.
    pub(super) async fn into_server(
        self,
        elector: &Elector,
        settings: &Settings,
        has_fixed_path: bool,
        victims: Victims,
    ) -> Result<Server, String> {
        let Listener { endpoint, mut leases } = self;
        let tolerance = settings.tolerate_pauses.unwrap_or(TOLERATE_PAUSES);
        let single_lease = tolerance + SINGLE_SLACK;

        if let Some(data) = &settings.data {
            leases.open_copy(data)?;
        }
        if !leases.free_at().has_passed() {
            warn!(
                target: LOG_TARGET,
                "the previous member on this socket did not shut down: its client's lease may run for \
                 another {} ms",
                leases.free_at().remaining().as_millis()
            );
        } else if settings.data.is_none() && has_fixed_path && endpoint.is_new {
            // Nothing tells a first start from a crash after which the directory was replaced.
            info!(
                target: LOG_TARGET,
                "no client leads for {single_lease:?}, in case an earlier member granted a lease on \
                 this socket. With --data, that wait follows only a crash"
            );
            leases.wait_for(single_lease);
        }

        // Store the expected lease length now, so that a grant seldom waits for the disk.
        let status = elector.status().await;
        let usual_lease = match status.promise_ms {
            Some(promise) if !settings.single => Duration::from_millis(promise),
            _ => single_lease,
        };
        leases.allocate(usual_lease).map_err(|error| cannot_listen(&endpoint.path, &error))?;

        let work_timeout = settings.work_timeout.filter(|limit| !limit.is_zero());
        let policy = Arc::new(Policy {
            cluster: status.cluster.to_string(),
            group: status.group.to_string(),
            node: status.node.to_string(),
            drain_limit: settings.drain_limit.unwrap_or(DRAIN_LIMIT),
            single_lease,
            work_timeout,
            stall_limit: work_timeout.unwrap_or(RENEWAL_TIMEOUT_DEFAULT) + tolerance,
            kills_holder: kills_holder(settings),
            is_kill_stated: settings.kill_holder == Some(true),
            victims,
            completion: Completion::default(),
            pending_kills: watch::Sender::new(()),
            queue: Queue::default(),
            leases: std::sync::Mutex::new(leases),
        });
        Ok(Server {
            endpoint,
            policy,
            slot: Arc::default(),
            clients: JoinSet::new(),
            is_unreachable: false,
            cannot_accept: false,
        })
    }
}

impl Server {
    pub(super) fn path(&self) -> &Path {
        &self.endpoint.path
    }

    pub(super) fn completion(&self) -> Completion {
        self.policy.completion.clone()
    }

    /// Accepts clients, and never returns. Connected clients are served until [`Server::close`].
    pub(super) async fn serve(&mut self, elector: &Elector) {
        let mut restore = interval(RESTORE_EVERY);
        loop {
            tokio::select! {
                accepted = self.endpoint.listener.accept() => match accepted {
                    Ok((stream, _)) => self.admit(stream, elector),
                    Err(cause) => self.pause_accepting(&cause).await,
                },
                _ = restore.tick() => self.restore(elector),
            }
        }
    }

    /// Logs the first of a series of failures. The client stays in the socket's queue.
    async fn pause_accepting(&mut self, cause: &std::io::Error) {
        if !std::mem::replace(&mut self.cannot_accept, true) {
            warn!(
                target: LOG_TARGET,
                "the socket cannot accept clients: {cause}. Check this member's limit of open files"
            );
        }
        sleep(TICK).await;
    }

    /// Makes a removed socket again, or reports once that no client can connect.
    fn restore(&mut self, elector: &Elector) {
        let restored = self.endpoint.restore(&mut self.policy.leases());
        let was_unreachable = std::mem::replace(&mut self.is_unreachable, restored.is_err());

        match restored {
            Ok(()) if was_unreachable => elector.report_application(ApplicationEvent::SocketOpened),
            Err(cause) if !was_unreachable => {
                error!(
                    target: LOG_TARGET,
                    "no client can connect: the socket {:?} was removed, and cannot be made again: \
                     {cause}. Repair its directory, or restart the member",
                    self.path()
                );
                elector.report_application(ApplicationEvent::SocketLost);
            }
            _ => {}
        }
    }

    /// Starts a task for a new client, or refuses it.
    fn admit(&mut self, stream: UnixStream, elector: &Elector) {
        self.cannot_accept = false;

        // Only running tasks count towards the limit.
        while self.clients.try_join_next().is_some() {}

        if let Some(refusal) = self.refusal_for(&stream) {
            Connection::new(stream).send(&refusal);
            return;
        }

        let client = Client::new(stream, &self.policy);
        self.clients.spawn(client.serve(elector.clone(), self.policy.clone(), self.slot.clone()));
    }

    fn refusal_for(&self, stream: &UnixStream) -> Option<Response> {
        if !stream.peer_cred().is_ok_and(|peer| self.is_trusted(peer.uid())) {
            let message = "the socket is private to its user: set --socket-mode";
            return Some(Response::refused("forbidden", message));
        }
        if self.clients.len() >= CLIENTS_MAX {
            let message =
                format!("a member serves {CLIENTS_MAX} connections: open one in each process");
            return Some(Response::refused("too_many_clients", message));
        }
        None
    }

    /// Whether a user may connect. This repeats the check of the socket's mode, because the file
    /// has other permissions for a moment after it is bound.
    fn is_trusted(&self, uid: u32) -> bool {
        let is_shared = self.endpoint.mode & 0o077 != 0;
        is_shared || uid == 0 || uid == geteuid().as_raw()
    }

    /// Waits until no client holds a lease. Call it after the elector has shut down.
    pub(super) async fn close(&mut self) {
        drop(self.slot.lock().await);
        self.policy.leases().clear();

        // Wait until each holder that is due to be killed has released or was killed: the next
        // member on this socket would not know of it.
        self.policy.pending_kills.closed().await;
        self.clients.shutdown().await;
    }
}

impl Policy {
    fn leases(&self) -> MutexGuard<'_, LeaseRecord> {
        self.leases.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn cannot_listen(path: &Path, cause: &std::io::Error) -> String {
    format!(
        "cannot listen on {path:?}: {cause}. Give --socket a path of its own, in a directory that \
         exists and is writable"
    )
}
