//! A cluster of members on simulated machines, and its faults.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use hustings::config::Timing;
use hustings::event::Role;
use hustings::types::Term;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use turmoil::Sim;

use crate::history::History;
use crate::member::{Disk, Left, Member, SERVICE};
use crate::network::{Network, Resolves};

/// How far each machine goes on alone, before the next one does: the shortest delay of a link.
pub const TICK: Duration = Duration::from_millis(2);

/// How a cluster is made.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed of all random numbers.
    pub seed: u64,
    /// How many members there are.
    pub members: usize,
    /// How many more machines there are.
    pub spares: usize,
    /// How many parts per million fast each member's clock runs; the last counts for all further
    /// ones.
    pub clock_ppm: Vec<i32>,
    /// Members whose work ignores its cancellation.
    pub stubborn: Vec<usize>,
    /// Whether a refused connection proves a death (`trust_connection_refused`).
    pub trusting: bool,
    /// The members are pods of a `StatefulSet` of which so many found the cluster.
    pub founders: Option<u32>,
    /// How long a message and its answer are under way between any two; some milliseconds if zero.
    pub round_trip: Duration,
    /// How long a sync of a disk takes; up to 2 ms if this is zero.
    pub disk_takes: Duration,
    /// The times of the protocol.
    pub timing: Timing,
    /// The shortest interval that leaders may go to.
    pub fastest_heartbeat: Option<Duration>,
}

impl Plan {
    /// So many members, with equal clocks, and work that ends when it is told to.
    #[must_use]
    pub fn of(seed: u64, members: usize) -> Plan {
        Plan {
            seed,
            members,
            spares: 1,
            clock_ppm: vec![0],
            stubborn: Vec::new(),
            trusting: false,
            founders: None,
            round_trip: Duration::ZERO,
            disk_takes: Duration::ZERO,
            timing: Timing::default(),
            fastest_heartbeat: None,
        }
    }

    /// Pods of a `StatefulSet`, of which the first `founders` found the cluster.
    #[must_use]
    pub fn of_pods(seed: u64, pods: usize, founders: u32) -> Plan {
        Plan { founders: Some(founders), ..Plan::of(seed, pods) }
    }
}

/// A cluster in virtual time.
pub struct Cluster {
    sim: Sim<'static>,
    timing: Timing,
    network: Network,
    history: History,
    members: Vec<Member>,
    machines: Vec<IpAddr>,
    /// The machine of each member, and whether its process runs.
    places: Vec<(usize, bool)>,
    /// How many machines were used so far.
    used: usize,
    /// Which member is on which machine: read when a machine starts.
    tenants: Arc<std::sync::Mutex<Vec<Option<Member>>>>,
}

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").field("places", &self.places).finish_non_exhaustive()
    }
}

impl Cluster {
    /// A cluster in which no process runs yet.
    #[must_use]
    pub fn new(plan: &Plan) -> Cluster {
        let (network, history) = (Network::default(), History::default());
        let (timing, mut chance) = (plan.timing.clone(), StdRng::seed_from_u64(plan.seed));
        let mut sim = turmoil::Builder::new()
            .rng_seed(plan.seed)
            .tick_duration(TICK)
            .min_message_latency(TICK)
            .max_message_latency(TICK.max(plan.round_trip / 2))
            .simulation_duration(Duration::from_secs(86_400))
            .tcp_capacity(1024)
            .build();
        let letters = ('a'..='z').take(plan.members).map(String::from);
        let names: Vec<String> = match plan.founders {
            Some(_) => (0..plan.members).map(|at| format!("{SERVICE}-{at}")).collect(),
            None => letters.collect(),
        };
        let ppm =
            |at: usize| plan.clock_ppm.get(at).or(plan.clock_ppm.last()).copied().unwrap_or(0);
        let member = |at| Member {
            at,
            names: names.clone(),
            seed: plan.seed.wrapping_mul(31).wrapping_add(at as u64),
            clock_ppm: ppm(at),
            disk_takes: plan.disk_takes,
            stubborn: plan.stubborn.contains(&at),
            trusting: plan.trusting,
            founders: plan.founders,
            timing: timing.clone(),
            fastest_heartbeat: plan.fastest_heartbeat,
            disk: Disk::default(),
            history: history.clone(),
            network: network.clone(),
            elector: Arc::default(),
            leave: Arc::default(),
            left: Arc::default(),
        };
        let members: Vec<Member> = (0..plan.members).map(member).collect();
        let machines: Vec<IpAddr> = (1..=plan.members + plan.spares)
            .map(|n| IpAddr::V4(Ipv4Addr::new(10, 0, 0, u8::try_from(n).unwrap_or(255))))
            .collect();
        let tenants: Arc<std::sync::Mutex<Vec<Option<Member>>>> =
            Arc::new(std::sync::Mutex::new(vec![None; machines.len()]));
        for (at, address) in machines.iter().copied().enumerate() {
            network.set_machine(address, false);
            let tenants = tenants.clone();
            sim.host(address, move || {
                let tenant =
                    tenants.lock().expect("nobody panics with it").get(at).cloned().flatten();
                async move {
                    match tenant {
                        Some(member) => member.live(address).await,
                        None => Ok(()),
                    }
                }
            });
        }
        // Each link has a delay of its own, always the same: what is drawn for each segment would
        // depend on the order in which tokio drops the tasks of a process that dies, and that on
        // how many tasks there ever were.
        for (at, address) in machines.iter().enumerate() {
            for other in &machines[..at] {
                let drawn = TICK * chance.random_range(1..=3);
                let latency = if plan.round_trip.is_zero() { drawn } else { plan.round_trip / 2 };
                sim.set_link_latency(*address, *other, latency);
            }
        }
        let places = (0..plan.members).map(|at| (at, false)).collect();
        let used = plan.members;
        Cluster { sim, timing, network, history, members, machines, places, used, tenants }
    }

