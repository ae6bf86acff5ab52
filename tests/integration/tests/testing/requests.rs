//! A service whose leader answers requests beside its jobs. This file has the fixture: each member's
//! database, the jobs, and a client that asks all members every 10 ms.

mod deadlines;
mod handovers;
mod health;
mod seeded;
mod set_up;
mod start;
mod staying;
mod waiting;

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use hustings::agent::{Attempt, Retry, Task};
use hustings::jobs::{Admission, Job, JobOrder, RequestGuard, Requests};
use hustings::testing::{TestCluster, TestClusterBuilder};
use hustings::{BoxError, Leadership, NodeId};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
/// The length of a task's step, and of the nightly run.
const LONG: Duration = Duration::from_secs(25);
const SET_UP: Duration = SECOND;
/// The longest time without an answer in a handover.
const HANDOVER_MAX: Duration = Duration::from_millis(500);
/// The longest time without an answer after a crash: the default lease, and half a second.
const FAILOVER_MAX: Duration = Duration::from_millis(3100);

#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum Database {
    #[default]
    Up,
    Down,
    /// It never answers the check. The jobs' queries time out.
    Hung,
}

#[derive(Clone, Default)]
struct World(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    databases: BTreeMap<NodeId, Database>,
    requests: BTreeMap<NodeId, Requests>,
    frozen_until: BTreeMap<NodeId, Instant>,
    /// The steps that the planner has yet to do.
    steps: u32,
    /// This many attempts of the nightly run fail next.
    failures: u32,
    /// When the latest step or nightly run ends.
    busy_until: Option<Instant>,
    /// The leadership of the nightly run's latest attempt.
    nightly: Option<Leadership>,
    /// How often the nightly run has begun.
    nightly_starts: u32,
    /// The members whose set-up fails or hangs, and each set-up that has begun.
    broken_set_ups: BTreeMap<NodeId, Database>,
    set_ups: Vec<NodeId>,
}

struct Site {
    cluster: TestCluster,
    world: World,
}

impl World {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    fn database(&self, node: &NodeId) -> Database {
        self.state().databases.get(node).copied().unwrap_or_default()
    }

    async fn check(self, node: NodeId) -> Result<(), BoxError> {
        match self.database(&node) {
            Database::Up => Ok(()),
            Database::Down => Err("postgres://app:secret@db refuses".into()),
            Database::Hung => pending().await,
        }
    }

    async fn query(&self, lead: &Leadership) -> Result<(), BoxError> {
        timeout(SECOND / 2, self.clone().check(lead.node().clone())).await?
    }

    /// Loads the state, which takes `SET_UP`.
    async fn set_up(self, lead: Leadership) -> Result<(), BoxError> {
        self.state().set_ups.push(lead.node().clone());
        sleep(SET_UP).await;

        let fault = self.state().broken_set_ups.get(lead.node()).copied();
        match fault.unwrap_or_default() {
            Database::Up => Ok(()),
            Database::Down => Err("the state is unreadable".into()),
            Database::Hung => pending().await,
        }
    }

    /// Calls a model, and stores its answer.
    async fn work_long(&self, lead: &Leadership) -> Result<(), BoxError> {
        self.query(lead).await?;
        self.state().busy_until = Some(Instant::now() + LONG);
        sleep(LONG).await;
        self.query(lead).await
    }

    fn nightly(&self) -> Job {
        let world = self.clone();
        let run = move |lead: Leadership, _| {
            let world = world.clone();
            world.state().nightly = Some(lead.clone());
            world.state().nightly_starts += 1;
            async move {
                let failures = world.state().failures;
                if failures > 0 {
                    world.state().failures -= 1;
                    return Err("the model answered 429".into());
                }
                world.work_long(&lead).await
            }
        };
        Job::scheduled("nightly", "30 2 * * *", run).timeout(MINUTE).retry_for(60 * MINUTE)
    }

    fn planner(&self) -> Job {
        let world = self.clone();
        Job::continuous("planner", move |lead| world.clone().plan(lead))
    }

    async fn plan(self, lead: Leadership) -> Result<(), BoxError> {
        while lead.sleep(SECOND / 5).await.is_ok() {
            self.query(&lead).await?;
            if self.state().steps == 0 {
                continue;
            }

            let task = Task::announce("task");
            let (save, work) = (|_| async { Ok(()) }, |_| self.work_long(&lead));
            let step = task.attempt_stored(&lead, "step", Retry::times(1), save, work);
            if let Attempt::Done(()) = step.await? {
                self.state().steps -= 1;
            }
        }
        Ok(())
    }

    /// Returns a job whose run is one query.
    fn short(&self, name: &str, schedule: &str) -> Job {
        let world = self.clone();
        let run = move |lead, _| {
            let world = world.clone();
            async move { world.query(&lead).await }
        };
        Job::scheduled(name, schedule, run).timeout(SECOND)
    }
}

fn builder(drain_limit: Duration) -> TestClusterBuilder {
    TestCluster::builder(3).configure(move |node, builder| {
        builder.drain_limit(drain_limit).advertise(format!("http://{node}"))
    })
}

fn no_jobs(_: &World) -> Vec<Job> {
    Vec::new()
}

fn checked(world: &World, node: &NodeId, elector: &hustings::Elector) -> Requests {
    let (world, node) = (world.clone(), node.clone());
    Requests::with_check(elector, move || world.clone().check(node.clone()))
}

