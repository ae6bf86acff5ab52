//! The simulated applications: one process each, with the tasks that call its elector. Their work
//! records in the history, for the checker, when it would write to a shared resource.
//!
//! `Usage` and `WorkKind` in `options.rs` choose and describe a user's behavior.

mod requests;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::oneshot;

use super::executor::{DRIVER, Executor, panic_quietly};
use super::history::{History, Holder};
use super::machine::Machine;
use super::options::{Usage, WorkKind};
use super::transport::Responders;
use crate::host::clock::Simulated;
use crate::host::sync::{Arc, Mutex};
use crate::member::elector::{
    BoxError, Elector, ElectorBuilder, Health, LeadError, Leadership, MembershipError,
};
use crate::raft::event::Change;
use crate::raft::node::MembershipRefused;
use crate::raft::types::{GroupId, NodeId, Time};
use crate::sim::rng::Rng;

#[derive(Debug, Clone)]
pub(super) struct Process {
    /// The index of its host.
    pub(super) at: usize,
    pub(super) executor: Executor,
    /// Its clock and its simulated threads. `machine.user` is the application's lane.
    pub(super) machine: Arc<Machine>,
    pub(super) history: History,
    pub(super) usage: Usage,
    pub(super) elector: Arc<Mutex<Option<Elector>>>,
    /// Leaderships that an application keeps beyond its work.
    pub(super) kept: Arc<Mutex<Vec<Leadership>>>,
    pub(super) rng: Arc<Mutex<Rng>>,
    /// The smallest election timeout.
    pub(super) timeout: Duration,
    pub(super) drain_limit: Duration,
    /// The probability that a future is dropped before it completes.
    pub(super) cancellation: f64,
    /// Whether its start was cancelled.
    pub(super) abandoned: Arc<AtomicBool>,
    pub(super) members: Arc<Vec<NodeId>>,
    /// The number of this start, counted over all hosts.
    pub(super) start_id: usize,
    /// The nodes that have replied to this process, for the check of its readiness.
    pub(super) responders: Responders,
    /// The group of `elector` and `history`.
    pub(super) group: GroupId,
    /// The same process in each of its other groups.
    pub(super) others: Arc<[Process]>,
}

impl Process {
    pub(super) fn elector(&self) -> Option<Elector> {
        self.elector.lock().clone()
    }

    /// Adds these groups to a process that has not started yet.
    pub(super) fn with_groups(self, groups: Vec<(GroupId, History)>) -> Process {
        let other = |(group, history): (GroupId, History)| {
            history.forget(self.at);
            Process { group, history, elector: Arc::default(), ..self.clone() }
        };
        Process { others: groups.into_iter().map(other).collect(), ..self }
    }

    /// This process in each of its groups.
    pub(super) fn groups(&self) -> impl Iterator<Item = Process> {
        [self].into_iter().chain(self.others.iter()).cloned()
    }

    /// Drops its electors, and the leaderships that it has kept.
    pub(super) fn release(&self) {
        self.kept.lock().clear();
        for process in self.groups() {
            *process.elector.lock() = None;
            process.history.release_member(self.at);
        }
    }

    /// Acts if `lead` is valid, and returns whether it is. An exclusive action has a deadline.
    fn act(&self, lead: &Leadership) -> bool {
        let is_valid = self.history.act(self.at, lead);
        if is_valid && lead.is_exclusive() {
            self.read_deadline(self.holder(lead), lead);
        }
        is_valid
    }

    /// Returns `valid_until`, and records it.
    fn read_deadline(&self, holder: Holder, lead: &Leadership) -> Time {
        let deadline = lead.valid_until();
        self.history.add_deadline(holder, self.machine.true_time(deadline));
        deadline
    }

    /// The work under `lead`.
    fn holder(&self, lead: &Leadership) -> Holder {
        Holder { at: self.at, fence: lead.fence().get(), request: None }
    }

    /// Whether the proclaimed value is the application's, and not the table of its jobs.
    fn may_proclaim(&self) -> bool {
        self.usage.work != Some(WorkKind::Serves)
    }

    /// Makes a library call that must return within `bound`. `None` if it was cancelled at random.
    async fn call<T>(
        &self,
        what: &'static str,
        bound: Duration,
        call: impl Future<Output = T>,
    ) -> Option<T> {
        let _call = self.history.call(self.at, what, bound);
        self.or_cancel(call).await
    }

    /// Like `call`, for a transfer that is awaited until the successor leads.
    async fn transfer(&self, what: &'static str, transfer: impl Future) {
        let call = self.history.call(self.at, what, self.drain_limit + self.timeout * 8);
        call.awaits_successor();
        self.or_cancel(transfer).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.executor.spawn(self.machine.user, Box::pin(task));
    }

