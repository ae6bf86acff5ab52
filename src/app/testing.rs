//! An in-process cluster for testing your application's work, whereas `sim` tests the protocol
//! itself.
//!
//! It runs real electors, which can be killed, paused and partitioned. The
//! [guide](crate::guide::getting_started#test-a-failover) has an example.
//!
//! To start electors yourself instead, give each builder `members`, `volatile` and a transport from
//! one `MemoryNetwork`. Those electors use the real clock, so they do not work with
//! `tokio::time::pause`.

mod disk;
mod process;
mod service;

use std::fmt;
use std::time::{Duration, SystemTime};

use crate::host::clock::{self, Simulated};
use crate::host::sync::{Arc, Mutex};
use crate::member::elector::{
    BoxError, Elector, ElectorBuilder, LeadError, Leadership, StartError,
};
use crate::net::transport::memory::MemoryNetwork;
use crate::raft::types::{NodeId, Time};
use disk::Disk;
use process::{Host, Process};
use service::{Service, SetUp, Work, WorkFn};

/// An in-process cluster for tests. Its members, named `node-0`, `node-1` and so on, each run the
/// same async function (the work) while they lead, under [`Elector::while_leader_until`].
///
/// They run as tasks of the caller's tokio runtime and use its clock, so that
/// `#[tokio::test(start_paused = true)]` runs them in virtual time. Leases, the drain limit and the
/// wait of a [`FenceGate`](crate::elector::FenceGate) follow that clock; [`clock::now`] does not.
/// Under a paused clock a run repeats exactly, unless the work itself is random, as a `select!`
/// without `biased` is. Dropping the cluster kills every member.
///
/// # Tasks that the work spawns
/// [`kill`](Self::kill) and [`pause`](Self::pause) affect the work's own future, with all that it
/// awaits, joins or selects. A thread or a task from `tokio::spawn` keeps running, although after a
/// kill its [`Leadership`] is invalid. A task in a `JoinSet` that the work owns is aborted by a
/// kill, but not paused.
///
/// # Panics
/// A panic in the work, such as a failed assertion, stops all members. It is raised again by the
/// `TestCluster` method that the test is awaiting, or else by the next call or by dropping the
/// cluster. A panic in a spawned task goes to its `JoinHandle`, as always.
///
/// Methods also panic if a name is no member's, or if they need a running member and it is down.
pub struct TestCluster {
    host: Arc<Host>,
    network: MemoryNetwork,
    /// Runs the network's tasks, and is never paused.
    network_process: Arc<Process>,
    /// Keeps the ambient clock alive, which is registered only as a weak reference.
    _ambient: Arc<dyn Simulated>,
    members: Vec<Member>,
    work: Arc<Work>,
    configure: Configure,
    leader_timeout: Duration,
}

/// A builder for a [`TestCluster`].
#[must_use]
pub struct TestClusterBuilder {
    size: usize,
    seed: u64,
    configure: Configure,
    leader_timeout: Duration,
}

type Configure = Box<dyn Fn(&NodeId, ElectorBuilder) -> ElectorBuilder + Send + Sync>;

struct Member {
    name: NodeId,
    disk: Disk,
    /// The running service, or the reason why there is none.
    service: Mutex<Result<Arc<Service>, &'static str>>,
}

impl TestClusterBuilder {
    /// Sets a function that changes a member's elector builder at each of its starts, such as its
    /// timing, `start_when`, `drain_limit` or journal. A second call adds to the first.
    ///
    /// The builder comes with a cluster name, a disk in memory and no default telemetry; add
    /// [`telemetry`](ElectorBuilder::telemetry) for spans. The member's name, its peers and the
    /// transport are set afterwards, and replace yours.
    pub fn configure(
        mut self,
        change: impl Fn(&NodeId, ElectorBuilder) -> ElectorBuilder + Send + Sync + 'static,
    ) -> Self {
        let earlier = self.configure;
        self.configure = Box::new(move |node, builder| change(node, earlier(node, builder)));
        self
    }