    /// A cluster in which all members run and the leader works.
    #[must_use]
    pub fn settled(plan: &Plan) -> Cluster {
        let mut cluster = Cluster::new(plan);
        (0..plan.members).for_each(|at| cluster.start(at));
        cluster.settle(Duration::from_secs(5)).expect("a cluster without faults settles");
        cluster
    }

    /// What can be wrong with links and names.
    #[must_use]
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// What the members' work recorded.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.history
    }

    /// True time.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.sim.elapsed()
    }

    /// How many members there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// A member.
    #[must_use]
    pub fn member(&self, at: usize) -> &Member {
        &self.members[at]
    }

    /// The address of a member's machine.
    #[must_use]
    pub fn address(&self, at: usize) -> IpAddr {
        self.machines[self.places[at].0]
    }

    /// Whether its process runs.
    #[must_use]
    pub fn is_up(&self, at: usize) -> bool {
        self.places[at].1
    }

    /// Starts a member's process where it is, and tells the name server.
    pub fn start(&mut self, at: usize) {
        let (machine, runs) = self.places[at];
        if runs {
            return;
        }
        let address = self.machines[machine];
        self.network.set_name(&self.members[at].host(), Resolves::To(vec![address]));
        self.start_unnamed(at);
    }

    /// The same, and the name server knows nothing of it.
    pub fn start_unnamed(&mut self, at: usize) {
        let machine = self.places[at].0;
        self.places[at].1 = true;
        self.set_tenant(machine, Some(self.members[at].clone()));
        let address = self.machines[machine];
        self.network.set_machine(address, true);
        let sim = &mut self.sim;
        self.history.outside(sim.elapsed(), &format!("member {at} starts at {address}"), || {
            sim.bounce(address)
        });
    }

    /// Its process dies; the system of its machine closes its connections and refuses new ones.
    pub fn kill(&mut self, at: usize) {
        let (machine, runs) = self.places[at];
        self.places[at].1 = false;
        if !runs {
            return;
        }
        let address = self.machines[machine];
        self.set_tenant(machine, None);
        self.network.set_machine(address, false);
        let sim = &mut self.sim;
        self.history
            .outside(sim.elapsed(), &format!("member {at} is killed"), || sim.crash(address));
        self.members[at].set_elector(None);
    }

    /// Its process dies, and its disk is empty from now on.
    pub fn wipe(&mut self, at: usize) {
        self.kill(at);
        self.members[at].disk.wipe();
    }

    /// Its machine loses power: no connection is closed.
    pub fn vanish(&mut self, at: usize) {
        let address = self.address(at);
        for other in self.machines.clone() {
            self.network.hold(address, other);
            self.network.hold(other, address);
        }
        self.kill(at);
    }

    /// A member whose process does not run is at home on a spare machine from now on, if one is
    /// left. No machine is used by two members one after the other: that is what [`Cluster::swap`]
    /// is for.
    pub fn move_away(&mut self, at: usize) -> bool {
        assert!(!self.places[at].1, "it runs");
        let free = self.used < self.machines.len();
        if free {
            self.places[at].0 = self.used;
            self.used += 1;
        }
        free
    }

    /// Two members that do not run have each other's machines from now on.
    pub fn swap(&mut self, a: usize, b: usize) {
        assert!(!self.places[a].1 && !self.places[b].1, "one of them runs");
        let (of_a, of_b) = (self.places[a].0, self.places[b].0);
        (self.places[a].0, self.places[b].0) = (of_b, of_a);
    }

    /// Nothing passes between these two, in the given directions.
    pub fn hold(&self, from: usize, to: usize, both_ways: bool) {
        let (from, to) = (self.address(from), self.address(to));
        self.history.outside(
            self.now(),
            &format!("{from} => {to} is held, both ways: {both_ways}"),
            || {
                self.network.hold(from, to);
                if both_ways {
                    self.network.hold(to, from);
                }
            },
        );
    }

    /// Nothing passes between this one and any other.
    pub fn isolate(&self, at: usize) {
        (0..self.len()).filter(|other| *other != at).for_each(|other| self.hold(at, other, true));
    }

    /// Runs another program on a machine of its own.
    pub fn visit<F, Running>(&mut self, program: F)
    where
        F: Fn() -> Running + 'static,
        Running: Future<Output = turmoil::Result> + 'static,
    {
        let address = IpAddr::V4(Ipv4Addr::new(10, 0, 1, 1));
        self.network.set_machine(address, true);
        self.sim.host(address, program);
    }

    /// Ends all faults: every member runs, every link works, and every name resolves.
    pub fn heal(&mut self) {
        self.network.release();
        for at in 0..self.len() {
            self.network.set_name(&self.members[at].host(), Resolves::To(vec![self.address(at)]));
            self.start(at);
        }
    }

    /// Time passes.
    ///
    /// # Panics
    /// When a member's program fails: it could not start.
    pub fn run(&mut self, span: Duration) {
        let end = self.now() + span;
        while self.now() < end {
            self.sim.step().expect("no member fails to start");
        }
    }

    /// Time passes until something holds. Returns how long that took.
    ///
    /// # Errors
    /// It does not within `limit`.
    pub fn until(
        &mut self,
        limit: Duration,
        holds: impl Fn(&Cluster) -> bool,
    ) -> Result<Duration, String> {
        let begin = self.now();
        while !holds(self) {
            if self.now() - begin > limit {
                return Err(format!("not within {limit:?}"));
            }
            self.run(TICK);
        }
        Ok(self.now() - begin)
    }

    /// Who leads which term, if its work has just acted and everybody who runs agrees.
    #[must_use]
    pub fn leader(&self) -> Option<(usize, Term)> {
        let running = self.history.running();
        let [work] = running[..] else { return None };
        let name = &self.members[work.member].names[work.member];
        let view = self.members[work.member].elector()?.view();
        let acts = view.role == Role::Leader
            && self.now().saturating_sub(work.act) < Duration::from_millis(20);
        let agreed = self.members.iter().filter(|member| self.is_up(member.at)).all(|member| {
            member.elector().is_some_and(|elector| {
                let theirs = elector.view();
                theirs.term == view.term
                    && theirs.leader.as_ref().is_some_and(|leader| leader.as_str() == name)
            })
        });
        (acts && agreed).then_some((work.member, view.term))
    }

    /// Time passes until somebody leads and works, and everybody agrees. Returns how long that
    /// took.
    ///
    /// # Errors
    /// Nobody does within `limit`.
    pub fn settle(&mut self, limit: Duration) -> Result<Duration, String> {
        let took = self.until(limit, |cluster| cluster.leader().is_some());
        took.map_err(|late| {
            format!("nobody leads and works, with everybody's consent: {late}; {:?}", self.views())
        })
    }

    /// What each member reports, for debugging.
    #[must_use]
    pub fn views(&self) -> Vec<String> {
        let see = |member: &Member| member.elector().map(|elector| elector.view());
        self.members.iter().map(|member| format!("{:?}", see(member))).collect()
    }

    /// The times of the protocol.
    #[must_use]
    pub fn timing(&self) -> &Timing {
        &self.timing
    }

    /// Shuts a member down, and says what is left of it.
    ///
    /// # Errors
    /// It does not stop within two seconds.
    pub fn shut_down(&mut self, at: usize) -> Result<Left, String> {
        self.members[at].leave.notify_one();
        let left = self.members[at].left.clone();
        let seen = move || *left.lock().expect("nobody panics with it");
        self.until(Duration::from_secs(2), |_| seen().is_some())
            .map_err(|late| format!("member {at} stops {late}"))?;
        self.places[at].1 = false;
        self.network.set_machine(self.address(at), false);
        seen().ok_or_else(|| "nothing was looked at".to_owned())
    }

    fn set_tenant(&self, machine: usize, tenant: Option<Member>) {
        self.tenants.lock().expect("nobody panics with it")[machine] = tenant;
    }
}