    async fn sleep(&self, wait: Duration) {
        self.machine.until(self.machine.now() + wait).await;
    }

    /// Returns a random duration between a twentieth of `timeout` and `most` times `timeout`.
    fn random_duration(&self, most: u32) -> Duration {
        self.rng.lock().between((self.timeout / 20, self.timeout * most))
    }

    fn chance(&self, probability: f64) -> bool {
        self.rng.lock().chance(probability)
    }

    fn pick(&self, len: usize) -> usize {
        self.rng.lock().index(len)
    }

    /// Starts the elector of each group, and then the tasks that use it. `poll_time` is the virtual
    /// time that each poll of the driver takes.
    pub(super) async fn start(self, builder: ElectorBuilder, poll_time: Duration) {
        let start = async {
            if self.others.is_empty() {
                return builder.start().await.map(|elector| vec![elector]);
            }
            builder.start_groups(self.groups().map(|process| process.group.to_string())).await
        };
        let Some(started) = self.or_cancel(start).await else {
            return self.abandoned.store(true, Ordering::Relaxed);
        };
        let Ok(electors) = started else { return };
        if let Some(lane) = self.machine.thread_named(DRIVER) {
            self.executor.set_poll_time(lane, poll_time);
        }
        for (process, elector) in self.groups().zip(electors) {
            *process.elector.lock() = Some(elector);
            process.spawn_users();
        }
    }

    fn spawn_users(&self) {
        match self.usage.work {
            Some(WorkKind::Serves) => self.serve_requests(),
            Some(kind) => self.spawn(self.clone().contend(move |own, lead| own.work(kind, lead))),
            None => {}
        }
        if self.usage.campaigns {
            self.spawn(self.clone().campaign());
        }
        if self.usage.sends_commands {
            self.spawn(self.clone().send_commands());
        }
        if self.usage.changes_fitness {
            self.spawn(self.clone().change_fitness());
        }
        if self.usage.follows_streams {
            self.follow_streams();
        }
    }

    /// Proclaims a value in a task of its own, so that calls overlap.
    pub(super) fn spawn_checkpoint(&self) {
        let Some(elector) = self.elector() else { return };
        if self.may_proclaim() {
            self.spawn(async move { drop(elector.proclaim(vec![8; 10]).await) });
        }
    }

    /// Reads the elector's streams, which must end when the member stops.
    fn follow_streams(&self) {
        let Some(elector) = self.elector() else { return };
        let (mut views, mut events, mut health) =
            (elector.watch(), elector.events(), elector.watch_health());
        self.spawn(async move { while views.changed().await.is_some() {} });
        self.spawn(async move { while events.next().await.is_some() {} });
        self.spawn(async move {
            while health.current() != Health::Stopped && health.changed().await != Health::Stopped {
            }
        });
    }

    /// Runs the work under `while_leader`, repeatedly if `usage.again` is set.
    async fn contend<F>(self, work: impl Fn(Process, Leadership) -> F + Send + Sync)
    where
        F: Future<Output = Result<(), BoxError>> + Send,
    {
        loop {
            let Some(elector) = self.elector() else { return };
            let result = {
                let _contends = self.history.contend(self.at);
                self.or_cancel(elector.while_leader(|lead| work(self.clone(), lead))).await
            };
            if result.is_none() {
                // The application has itself dropped the work, which ends the leadership at once.
                self.history.release_member(self.at);
            }
            if matches!(result, Some(Err(LeadError::Stopped))) || !self.usage.again {
                return;
            }
            self.sleep(self.random_duration(2)).await;
        }
    }

    /// The work of one leadership. The history counts it as running until it ends or is dropped.
    async fn work(self, kind: WorkKind, lead: Leadership) -> Result<(), BoxError> {
        let _runs = self.history.begin(self.at, self.machine.user, &lead);
        let result = self.behave(kind, lead.clone()).await;

        self.history.release(self.holder(&lead));
        result
    }