    /// Seeds the election timeouts and the network's random faults. Default 0.
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }

    /// Sets the time that [`TestCluster::leader`] waits before it fails the test. Default 60 s.
    pub fn leader_timeout(mut self, limit: Duration) -> Self {
        self.leader_timeout = limit;
        self
    }

    /// Starts the members, each of which runs `work` while it leads, and does not wait for a
    /// leader. In the work, [`Leadership::node`] names the member that runs it.
    ///
    /// # Errors
    /// [`StartError`] if a member refuses its configuration. No member is left running then.
    ///
    /// # Cancel safety
    /// Not cancel safe: await it to its end.
    pub async fn start<F, Fut>(self, work: F) -> Result<TestCluster, StartError>
    where
        F: Fn(Leadership) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let work: WorkFn = Arc::new(move |lead| Box::pin(work(lead)));
        self.start_members(Arc::new(move |_| work.clone())).await
    }

    /// Like [`start`](Self::start), for members that run jobs as under `Service::run_jobs`.
    ///
    /// Each start of a member calls `jobs` with its name and its new elector. So each process can
    /// have state of its own, such as a [`Requests`](crate::jobs::Requests).
    /// `admit` gives the same answer on every `Requests` of one elector, so the test can make its
    /// own:
    ///
    /// ```ignore
    /// let cluster = TestCluster::builder(3).start_jobs(|node, elector| {
    ///     let database = database_of(node);
    ///     [Requests::with_check(elector, move || database.clone().check()).job(), nightly()]
    /// }).await?;
    /// let admission = Requests::new(&cluster.elector("node-0")).admit();
    /// ```
    ///
    /// # Errors
    /// Those of [`start`](Self::start).
    ///
    /// # Panics
    /// If a list of jobs is invalid.
    ///
    /// # Cancel safety
    /// Not cancel safe: await it to its end.
    #[cfg(feature = "jobs")]
    pub async fn start_jobs<F, J>(self, jobs: F) -> Result<TestCluster, StartError>
    where
        F: Fn(&NodeId, &Elector) -> J + Send + Sync + 'static,
        J: IntoIterator<Item = crate::app::jobs::Job>,
    {
        let set_up = move |elector: &Elector| -> WorkFn {
            let jobs = crate::app::jobs::Jobs::new(jobs(&elector.driver().0.node, elector))
                .expect("a valid list of jobs");
            jobs.declare(elector);
            Arc::new(move |lead| Box::pin(jobs.run(lead)))
        };
        self.start_members(Arc::new(set_up)).await
    }

    async fn start_members(self, set_up: SetUp) -> Result<TestCluster, StartError> {
        let host = Host::new(self.seed);
        let network_process = Process::new("the network".to_owned(), &host);
        let ambient: Arc<dyn Simulated> = Process::new("a gate".to_owned(), &host);
        clock::set_ambient(Arc::downgrade(&ambient));
        let member = |number| Member {
            name: NodeId::new(format!("node-{number}")).expect("a valid name"),
            disk: Disk::default(),
            service: Mutex::new(Err("has not started")),
        };
        let cluster = TestCluster {
            network: MemoryNetwork::with_clock(self.seed, network_process.clock()),
            host,
            network_process,
            _ambient: ambient,
            members: (0..self.size).map(member).collect(),
            work: Work::new(set_up),
            configure: self.configure,
            leader_timeout: self.leader_timeout,
        };
        for member in &cluster.members {
            cluster.start(member).await?;
        }
        Ok(cluster)
    }
}

impl TestCluster {
    /// Returns a builder for a cluster of `size` members.
    ///
    /// # Panics
    /// If `size` is 0.
    #[track_caller]
    pub fn builder(size: usize) -> TestClusterBuilder {
        assert!(size > 0, "a test cluster needs at least 1 member, and 3 to fail over: got 0");
        let configure: Configure = Box::new(|_, builder| builder);
        TestClusterBuilder { size, seed: 0, configure, leader_timeout: Duration::from_mins(1) }
    }

    /// The names of all members, running or not.
    #[must_use]
    pub fn members(&self) -> Vec<NodeId> {
        self.members.iter().map(|member| member.name.clone()).collect()
    }

    /// The elector of a running member. A restart makes a new one.
    #[must_use]
    #[track_caller]
    pub fn elector(&self, node: impl AsRef<str>) -> Elector {
        self.member(node.as_ref()).running("get the elector of").elector.clone()
    }

    /// Returns the in-memory network between the members, to add one-way cuts, delay and loss.
    #[must_use]
    pub fn network(&self) -> &MemoryNetwork {
        &self.network
    }

    /// Waits until a member that is not paused runs the work under a valid leadership, and returns
    /// its name. A leader that was just cut off still counts: see
    /// [`leader_other_than`](Self::leader_other_than).
    ///
    /// # Panics
    /// After the [`leader_timeout`](TestClusterBuilder::leader_timeout), with each member's state.
    ///
    /// # Cancel safety
    /// Cancel safe: it only waits.
    pub async fn leader(&self) -> NodeId {
        self.wait_for_leader(None).await
    }

    /// Waits like [`leader`](Self::leader), but for a leader other than `node`.
    ///
    /// # Cancel safety
    /// Cancel safe: it only waits.
    pub async fn leader_other_than(&self, node: impl AsRef<str>) -> NodeId {
        self.wait_for_leader(Some(&self.member(node.as_ref()).name)).await
    }

