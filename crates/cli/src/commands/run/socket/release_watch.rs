//! Acts on a holder whose work goes on after its leadership: kills its process with `kill_holder`,
//! and otherwise reports it as stuck.
//!
//! No successor waits for this, so it can be late. The work first gets its *own time*: its timeout,
//! or five minutes. Only a shutdown of the member has a deadline that comes sooner.

use std::sync::Arc;
use std::time::Duration;

use hustings::elector::{Elector, Leadership, LossCause};
use hustings::internal::{CANCEL_LIMIT, OWN_TIME_DEFAULT, Overrun};
use hustings::types::Time;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};
use tracing::info;

use super::process::Process;
use super::{Policy, sparing};

const LOG_TARGET: &str = "hustings::run::socket::client";

/// Watches one client's latest leadership. The watch outlives the connection and this value, since
/// closing the connection does not end the work.
#[derive(Debug, Default)]
pub(super) struct ReleaseWatch {
    task: Option<AbortHandle>,
    /// Closes when the client has disconnected.
    unfinished: watch::Sender<Unfinished>,
}

/// The work that a holder has not been seen to end. It reports no endings after its lease.
#[derive(Debug, Clone, Default)]
pub(super) struct Unfinished {
    /// Empty for plain work.
    pub(super) jobs: Vec<String>,
    /// When the last of its timeouts passes. [`Time::NEVER`] if some of it has none.
    pub(super) times_out_at: Time,
}

struct Watcher {
    elector: Elector,
    policy: Arc<Policy>,
    process: Arc<Process>,
    fence: u64,
    unfinished: watch::Receiver<Unfinished>,
}

impl ReleaseWatch {
    /// Begins to watch the leadership that this member has just won for the client.
    pub(super) fn start(
        &mut self,
        elector: &Elector,
        policy: &Arc<Policy>,
        process: &Arc<Process>,
        fence: u64,
    ) {
        // Unlike a clone, this handle does not keep the leadership alive.
        let lead = elector.leadership();
        // Shutdown waits until this is dropped, so that the member cannot exit before the kill.
        let pending_kill = policy.kills_holder.then(|| policy.pending_kills.subscribe());

        let watcher = Watcher {
            elector: elector.clone(),
            policy: policy.clone(),
            process: process.clone(),
            fence,
            unfinished: self.unfinished.subscribe(),
        };
        self.task = Some(tokio::spawn(watcher.run(lead, pending_kill)).abort_handle());
    }

    pub(super) fn record(&self, unfinished: Unfinished) {
        self.unfinished.send_replace(unfinished);
    }

    /// Call this once the client's work has ended.
    pub(super) fn cancel(&mut self) {
        if let Some(task) = self.task.take() {
            task.abort();
        }
    }
}

impl Watcher {
    async fn run(self, lead: Option<Leadership>, pending_kill: Option<watch::Receiver<()>>) {
        // Count the workers at the end of the leadership, while the holder is still among them.
        let mut workers = 0;
        let mut cause = None;
        let drain = async {
            if let Some(lead) = &lead {
                cause = Some(lead.lost().await);
            }
            workers = self.policy.queue.len();
            drain_ended(lead, self.policy.drain_limit).await;
        };
        if !self.process.outlasts(drain).await {
            return;
        }

        let has_deadline = cause == Some(LossCause::ShuttingDown);
        if !has_deadline && !self.outlasts_own_time().await {
            return;
        }

        let jobs = self.unfinished.borrow().jobs.clone();
        let is_killed =
            self.policy.kills_holder && self.process.kill(&self.elector, self.fence, jobs);
        drop(pending_kill);

        if !is_killed {
            self.report(Overrun::Stuck).await;
        } else if workers > 1 {
            // In its own task, because a release that was under way would abort this one.
            let Watcher { elector, policy, process, .. } = self;
            tokio::spawn(sparing::await_replacement(elector, policy, process, workers));
        }
    }

    /// Returns whether the process still runs after its work's own time, or after this member.
    async fn outlasts_own_time(&self) -> bool {
        let cancel_limit = CANCEL_LIMIT.min(self.policy.drain_limit);
        let stuck_at = self.unfinished.borrow().times_out_at + cancel_limit;
        let left = stuck_at.since(hustings::clock::now()).min(OWN_TIME_DEFAULT);
        if left.is_zero() {
            return true;
        }

        let fate = if self.policy.kills_holder { "is killed" } else { "counts as stuck" };
        info!(
            target: LOG_TARGET,
            fence = self.fence,
            "the client has not released its ended leadership, and has time left: its process {fate} \
             unless it does so within {} s",
            left.as_secs() + 1
        );

        let stopped = async {
            self.elector.stopped().await;
            sleep(cancel_limit).await;
        };
        let mut outlasts = std::pin::pin!(self.process.outlasts(async {
            let _ = timeout(left, stopped).await;
        }));
        tokio::select! {
            outlasts = &mut outlasts => outlasts,
            () = self.report(Overrun::Overdue) => outlasts.await,
        }
    }

    /// Raises `work_stuck` until the process ends or disconnects, after which it cannot say when its
    /// work ends.
    async fn report(&self, overrun: Overrun) {
        let mut unfinished = self.unfinished.clone();
        tokio::select! {
            biased;
            () = async { while unfinished.changed().await.is_ok() {} } => {}
            () = self.process.report_overrun(&self.elector, self.fence, overrun) => {}
        }
    }
}

/// Completes when work that was just asked to stop should have ended: after `drain_limit`, or as soon
/// as the member declares the drain over, which it does earlier for a hang. Work that has lost its
/// lease in another way does not drain, and gets at most [`CANCEL_LIMIT`] from then on.
async fn drain_ended(lead: Option<Leadership>, drain_limit: Duration) {
    let ended_early = async {
        if let Some(lead) = lead
            && lead.lease_lost().await == LossCause::DrainLimit
        {
            return;
        }
        sleep(CANCEL_LIMIT).await;
    };
    let _ = timeout(drain_limit, ended_early).await;
}