    async fn behave(&self, kind: WorkKind, lead: Leadership) -> Result<(), BoxError> {
        let token = lead.token();
        match kind {
            WorkKind::Serves => unreachable!("the scheduler is its work"),
            WorkKind::Watches | WorkKind::Asks => {
                while !token.is_cancelled() {
                    self.act(&lead);
                    let pace = if kind == WorkKind::Asks {
                        self.timeout / 100
                    } else {
                        self.random_duration(1)
                    };
                    tokio::select! {
                        biased;
                        () = token.cancelled() => {}
                        () = self.sleep(pace) => {}
                    }
                }
                // The clean-up after the cancellation.
                self.sleep(self.random_duration(1) / 4).await;
            }
            WorkKind::Children => self.wait_for_children(&lead).await,
            WorkKind::Keeps => {
                self.act_for(&lead, 4).await;
                self.kept.lock().push(lead.clone());
                self.history.record_failure(self.at);
                return Err("the work failed, once".into());
            }
            WorkKind::Returns => self.act_for(&lead, 6).await,
            WorkKind::Fails => {
                self.act_for(&lead, 6).await;
                self.history.record_failure(self.at);
                return Err("the work failed".into());
            }
            WorkKind::Hangs => {
                self.act_for(&lead, 2).await;
                std::future::pending::<()>().await;
            }
            WorkKind::Panics => {
                self.act_for(&lead, 6).await;
                self.history.record_failure(self.at);
                self.history.release(self.holder(&lead));
                panic_quietly();
            }
            WorkKind::Blocks => loop {
                self.act_for(&lead, 1).await;
                if self.chance(0.2) {
                    self.executor.stall(self.machine.user, self.random_duration(3));
                }
            },
            WorkKind::Ignores => loop {
                self.act_for(&lead, 1).await;
            },
            WorkKind::Resigns | WorkKind::Transfers | WorkKind::Leaves => {
                self.act_for(&lead, 4).await;
                self.give_up_inside(kind, &lead).await;
            }
            WorkKind::Verifies => {
                while !token.is_cancelled()
                    && !matches!(
                        self.call("verify", self.timeout * 4, lead.verify()).await,
                        Some(Err(_))
                    )
                {
                    self.act(&lead);
                    self.sleep(self.random_duration(1)).await;
                }
            }
        }
        Ok(())
    }

    /// Acts for up to `most` election timeouts, ignoring cancellation.
    async fn act_for(&self, lead: &Leadership, most: u32) {
        let end = self.machine.now() + self.random_duration(most);
        while self.machine.now() < end {
            self.act(lead);
            self.sleep(self.random_duration(1) / 2).await;
        }
    }

    /// Spawns tasks that act while the leadership is valid, and waits until they have ended.
    async fn wait_for_children(&self, lead: &Leadership) {
        let mut children = Vec::new();
        for _ in 0..1 + self.pick(2) {
            let (done, child) = oneshot::channel();
            let (own, lead) = (self.clone(), lead.clone());
            self.spawn(async move {
                while own.act(&lead) {
                    own.sleep(own.random_duration(1)).await;
                }
                let _ = done.send(());
            });
            children.push(child);
        }
        lead.token().cancelled().await;
        for child in children {
            let _ = child.await;
        }
    }

    /// Resigns, shuts down or transfers from inside the work.
    async fn give_up_inside(&self, kind: WorkKind, lead: &Leadership) {
        let Some(elector) = self.elector() else { return };
        // The call would wait for the work that awaits it, so it must return at once instead. A
        // transfer may first be cancelled, if the successor does not catch up.
        let bound = self.timeout * 4;
        match kind {
            WorkKind::Resigns => drop(self.call("resign inside", bound, elector.resign()).await),
            WorkKind::Leaves => drop(self.call("shutdown inside", bound, elector.shutdown()).await),
            _ if self.chance(0.5) => {
                drop(self.call("transfer inside", bound, elector.transfer_to(None)).await);
            }
            _ => drop(self.call("lead transfer inside", bound, lead.transfer_to(None)).await),
        }
    }

    /// Calls `campaign` in a loop, and keeps each leadership until it is lost or for a random time.
    async fn campaign(self) {
        loop {
            let Some(elector) = self.elector() else { return };
            let contends = self.history.contend(self.at);
            let lead = self.or_cancel(elector.campaign()).await;
            match lead {
                None => {}
                Some(Err(_)) => return,
                Some(Ok(lead)) => {
                    let runs = self.history.begin(self.at, self.machine.user, &lead);
                    let until = self.machine.now() + self.random_duration(20);
                    if self.chance(self.usage.hands_over) {
                        // Losing the leadership does not end this wait, so it counts as not acting.
                        runs.acts(false);
                        self.sleep(self.random_duration(4)).await;
                        self.transfer("lead transfer", lead.transfer_to(None)).await;
                        runs.acts(true);
                    }
                    while self.act(&lead) && self.machine.now() < until {
                        tokio::select! {
                            biased;
                            _ = lead.lost() => break,
                            () = self.sleep(self.random_duration(1)) => {}
                        }
                    }
                    self.history.release(self.holder(&lead));
                }
            }
            drop(contends);
            self.sleep(self.random_duration(2)).await;
        }
    }

