//! A running `TestCluster` member: an elector, and the main loop that runs the work under test
//! while the member leads.

use std::future::pending;
use std::pin::{Pin, pin};
use std::task::{Context, Waker};

use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::process::{Host, Process};
use crate::host::sync::{Arc, Mutex};
use crate::member::elector::{BoxError, Elector, LeadError, Leadership};

pub(super) type Job = Pin<Box<dyn Future<Output = Result<(), BoxError>> + Send>>;
pub(super) type WorkFn = Arc<dyn Fn(Leadership) -> Job + Send + Sync>;

/// Returns a member's work, at each of its starts.
pub(super) type SetUp = Arc<dyn Fn(&Elector) -> WorkFn + Send + Sync>;

pub(super) struct Work {
    /// Dropped after a panic, which closes the channels that the test may be waiting on.
    set_up: Mutex<Option<SetUp>>,
    /// Notified when the work begins on any member.
    pub(super) begun: Notify,
}

impl Work {
    pub(super) fn new(set_up: SetUp) -> Arc<Work> {
        Arc::new(Work { set_up: Mutex::new(Some(set_up)), begun: Notify::new() })
    }
}

pub(super) struct Service {
    pub(super) process: Arc<Process>,
    pub(super) elector: Elector,
    /// Cancelled to simulate SIGTERM.
    pub(super) signal: CancellationToken,
    /// Cancelled when the main loop has returned, or was killed.
    pub(super) ended: CancellationToken,
    pub(super) result: Mutex<Option<Result<(), LeadError>>>,
}

impl Service {
    /// Spawns the main loop. A panic on any member of the cluster kills this one, too.
    pub(super) fn run(
        process: Arc<Process>,
        elector: Elector,
        work: Arc<Work>,
        host: Arc<Host>,
    ) -> Arc<Service> {
        let set_up = work.set_up.lock().clone();
        let function = set_up.map(|set_up| set_up(&elector));

        let (signal, ended, result) = Default::default();
        let service = Arc::new(Service { process, elector, signal, ended, result });
        let (this, end) = (service.clone(), service.ended.clone().drop_guard());
        service.process.clock().spawn(async move {
            let _end = end;
            let signal = this.signal.cancelled();
            tokio::select! {
                biased;
                _ = host.panic.wait() => {
                    this.kill();
                    work.set_up.lock().take();
                }
                result = this.elector.while_leader_until(signal, |lead| this.work(&work, function.clone(), lead)) => {
                    *this.result.lock() = Some(result);
                }
            }
        });
        service
    }

    /// Runs the work, and records a panic at once: `while_leader_until` holds it back while the
    /// member shuts down, and the test may end meanwhile.
    async fn work(
        &self,
        work: &Work,
        function: Option<WorkFn>,
        lead: Leadership,
    ) -> Result<(), BoxError> {
        let Some(function) = function else { return pending().await };
        work.begun.notify_waiters();
        match self.process.catch(async move { function(lead).await }).await {
            Some(result) => result,
            // The work has panicked, and the main loop in `run` is about to kill this member.
            None => pending().await,
        }
    }

    /// Aborts the member's tasks, as [`Process::kill`] does.
    pub(super) fn kill(&self) -> Vec<JoinHandle<()>> {
        let tasks = self.process.kill();
        // No driver receives this. It only keeps the elector's drop from warning of a forgotten shutdown.
        let _ = pin!(self.elector.shutdown()).poll(&mut Context::from_waker(Waker::noop()));
        tasks
    }
}