    /// Awaits a future of the test, such as the result of a job, for at most `limit`.
    ///
    /// # Panics
    /// After `limit`, with each member's state; at once if the work panics.
    ///
    /// # Cancel safety
    /// Cancel safe if `future` is.
    pub fn within<T>(
        &self,
        limit: Duration,
        future: impl Future<Output = T>,
    ) -> impl Future<Output = T> {
        let future = Box::pin(future);
        async move {
            match self.unless_panicked(tokio::time::timeout(limit, future)).await {
                Ok(output) => output,
                Err(_) => panic!("the awaited future was not ready within {limit:?}: {self:#?}"),
            }
        }
    }

    /// Kills a member, as `kill -9` does: its work and its elector never run again, nothing is handed
    /// over, and its peers see their connections close.
    ///
    /// The work's future is dropped, so that its destructors do run and release its locks.
    ///
    /// # Cancel safety
    /// Not cancel safe: a dropped call may leave the member half stopped.
    pub async fn kill(&self, node: impl AsRef<str>) {
        let member = self.member(node.as_ref());
        self.end(member, &member.running("kill"), "was killed").await;
    }

    /// Stops a member, as SIGTERM does: its work is asked to end and has the drain limit to do so,
    /// then leadership is handed over. Returns when the member has left.
    ///
    /// # Errors
    /// The error of the member's [`Elector::while_leader_until`], even if that had returned
    /// earlier.
    ///
    /// # Cancel safety
    /// Not cancel safe: after the first poll, the member stops without this future.
    pub async fn stop(&self, node: impl AsRef<str>) -> Result<(), LeadError> {
        let member = self.member(node.as_ref());
        let service = member.service("stop");
        service.signal.cancel();
        self.unless_panicked(service.ended.cancelled()).await;
        let Some(result) = service.result.lock().take() else { return Err(LeadError::Stopped) };
        self.end(member, &service, "was stopped").await;
        result
    }

    /// Starts a member that was killed or stopped, or has left, with its disk as it was.
    ///
    /// # Errors
    /// [`StartError`] if the member's elector fails to start. The member then stays down.
    ///
    /// # Cancel safety
    /// Not cancel safe: a dropped call may leave the member down.
    pub async fn restart(&self, node: impl AsRef<str>) -> Result<(), StartError> {
        let member = self.member(node.as_ref());
        if let Ok(service) = member.state() {
            let (name, has_left) = (&member.name, service.ended.is_cancelled());
            assert!(has_left, "cannot restart {name}: it is running. Kill or stop it first");
            self.end(member, &service, "has left").await;
        }
        // A volatile member tells its starts apart by the clock.
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.start(member).await
    }

    /// Freezes a member for `length`, as SIGSTOP does, and returns at once. Its work and its
    /// elector do not run, its connections stay open, and its clock keeps running. Overlapping
    /// pauses end with the last. On a multi-thread runtime, a poll that is under way finishes.
    #[track_caller]
    pub fn pause(&self, node: impl AsRef<str>, length: Duration) {
        self.member(node.as_ref()).running("pause").process.pause(length);
    }

    /// Cuts the members in `side` off from the others, in both directions, until
    /// [`heal`](Self::heal). Messages are lost, and no connection closes. Earlier partitions stay.
    ///
    /// # Panics
    /// If either side is empty.
    #[track_caller]
    pub fn partition<N: AsRef<str>>(&self, side: impl IntoIterator<Item = N>) {
        let (mut inside, mut outside) = (Vec::new(), self.members());
        for node in side {
            inside.push(&self.member(node.as_ref()).name);
        }
        outside.retain(|node| !inside.contains(&node));
        assert!(
            !inside.is_empty() && !outside.is_empty(),
            "a partition needs members on both sides: name some of them, but not all"
        );
        inside.iter().for_each(|node| self.network.isolate(node, &outside));
    }

    /// Ends all partitions, and every other fault that was set on a single link.
    #[track_caller]
    pub fn heal(&self) {
        self.propagate_panic();
        self.network.heal_all();
    }

    /// Steps the date and time that [scheduled jobs](crate::guide::schedules) follow, on all members.
    /// They notice it within a second. The date begins at 2026-01-01T00:00:00Z, and advances with
    /// tokio's clock. Use this to skip the heartbeats between two nightly runs.
    pub fn set_date(&self, date: SystemTime) {
        *self.host.date.lock() = clock::Anchor { wall: date, at: self.host.now() };
    }

    async fn start(&self, member: &Member) -> Result<(), StartError> {
        let process = Process::new(member.name.to_string(), &self.host);
        let builder =
            Elector::builder().cluster("test").storage(member.disk.clone()).without_telemetry();
        let builder = (self.configure)(&member.name, builder)
            .node(member.name.as_str())
            .members(self.members.iter().map(|member| member.name.as_str()))
            .transport(self.network.transport(&member.name))
            .clock(process.clock());
        let elector = builder.start().await.inspect_err(|_| drop(process.kill()))?;
        let service = Service::run(process, elector, self.work.clone(), self.host.clone());
        *member.service.lock() = Ok(service);
        Ok(())
    }

