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
use crate::member::{Disk, Leaks, Member, SERVICE};
use crate::network::{Network, Resolves};

/// The simulation's time step, which is also the shortest delay of a link.
pub const TICK: Duration = Duration::from_millis(2);

/// The configuration of a cluster.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The seed of all random numbers.
    pub seed: u64,
    /// The number of members.
    pub members: usize,
    /// The number of spare machines.
    pub spares: usize,
    /// The drift of each member's clock, in parts per million. The last value also applies to any
    /// further members.
    pub clock_ppm: Vec<i32>,
    /// Members whose work ignores its cancellation.
    pub stubborn: Vec<usize>,
    /// Members that only vote.
    pub witnesses: Vec<usize>,
    /// Whether a refused connection proves a death (`trust_connection_refused`).
    pub trusting: bool,
    /// If set, the members are pods of a `StatefulSet`, and this many bootstrap the cluster.
    pub founders: Option<u32>,
    /// The round-trip time of every link. Zero selects a few milliseconds at random.
    pub round_trip: Duration,
    /// The duration of a disk sync. Zero selects up to 2 ms.
    pub disk_takes: Duration,
    /// The protocol's timing.
    pub timing: Timing,
    /// The setting `tolerate_pauses`.
    pub tolerance: Option<Duration>,
    /// The shortest heartbeat interval that a leader may adapt to.
    pub fastest_heartbeat: Option<Duration>,
}

impl Plan {
    /// Returns a plan with exact clocks, and work that obeys cancellation.
    #[must_use]
    pub fn of(seed: u64, members: usize) -> Plan {
        Plan {
            seed,
            members,
            spares: 1,
            clock_ppm: vec![0],
            stubborn: Vec::new(),
            witnesses: Vec::new(),
            trusting: false,
            founders: None,
            round_trip: Duration::ZERO,
            disk_takes: Duration::ZERO,
            timing: Timing::default(),
            tolerance: None,
            fastest_heartbeat: None,
        }
    }

    /// Returns a plan for pods of a `StatefulSet`, of which the first `founders` bootstrap the
    /// cluster.
    #[must_use]
    pub fn of_pods(seed: u64, pods: usize, founders: u32) -> Plan {
        Plan { founders: Some(founders), ..Plan::of(seed, pods) }
    }
}

/// A cluster in virtual time.
pub struct TurmoilCluster {
    sim: Sim<'static>,
    timing: Timing,
    network: Network,
    history: History,
    members: Vec<Member>,
    machines: Vec<IpAddr>,
    /// The machine of each member, and whether its process runs.
    places: Vec<(usize, bool)>,
    /// The number of machines used so far.
    used: usize,
    /// The member on each machine, read when the machine starts.
    tenants: Arc<std::sync::Mutex<Vec<Option<Member>>>>,
}

impl std::fmt::Debug for TurmoilCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TurmoilCluster").field("places", &self.places).finish_non_exhaustive()
    }
}

