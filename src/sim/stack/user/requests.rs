//! A simulated application that serves `Requests` beside a continuous job, and its clients.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::Process;
use crate::app::jobs::{Admission, Job, Jobs, RequestGuard, Requests};
use crate::host::clock::Simulated;
use crate::host::sync::Arc;
use crate::member::elector::{BoxError, Leadership};
use crate::sim::stack::history::Holder;

/// The last part of the drain limit, in which a leader may refuse requests (V18).
const LAST_REQUESTS_TIME: Duration = Duration::from_millis(250);

#[derive(Clone)]
struct Server {
    process: Process,
    requests: Requests,
    /// The fence of the last request that this process has admitted.
    admitted: Arc<AtomicU64>,
}

impl Process {
    /// Spawns the task that runs the jobs, and the one that takes requests.
    pub(super) fn serve_requests(&self) {
        let Some(elector) = self.elector() else { return };

        // In a handover, either this limit or the drain limit cuts the open requests off.
        let finish_limit = [self.drain_limit / 4, self.drain_limit * 2][self.pick(2)];
        let requests = Requests::new(&elector).finish_within(finish_limit);
        let server = Server { process: self.clone(), requests, admitted: Arc::default() };

        let own = server.clone();
        let other_job = Job::continuous("other", move |lead| own.clone().run_other_job(lead));
        let jobs = Jobs::new([server.requests.job(), other_job]).expect("the jobs are valid");
        jobs.declare(&elector);

        self.spawn(self.clone().contend(move |process, lead| process.run_jobs(jobs.clone(), lead)));
        self.spawn(server.take_requests());
    }

    async fn run_jobs(self, jobs: Jobs, lead: Leadership) -> Result<(), BoxError> {
        let _runs = self.history.begin(self.at, self.machine.user, &lead);
        jobs.run(lead).await
    }
}

impl Server {
    /// Offers a request now and then, whether the member leads or not.
    async fn take_requests(self) {
        let process = &self.process;
        for number in 0.. {
            process.sleep(process.random_duration(1) / 2).await;
            if process.elector().is_none() {
                return;
            }

            let Some(guard) = self.admit() else { continue };
            if process.chance(0.5) {
                process.spawn(self.clone().answer_unless_lost(guard));
            } else {
                process.spawn(self.clone().call_with_deadline(guard, number));
            }
        }
    }

    fn admit(&self) -> Option<RequestGuard> {
        let Admission::Here(guard) = self.requests.admit() else { return None };
        let fence = guard.fence().get();

        self.admitted.store(fence, Ordering::Relaxed);
        self.process.history.admit(self.process.at, fence);
        Some(guard)
    }

    /// The handler of the documentation, which relies on `lease_lost` alone.
    async fn answer_unless_lost(self, guard: RequestGuard) {
        let process = &self.process;
        let _open = process.history.attempt(process.at);
        tokio::select! {
            biased;
            _ = guard.lease_lost() => {}
            () = process.sleep(process.random_duration(2)) => {
                process.history.answer(process.at, guard.fence().get());
            }
        }
    }

    /// A handler that relies on `valid_until` alone. Some of its calls last until that deadline.
    async fn call_with_deadline(self, guard: RequestGuard, number: u64) {
        let process = &self.process;
        let _open = process.history.attempt(process.at);
        let holder = Holder { request: Some(number), ..process.holder(&guard) };
        let deadline = process.read_deadline(holder, &guard);

        let returns_at = process.machine.now() + process.random_duration(3);
        process.machine.until(deadline.min(returns_at)).await;
        process.history.release(holder);
    }

    /// Acts until it is asked to stop. Its clean-up then sometimes outlasts the drain limit.
    async fn run_other_job(self, lead: Leadership) -> Result<(), BoxError> {
        let process = &self.process;
        let _runs = process.history.attempt(process.at);
        while process.act(&lead) {
            self.check_still_admits(&lead);
            let _ = lead.sleep(process.random_duration(1)).await;
        }

        let limit = process.drain_limit;
        let steps = if process.chance(0.3) { 10 } else { process.pick(4) };
        for _ in 0..steps {
            self.check_still_admits(&lead);
            process.sleep(limit / 8).await;
        }

        process.history.release(process.holder(&lead));
        Ok(())
    }

    /// V18: a leader that has begun to admit requests goes on while its other job runs.
    fn check_still_admits(&self, lead: &Leadership) {
        let (process, fence) = (&self.process, lead.fence().get());
        let stops_at = lead.session.lease.drained_at(Duration::ZERO).before(LAST_REQUESTS_TIME);
        let must_admit = self.admitted.load(Ordering::Relaxed) == fence
            && lead.holds_lease()
            && process.machine.now() < stops_at;

        if must_admit && self.admit().is_none() {
            let at = process.at;
            let text = format!("member {at} refuses requests while its job of fence {fence} runs");
            process.history.report("V18", text);
        }
    }
}
