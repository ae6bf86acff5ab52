//! Builds a driver: its threads, its transport, a group for each configuration, and their handles.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::Driver;
use crate::member::driver::calls::{Calls, ReplyRoute};
use crate::member::driver::error::StartError;
use crate::member::driver::group::Group;
use crate::member::driver::io::{Io, IoParts};
use crate::member::driver::mailbox::Mailbox;
use crate::member::driver::monitor::diagnosis::Diagnosis;
use crate::member::driver::monitor::observers::Observers;
use crate::member::driver::peers::{Peers, judged_timeout};
use crate::member::driver::policy::addresses::{AddressStore, Addresses};
use crate::member::driver::policy::bootstrap::Bootstrap;
use crate::member::driver::policy::reconnect::Reconnect;
use crate::member::driver::policy::spread;
use crate::member::driver::settle::Policies;
use crate::member::driver::writer::Writer;
use crate::member::driver::{Handle, Options, Setup};
use crate::member::work::running::RunningWork;
use crate::net::transport::{Arrivals, Inbox};
use crate::observe::gauges::Gauges;
use crate::raft::config::Config;
use crate::raft::node::Node;
use crate::raft::record::HardState;

impl Driver {
    /// Starts the observers, the writer and the transport, and then adds the groups.
    pub(super) async fn build(
        setup: Setup,
        inbox: Inbox,
        arrivals: Arrivals,
    ) -> Result<Driver, StartError> {
        let (mail, mailbox) = Mailbox::new(arrivals);
        let Setup { configs, options, mut storage, transport, clock, .. } = setup;

        let names = configs.iter().map(|config| config.group.clone());
        let gauges = inbox.driver_gauges();
        let observers = Observers::start(setup.observers, setup.propagator, names, gauges, &clock)
            .map_err(|error| StartError::from_spawn_error(&error))?;

        // The rule derives a node's address from its name.
        let has_rule = setup.rule.is_some();
        let mut addresses = Addresses::new(configs[0].node.clone(), setup.addresses, setup.rule);
        let is_drained = storage.load_drained()?;
        let (store, storage) = AddressStore::open(storage, &mut addresses)?;
        let (writer, states) =
            Writer::start(storage, configs.clone(), mail.clone(), clock.clone()).await?;

        let has_records = states.iter().any(|state| state.record.is_some());
        if setup.needs_record && !has_records {
            writer.finish().await;
            return Err(StartError::OnlyMember { node: configs[0].node.clone() });
        }

        if let Err(error) = transport.start(inbox.clone()).await {
            writer.finish().await;
            return Err(StartError::Transport(error));
        }

        let calls = Calls::new(transport.clone(), configs.len(), mail.clone(), clock.clone());
        let groups = configs.len();
        let timer = clock.timer();
        let bootstrap = Bootstrap::new(clock.now(), &configs[0].timing, has_rule);
        let parts = IoParts { clock, mail, inbox, writer, calls, observers, addresses, store };
        let mut driver = Driver {
            mailbox,
            timer,
            transport,
            io: Io::new(groups, parts, bootstrap),
            groups: Vec::with_capacity(configs.len()),
            policies: Vec::with_capacity(configs.len()),
            ended: Vec::new(),
            by_name: HashMap::new(),
            reconnect: Reconnect::default(),
            due: Vec::new(),
            refusals_logged: (0, None),
            is_drained: Arc::new(AtomicBool::new(is_drained)),
        };
        driver.io.restore_addresses();

        let addresses = Arc::new(driver.io.addresses.all());
        let places = spread::places(&configs);

        // A custom transport may deliver requests already. Do not check them against the groups
        // until all are registered.
        driver.io.inbox.admission().set_starting(true);
        for ((config, state), place) in configs.into_iter().zip(states).zip(places) {
            // The disk has records of other groups, and none of this one.
            let is_new = has_records && state.record.is_none();
            let diagnosis = Diagnosis::new(groups, is_new);
            let peers = Peers::new(addresses.clone());
            let place = (groups > 1).then_some(place);
            driver.add_group(config, state, place, peers, diagnosis, options.clone());
        }
        driver.io.inbox.admission().set_starting(false);

        if is_drained {
            driver.log_drained(true);
        }

        driver.warn_of_unused_floor();
        driver.io.connections.is_reported = !driver.io.gauges.has_custom_transport();

        // Drop the stored addresses of nodes that no group lists any more.
        for node in driver.io.addresses.learned() {
            driver.forget(&node);
        }
        Ok(driver)
    }