impl TurmoilCluster {
    /// A cluster in which no process runs yet.
    #[must_use]
    pub fn new(plan: &Plan) -> TurmoilCluster {
        let network = Network::default();
        let history = History::default();
        let timing = plan.timing.clone();
        let mut random = StdRng::seed_from_u64(plan.seed);
        let mut sim = turmoil::Builder::new()
            .rng_seed(plan.seed)
            .tick_duration(TICK)
            .min_message_latency(TICK)
            .max_message_latency(TICK.max(plan.round_trip / 2))
            .simulation_duration(Duration::from_hours(24))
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
            is_witness: plan.witnesses.contains(&at),
            founders: plan.founders,
            timing: timing.clone(),
            tolerance: plan.tolerance,
            fastest_heartbeat: plan.fastest_heartbeat,
            disk: Disk::default(),
            history: history.clone(),
            network: network.clone(),
            elector: Arc::default(),
            runtime: Arc::default(),
            leave: Arc::default(),
            leaks: Arc::default(),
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
                        Some(member) => member.run(address).await,
                        None => Ok(()),
                    }
                }
            });
        }

        // Give each link a constant delay. Random delays per segment would not be reproducible:
        // they depend on the order in which tokio drops a dead process's tasks, which depends on
        // how many tasks were ever spawned.
        for (at, address) in machines.iter().enumerate() {
            for other in &machines[..at] {
                let drawn = TICK * random.random_range(1..=3);
                let latency = if plan.round_trip.is_zero() { drawn } else { plan.round_trip / 2 };
                sim.set_link_latency(*address, *other, latency);
            }
        }

        let places = (0..plan.members).map(|at| (at, false)).collect();
        let used = plan.members;
        TurmoilCluster { sim, timing, network, history, members, machines, places, used, tenants }
    }

    /// A cluster in which all members run and the leader works.
    #[must_use]
    pub fn settled(plan: &Plan) -> TurmoilCluster {
        let mut cluster = TurmoilCluster::new(plan);
        (0..plan.members).for_each(|at| cluster.start(at));
        cluster.settle(Duration::from_secs(5)).expect("a cluster without faults settles");
        cluster
    }

    /// Returns the network, for injecting link and DNS faults.
    #[must_use]
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Returns the history that the members' work recorded.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Returns the simulation's time, which has no drift.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.sim.elapsed()
    }

    /// Returns the number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether there are no members.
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

    /// Starts a member's process on its machine, and publishes its address in DNS.
    pub fn start(&mut self, at: usize) {
        let (machine, runs) = self.places[at];
        if runs {
            return;
        }
        let address = self.machines[machine];
        self.network.set_name(&self.members[at].host(), Resolves::To(vec![address]));
        self.start_unnamed(at);
    }

    /// Starts a member's process without updating DNS.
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

    /// Kills a member's process. Its machine closes its connections and refuses new ones.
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

    /// Kills a member's process and empties its disk.
    pub fn wipe(&mut self, at: usize) {
        self.kill(at);
        self.members[at].disk.wipe();
    }

    /// Simulates a power loss: kills the process, and no peer sees a connection close.
    pub fn vanish(&mut self, at: usize) {
        let address = self.address(at);
        for other in self.machines.clone() {
            self.network.hold(address, other);
            self.network.hold(other, address);
        }
        self.kill(at);
    }

    /// Moves a stopped member to an unused machine. Returns false if none is left. To reuse a
    /// machine, see [`TurmoilCluster::swap`].
    pub fn move_away(&mut self, at: usize) -> bool {
        assert!(!self.places[at].1, "it runs");
        let free = self.used < self.machines.len();
        if free {
            self.places[at].0 = self.used;
            self.used += 1;
        }
        free
    }

    /// Starts a member on an unused machine with an empty disk, and forgets its old process, which
    /// keeps running. The member's name moves to the new machine.
    pub fn start_elsewhere(&mut self, at: usize) {
        self.places[at].1 = false;
        assert!(self.move_away(at), "no machine is left");

        let (disk, elector, runtime, leave) = Default::default();
        let former = self.members[at].clone();
        self.members[at] = Member { seed: !former.seed, disk, elector, runtime, leave, ..former };
        self.start(at);
    }

    /// Swaps the machines of two stopped members.
    pub fn swap(&mut self, a: usize, b: usize) {
        assert!(!self.places[a].1 && !self.places[b].1, "one of them runs");
        let (of_a, of_b) = (self.places[a].0, self.places[b].0);
        (self.places[a].0, self.places[b].0) = (of_b, of_a);
    }

    /// Holds back traffic from one member to another, and with `both_ways` also in reverse.
    pub fn hold(&self, from: usize, to: usize, both_ways: bool) {
        let from = self.address(from);
        let to = self.address(to);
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

    /// Holds back all traffic between a member and its peers.
    pub fn isolate(&self, at: usize) {
        (0..self.len()).filter(|other| *other != at).for_each(|other| self.hold(at, other, true));
    }

    /// Sets the round trip between two members, for the segments that are sent from now on.
    pub fn set_round_trip(&self, a: usize, b: usize, round_trip: Duration) {
        self.sim.set_link_latency(self.address(a), self.address(b), round_trip / 2);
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

    /// Advances the simulation by `span`.
    ///
    /// # Panics
    /// If a member fails to start.
    pub fn run(&mut self, span: Duration) {
        let end = self.now() + span;
        while self.now() < end {
            self.sim.step().expect("no member fails to start");
        }
    }

    /// Advances the simulation until a condition holds. Returns how long that took.
    ///
    /// # Errors
    /// The condition does not hold within `limit`.
    pub fn until(
        &mut self,
        limit: Duration,
        holds: impl Fn(&TurmoilCluster) -> bool,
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

    /// Returns the leader and its term, if its work has just acted and all running members agree.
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

    /// Advances the simulation until [`TurmoilCluster::leader`] finds a leader. Returns how long that
    /// took.
    ///
    /// # Errors
    /// There is no such leader within `limit`.
    pub fn settle(&mut self, limit: Duration) -> Result<Duration, String> {
        let took = self.until(limit, |cluster| cluster.leader().is_some());
        took.map_err(|late| {
            format!("nobody leads and works, with everybody's consent: {late}; {:?}", self.views())
        })
    }

    /// Formats each member's view, for debugging.
    #[must_use]
    pub fn views(&self) -> Vec<String> {
        let see = |member: &Member| member.elector().map(|elector| elector.view());
        self.members.iter().map(|member| format!("{:?}", see(member))).collect()
    }

    /// Returns the protocol's timing.
    #[must_use]
    pub fn timing(&self) -> &Timing {
        &self.timing
    }

    /// Shuts a member down, and returns the resources that it leaked.
    ///
    /// # Errors
    /// The member does not stop within two seconds.
    pub fn shut_down(&mut self, at: usize) -> Result<Leaks, String> {
        self.members[at].leave.notify_one();
        let leaks = self.members[at].leaks.clone();
        let seen = move || *leaks.lock().expect("nobody panics with it");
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