    /// Kills the member's tasks, and only then closes its connections: no peer may react to a crash
    /// while the work still runs.
    async fn end(&self, member: &Member, service: &Service, why: &'static str) {
        *member.service.lock() = Err(why);
        for task in service.kill() {
            if task.await.is_err_and(|error| error.is_panic()) {
                let _ = self.host.panic.set(format!("a destructor on {} panicked", member.name));
            }
        }
        self.network.kill(&member.name);
        self.propagate_panic();
    }

    async fn wait_for_leader(&self, except: Option<&NodeId>) -> NodeId {
        let deadline = self.host.now() + self.leader_timeout;
        loop {
            let begun = self.work.begun.notified();
            let (mut leaders, mut wake_at) = (Vec::new(), deadline);
            for member in self.members.iter().filter(|member| Some(&member.name) != except) {
                let Ok(service) = member.state() else { continue };
                match service.process.resumes_at() {
                    Some(at) => wake_at = wake_at.min(at),
                    None => leaders.extend(service.elector.leadership()),
                }
            }
            self.propagate_panic();
            if let Some(lead) = leaders.iter().max_by_key(|lead| lead.fence().get()) {
                return lead.node().clone();
            }
            assert!(
                self.host.now() < deadline,
                "no {}member began to work within the leader_timeout of {:?}: {self:#?}",
                if except.is_some() { "other " } else { "" },
                self.leader_timeout
            );
            let wake_up = async {
                tokio::select! {
                    biased;
                    () = begun => {}
                    () = self.host.until(wake_at) => {}
                }
            };
            self.unless_panicked(wake_up).await;
        }
    }

    async fn unless_panicked<T>(&self, future: impl Future<Output = T>) -> T {
        let output = tokio::select! {
            biased;
            panic = self.host.panic.wait() => panic!("{panic}"),
            output = future => output,
        };
        self.propagate_panic();
        output
    }

    /// Raises the first panic of any member again, in the test.
    #[track_caller]
    fn propagate_panic(&self) {
        if let Some(panic) = self.host.panic.get() {
            panic!("{panic}");
        }
    }

    #[track_caller]
    fn member(&self, name: &str) -> &Member {
        self.propagate_panic();
        let Some(member) = self.members.iter().find(|member| member.name.as_str() == name) else {
            let last = self.members.len() - 1;
            panic!("no member is named {name:?}: the members are node-0 to node-{last}");
        };
        member
    }
}

impl Member {
    fn state(&self) -> Result<Arc<Service>, &'static str> {
        self.service.lock().clone()
    }

    /// Returns the service, even if its main loop has ended. `verb` is for the panic's message.
    #[track_caller]
    fn service(&self, verb: &str) -> Arc<Service> {
        match self.state() {
            Ok(service) => service,
            Err(why) => panic!("cannot {verb} {}: it {why}. Restart it first", self.name),
        }
    }

    #[track_caller]
    fn running(&self, verb: &str) -> Arc<Service> {
        let service = self.service(verb);
        let has_left = service.ended.is_cancelled();
        assert!(!has_left, "cannot {verb} {}: it {}. Restart it first", self.name, self.describe());
        service
    }

    fn describe(&self) -> String {
        let service = match self.state() {
            Ok(service) => service,
            Err(why) => return why.to_owned(),
        };
        match (&*service.result.lock(), service.process.resumes_at()) {
            (Some(Ok(())), _) => "has left, since its work returned Ok or it was stopped".into(),
            (Some(Err(error)), _) => format!("has left with the error: {error}"),
            (None, Some(Time::NEVER)) => "is paused indefinitely".into(),
            (None, Some(at)) => format!("is paused for {:?} more", at.since(service.process.now())),
            (None, None) => {
                let view = service.elector.view();
                format!("is {} in term {}", view.role, view.term.0)
            }
        }
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        for member in &self.members {
            if let Ok(service) = member.state() {
                service.kill();
            }
        }
        self.network_process.kill();
        self.members.iter().for_each(|member| self.network.kill(&member.name));
        if !std::thread::panicking() {
            self.propagate_panic();
        }
    }
}

impl fmt::Debug for TestCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let states = self.members.iter().map(|member| (member.name.as_str(), member.describe()));
        f.debug_map().entries(states).finish()
    }
}

impl fmt::Debug for TestClusterBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestClusterBuilder")
            .field("size", &self.size)
            .field("seed", &self.seed)
            .finish_non_exhaustive()
    }
}