    /// Makes random calls, and ignores their results. `ghost` is a node that does not exist.
    async fn send_commands(self) {
        loop {
            self.sleep(self.random_duration(8)).await;
            let Some(elector) = self.elector() else { return };
            let bound = self.drain_limit + self.timeout * 8;
            let change_bound = bound + self.timeout * 30;
            match self.pick(9) {
                0 => drop(self.call("resign", bound, elector.resign()).await),
                1 => {
                    let member = self.members[self.pick(self.members.len())].clone();
                    let to = self.chance(0.5).then_some(member);
                    self.transfer("transfer_to", elector.transfer_to(to)).await;
                }
                2 if self.may_proclaim() => {
                    self.call("proclaim", bound, elector.proclaim(vec![7; 10])).await;
                }
                3 => drop(self.call("collective_state", bound, elector.collective_state()).await),
                4 => {
                    let kept = self.kept.lock().last().cloned();
                    if let Some(lead) = kept {
                        self.call("verify", bound, lead.verify()).await;
                    }
                }
                5 => {
                    let Ok(ghost) = NodeId::new("ghost") else { return };
                    self.call("add_member", change_bound, elector.add_member(ghost, "nowhere"))
                        .await;
                }
                6 => {
                    let Ok(ghost) = NodeId::new("ghost") else { return };
                    self.call("remove_member", change_bound, elector.remove_member(ghost)).await;
                }
                7 => drop(elector.campaign_now()),
                _ => drop(elector.set_status("busy")),
            }
        }
    }

    async fn change_fitness(self) {
        let mut fit = true;
        loop {
            self.sleep(self.random_duration(12)).await;
            let Some(elector) = self.elector() else { return };
            fit = !fit;
            // Record "unfit" before it takes effect, and "fit" only afterwards.
            if !fit {
                self.history.set_fit(self.at, false);
            }
            if elector.set_fit(fit, "warming up").is_err() {
                return;
            }
            self.history.set_fit(self.at, fit);
        }
    }

    /// Shuts down all groups, which must take at most `bound`. Reports a violation for each
    /// resource that `leftovers` still finds afterwards.
    pub(super) async fn shut_down(
        self,
        bound: Duration,
        leftovers: impl Fn() -> Vec<&'static str>,
    ) {
        let Some(elector) = self.elector() else { return };
        let _call = self.history.call(self.at, "shutdown", bound);
        for other in self.others.iter().filter_map(Process::elector) {
            other.shutdown().await;
        }
        if self.or_cancel(elector.shutdown()).await.is_none() {
            // The cancelled call may have had no effect.
            elector.shutdown().await;
        }
        for what in leftovers() {
            self.history
                .report("shutdown", format!("member {} shut down but kept {what}", self.at));
        }
        if elector.health() != Health::Stopped {
            self.history.report(
                "shutdown",
                format!("member {} has shut down, but its health is {}", self.at, elector.health()),
            );
        }
    }

    /// Spawns a call that adds `node` if `joins`, or else removes it.
    pub(super) fn change(&self, node: &NodeId, joins: bool) {
        let (own, node) = (self.clone(), node.clone());
        let bound = self.drain_limit + self.timeout * 40;
        self.spawn(async move {
            let Some(elector) = own.elector() else { return };
            match joins {
                true => {
                    drop(
                        own.call("add_member", bound, elector.add_member(node, "somewhere")).await,
                    );
                }
                false => drop(own.call("remove_member", bound, elector.remove_member(node)).await),
            }
        });
    }

    /// Carries out an operator's command, and sends the answer. A leader that is to be removed hands
    /// over, and must be asked again.
    pub(super) fn command(
        &self,
        change: Change,
        node: &NodeId,
        address: &str,
    ) -> oneshot::Receiver<Result<(), MembershipError>> {
        let (own, node, address) = (self.clone(), node.clone(), address.to_owned());
        let (answer, receiver) = oneshot::channel();
        self.spawn(async move {
            let Some(elector) = own.elector() else { return };
            let result = match change {
                Change::Add => elector.add_member(node, address).await,
                Change::Remove => elector.remove_member(node).await,
            };
            if matches!(result, Err(MembershipError::Refused(MembershipRefused::IsLeader))) {
                let _ = elector.transfer_to(None).await;
            }
            let _ = answer.send(result);
        });
        receiver
    }

    /// Runs a future, or with probability `cancellation` drops it at a random poll: either after
    /// that poll, or just before it, when its result may already be waiting.
    async fn or_cancel<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let most = if self.chance(0.3) { 200 } else { 4 };
        let mut polls_left =
            if self.chance(self.cancellation) { 1 + self.pick(most) } else { usize::MAX };
        let drops_before_poll = self.chance(0.5);
        let mut future = pin!(future);
        poll_fn(|context| {
            polls_left -= 1;
            if polls_left == 0 && drops_before_poll {
                return Poll::Ready(None);
            }
            match future.as_mut().poll(context) {
                Poll::Ready(done) => Poll::Ready(Some(done)),
                Poll::Pending if polls_left == 0 => Poll::Ready(None),
                Poll::Pending => Poll::Pending,
            }
        })
        .await
    }
}