    fn warn_of_unused_floor(&mut self) {
        let mut nodes = self.groups.iter().flatten().map(|group| &group.node);
        let is_below = |node: &&Node| {
            node.hard_state().record.is_some() && node.term().0 < node.config().fence_floor
        };
        let Some(node) = nodes.find(is_below) else { return };

        let Config { group, fence_floor, .. } = node.config().clone();
        let term = node.term().0;
        self.io.observers.log(move || {
            tracing::warn!(
                target: "hustings::election", %group, term, fence_floor,
                "fence_floor has no effect, because it applies only when a cluster is bootstrapped: the fencing \
                 tokens go on from the stored term. To raise them, use `hustings disk recover --fence-floor`, or \
                 bootstrap again with empty data directories, as in docs/recovery.md"
            );
        });
    }

    /// Creates a group's core, and executes its first output. `place` is this member's turn in the
    /// group's first election, which differs between several groups to spread their leaders
    /// (`policy/spread.rs`).
    fn add_group(
        &mut self,
        config: Config,
        state: HardState,
        place: Option<usize>,
        peers: Peers,
        diagnosis: Diagnosis,
        options: Arc<Options>,
    ) {
        let index = self.groups.len();
        let io = &mut self.io;
        let now = io.clock.now();
        self.by_name.insert(config.group.clone(), index);

        // The core must not bootstrap a cluster until `policy/bootstrap.rs` consents.
        let mut node = Node::without_consent(config, state, io.clock.random(), now, &mut io.out);
        if let Some(place) = place {
            node.set_first_place(place);
        }

        // The loop may be this late before the health check counts it as stalled.
        let lag_max = node.config().timing.election_timeout_max.max(judged_timeout(&node));
        io.inbox.condition().allow(lag_max);

        let running_work = Arc::new(RunningWork::default());
        let gauges = Gauges::new(node.identity().clone(), io.gauges.clone());
        let gauges = Arc::new(gauges.with_work(running_work.clone()));
        gauges.set_leader_contact(now);
        io.observers.attach(&gauges);
        io.inbox.admission().add_group(node.identity());

        let route = ReplyRoute { mail: io.mail.clone(), group: index, gauges };
        let mut group =
            Group::new(route, node, peers, diagnosis, running_work, options, io.clock.clone());
        group.monitors.heartbeats.gauges().watch_conditions(group.monitors.diagnosis.conditions());
        group.set_drained(self.is_drained.load(Ordering::Relaxed));
        self.groups.push(Some(group));
        self.policies.push(Policies::new());

        self.with_group(index, |group| {
            group.process_output(now)?;
            group.list_members();
            Ok(())
        });
    }

    /// Returns the handle through which an `Elector` sends commands to `group` and reads its state.
    pub(super) fn handle(&self, group: &Group) -> Handle {
        let published = &group.published;
        Handle {
            mail: self.io.mail.clone(),
            group: group.index,
            node: group.node.config().node.clone(),
            view: published.view.subscribe(),
            #[cfg(feature = "jobs")]
            redirect: published.redirect.subscribe(),
            events: Arc::downgrade(&published.events),
            proclaimed: published.proclaimed.subscribe(),
            #[cfg(all(feature = "jobs", feature = "telemetry"))]
            observers: self.io.observers.queue(),
            members: published.members.subscribe(),
            conditions: group.monitors.diagnosis.conditions(),
            inbox: self.io.inbox.clone(),
            health: self.io.inbox.health(),
            ended: self.ended[group.index].clone(),
            gauges: group.monitors.heartbeats.gauges().clone(),
            link: group.work.link.clone(),
            running_work: group.work.link.running_work.clone(),
            run_gate: group.work.run_gate.clone(),
            #[cfg(feature = "jobs")]
            orders: group.orders.clone(),
            is_drained: self.is_drained.clone(),
            // Terms begin at `fence_floor`, so only a higher one shows an election.
            is_first_start: group.node.term().0 <= group.node.config().fence_floor,
        }
    }
}