fn with_set_up(world: &World, node: &NodeId, elector: &hustings::Elector) -> Requests {
    let own = world.clone();
    checked(world, node, elector).with_set_up(move |lead| own.clone().set_up(lead))
}

impl Site {
    /// Starts members with a check of their database, and waits until one admits requests.
    async fn start(builder: TestClusterBuilder, jobs: fn(&World) -> Vec<Job>) -> Site {
        Site::start_with(builder, jobs, checked).await
    }

    async fn start_with(
        builder: TestClusterBuilder,
        jobs: fn(&World) -> Vec<Job>,
        requests: fn(&World, &NodeId, &hustings::Elector) -> Requests,
    ) -> Site {
        let world = World::default();
        let shared = world.clone();
        let cluster = builder.start_jobs(move |node, elector| {
            let requests = requests(&shared, node, elector);
            shared.state().requests.insert(node.clone(), requests.clone());
            jobs(&shared).into_iter().chain([requests.job()])
        });

        let site = Site { cluster: cluster.await.unwrap(), world };
        site.server().await;
        site.wait(SECOND).await;
        site
    }

    fn admit(&self, node: &NodeId) -> Admission {
        self.world.state().requests[node].admit()
    }

    fn requests(&self, node: &NodeId) -> Requests {
        self.world.state().requests[node].clone()
    }

    /// Takes a request that has arrived at `node` to the leader, as a forwarding handler does.
    async fn route(&self, node: &NodeId, limit: Duration) -> Option<RequestGuard> {
        let deadline = Instant::now() + limit;
        let requests = self.requests(node);
        loop {
            let leader = match requests.admit_within(deadline - Instant::now()).await {
                Admission::Here(guard) => return Some(guard),
                Admission::Elsewhere(address) => NodeId::new(&address["http://".len()..]).unwrap(),
                Admission::Unavailable => return None,
            };
            match self.requests(&leader).admit_within(deadline - Instant::now()).await {
                Admission::Here(guard) => return Some(guard),
                _ if Instant::now() >= deadline => return None,
                _ => sleep(SECOND / 100).await,
            }
        }
    }

    /// Streams an answer of that length on `node`. Returns whether both its writes were admitted.
    async fn stream(&self, node: &NodeId, length: Duration) -> bool {
        let _kept = self.requests(node).keep_member();
        if self.route(node, 10 * SECOND).await.is_none() {
            return false;
        }
        sleep(length).await;
        self.route(node, 10 * SECOND).await.is_some()
    }

    /// Asks every member, and checks that at most one admits the request. A frozen member counts for
    /// that check, but gives no answer.
    fn ask(&self) -> Option<RequestGuard> {
        let mut admitted = Vec::new();
        for node in self.cluster.members() {
            if let Admission::Here(guard) = self.admit(&node) {
                admitted.push(guard);
            }
        }
        assert!(admitted.len() <= 1, "several members admit requests: {admitted:?}");

        let guard = admitted.pop()?;
        let frozen_until = self.world.state().frozen_until.get(guard.node()).copied();
        frozen_until.is_none_or(|until| until <= Instant::now()).then_some(guard)
    }

    /// Waits until a request is admitted.
    async fn guard(&self) -> RequestGuard {
        let admitted = async {
            loop {
                if let Some(guard) = self.ask() {
                    return guard;
                }
                sleep(SECOND / 100).await;
            }
        };
        self.cluster.within(10 * MINUTE, admitted).await
    }

    async fn server(&self) -> NodeId {
        self.guard().await.node().clone()
    }

    /// Returns the longest time without an answer while `action` runs, and until the next answer.
    /// An answer needs the member's database.
    async fn longest_gap(&self, action: impl Future<Output = ()>) -> Duration {
        let has_ended = std::cell::Cell::new(false);
        let action = async {
            action.await;
            has_ended.set(true);
        };
        let client = async {
            let (mut answered_at, mut longest) = (Instant::now(), Duration::ZERO);
            loop {
                sleep(SECOND / 100).await;
                if self.ask().is_some_and(|it| self.world.database(it.node()) == Database::Up) {
                    longest = longest.max(answered_at.elapsed());
                    answered_at = Instant::now();
                    if has_ended.get() {
                        return longest;
                    }
                }
            }
        };
        self.cluster.within(120 * MINUTE, async { tokio::join!(biased; action, client).1 }).await
    }

    async fn wait(&self, time: Duration) -> Duration {
        self.longest_gap(sleep(time)).await
    }

    fn set_database(&self, nodes: impl IntoIterator<Item = NodeId>, database: Database) {
        self.world.state().databases.extend(nodes.into_iter().map(|node| (node, database)));
    }

    async fn deploy(&self, node: &NodeId) {
        self.cluster.stop(node).await.unwrap();
        self.cluster.restart(node).await.unwrap();
    }

    async fn order(&self, order: JobOrder) {
        let leader = self.cluster.leader().await;
        self.cluster.elector(leader).order_job(order).await.unwrap();
    }

    fn term(&self) -> u64 {
        let term = |node| self.cluster.elector(node).view().term.0;
        self.cluster.members().into_iter().map(term).max().unwrap()
    }

    /// The codes of a member's conditions.
    fn conditions(&self, node: &NodeId) -> Vec<&'static str> {
        self.cluster.elector(node).conditions().iter().map(|it| it.kind.code()).collect()
    }

    fn others(&self, node: &NodeId) -> Vec<NodeId> {
        self.cluster.members().into_iter().filter(|other| other != node).collect()
    }
}
