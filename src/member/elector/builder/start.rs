//! Starts electors: turns the settings into one `Config` per group, and runs the event loop.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;

use super::{ElectorBuilder, StartError, members, required, warnings};
use crate::host::sync::Arc;
use crate::member::driver::{self, Options, Setup};
use crate::member::elector::admin::AdminHandler;
use crate::member::elector::{Elector, Shared, groups};
use crate::raft::config::Config;
use crate::raft::message::ADVERTISED_LEN_MAX;
use crate::raft::types::{ClusterId, GroupId, NameError, NodeId};

impl ElectorBuilder {
    /// Starts this member and returns its handle: loads its term, vote and membership from storage,
    /// listens, and takes part in elections. Returns when it listens, and never waits for peers.
    ///
    /// If an elector of this process was just dropped and is still shutting down, this waits up to
    /// [`FORMER_LIFE_MAX`](super::FORMER_LIFE_MAX) for it to release the data directory. Otherwise
    /// it takes as long as reading and writing the storage does.
    ///
    /// # Errors
    /// [`StartError`] if a setting is missing or invalid, or the storage or the port cannot be
    /// opened. The member has not started then.
    ///
    /// # Cancel safety
    /// Cancel safe: if the future is dropped, the member stops, and releases its port and its
    /// storage.
    pub async fn start(mut self) -> Result<Elector, StartError> {
        let started = self.start_one().await;
        self.record_if_failed(started).await
    }

    async fn start_one(&mut self) -> Result<Elector, StartError> {
        self.apply_statefulset()?;
        let electors = self.run(vec![self.timed_config()?]).await?;
        electors.into_iter().next().ok_or_else(|| StartError::Driver("it has no group".into()))
    }

    /// Starts an elector for each of these groups, in their order. All share the port, the data
    /// directory, the connections and the thread of this member, and each elects a leader of its
    /// own.
    ///
    /// All members start the same groups; a rolling restart adds or removes one. After a first
    /// start, the numbers of groups that the members lead differ by at most one.
    /// [`ElectorBuilder::rebalance_after`] restores that after restarts and failovers. Each member
    /// adds an offset, below the number of members, to its [`ElectorBuilder::priority`] in each group.
    ///
    /// Shutting down an elector stops only its group. The port closes when all groups have stopped.
    ///
    /// More than 8 groups store their votes in one file. With more than 50, an unanswered heartbeat
    /// is not resent, so they tolerate less packet loss. At most 128 ask for votes at a time.
    ///
    /// ```no_run
    /// # async fn example(builder: hustings::ElectorBuilder) -> Result<(), hustings::BoxError> {
    /// let electors = builder.start_groups(["billing", "search"]).await?;
    /// for elector in &electors {
    ///     println!("{}: {:?}", elector.group(), elector.leader());
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`StartError`] if a setting is missing or invalid, or the storage or the port cannot be
    /// opened. The member has not started then.
    ///
    /// # Cancel safety
    /// Cancel safe, like [`start`](Self::start).
    pub async fn start_groups<G: Into<String>>(
        mut self,
        groups: impl IntoIterator<Item = G>,
    ) -> Result<Vec<Elector>, StartError> {
        let groups = groups.into_iter().map(Into::into).collect();
        let started = self.start_several(groups).await;
        self.record_if_failed(started).await
    }

    async fn start_several(&mut self, groups: Vec<String>) -> Result<Vec<Elector>, StartError> {
        self.apply_statefulset()?;

        let mut configs = Vec::new();
        let mut seen = BTreeSet::new();
        for group in groups {
            self.group = Some(group);
            let config = self.config()?;
            if !seen.insert(config.group.clone()) {
                return Err(StartError::GroupTwice(config.group));
            }
            configs.push(config);
        }
        if configs.is_empty() {
            let advice = "name at least one: .start_groups([\"billing\"])";
            return Err(StartError::Missing { what: "groups", advice });
        }

        groups::spread_priorities(&mut configs);
        self.options.is_spread = true;
        self.apply_timing(&mut configs)?;
        groups::limit_repeats(&mut configs);
        groups::widen_succession_slots(&mut configs);

        self.run(configs).await
    }

    /// Starts one driver for all of the member's groups, and returns an elector for each.
    async fn run(&mut self, mut configs: Vec<Config>) -> Result<Vec<Elector>, StartError> {
        configs.iter().try_for_each(Config::validate)?;
        self.check_addresses()?;
        self.check_member_count(&configs[0])?;
        #[cfg(feature = "grpc")]
        let admin_addresses = self.checked_admin_addresses(&configs[0])?;
        let options = self.checked_options()?;

        let storage = self.open_storage(&configs[0]).await?;
        let is_volatile = storage.is_volatile();
        for config in &mut configs {
            config.volatile = is_volatile;
        }

        // The members of a volatile cluster cannot be changed.
        let autopilot = if is_volatile { None } else { self.autopilot_policy() };
        self.check_can_join(is_volatile)?;

        let uses_grpc = self.transport.is_none();
        let transport = match self.transport.take() {
            Some(transport) => self.custom_transport(transport, &configs[0]),
            None => self.default_transport(&configs[0])?,
        };

        let (recent, telemetry) = self.add_builtin_observers(uses_grpc)?;
        warnings::risky_settings(&configs[0]);
        warnings::time_to_stop(options.drain_limit, self.tolerance());

        let names: Vec<GroupId> = configs.iter().map(|config| config.group.clone()).collect();
        let clock = self.clock.clone();
        let balancing = self.balancing(&configs);
        let setup = Setup {
            needs_record: self.may_be_one_of_many(&configs[0]),
            configs,
            options: options.clone(),
            storage,
            transport,
            observers: std::mem::take(&mut self.observers),
            propagator: self.propagator.take(),
            addresses: self.addresses(),
            rule: self.address_rule(),
            clock: clock.clone(),
        };
        let handles = driver::start(setup).await?;

        groups::balancer::spawn(balancing, &handles, &clock);
        if let Some(policy) = autopilot {
            members::spawn_autopilot(policy, &handles, &clock);
        }

        let all_groups: Arc<[_]> = handles.as_slice().into();
        let elector = |(handle, group)| Elector {
            shared: Arc::new(Shared {
                handle: Arc::new(handle),
                group,
                recent: recent.clone(),
                telemetry: telemetry.clone(),
                options: options.clone(),
                clock: clock.clone(),
                is_leaving: AtomicBool::new(false),
                #[cfg(feature = "grpc")]
                admin_addresses: admin_addresses.clone(),
                all_groups: all_groups.clone(),
                sessions: Default::default(),
                #[cfg(feature = "jobs")]
                request_gate: Default::default(),
                panicked: Arc::default(),
                #[cfg(feature = "service")]
                journal: self.served_journal.clone(),
            }),
        };
        let electors: Vec<Elector> = handles.into_iter().zip(names).map(elector).collect();

        if let Some(handle) = all_groups.first() {
            if let Some(journal) = &self.served_journal {
                handle.gauges.driver_gauges().watch_journal(journal.write_error());
            }

            let admin = AdminHandler::of(&electors, self.served_journal.take());
            #[cfg(feature = "service")]
            let admin = admin.with_metrics(self.metrics_page.take());
            handle.inbox.set_admin_service(admin);
        }
        Ok(electors)
    }

    fn check_can_join(&self, is_volatile: bool) -> Result<(), StartError> {
        if is_volatile && self.is_joining_pod() {
            let advice = "this pod is not a bootstrap member, and a volatile cluster cannot add members: keep votes with .data_dir(\"/var/lib/planner\")";
            return Err(StartError::Missing { what: "storage", advice });
        }
        Ok(())
    }

    /// Checks the options, and completes those that depend on other settings.
    fn checked_options(&self) -> Result<Arc<Options>, StartError> {
        let len = self.options.advertised.as_deref().map_or(0, str::len);
        if len > ADVERTISED_LEN_MAX {
            let what = "the advertised value";
            return Err(StartError::TooLong { what, len, max: ADVERTISED_LEN_MAX });
        }

        Ok(Arc::new(Options {
            early_election: self.elects_early(),
            work_timeout: self.tolerant_work_timeout(),
            ..self.options.clone()
        }))
    }

    /// Builds the whole configuration of a member with one group.
    pub(crate) fn timed_config(&self) -> Result<Config, StartError> {
        let mut config = self.config()?;
        self.apply_timing(std::slice::from_mut(&mut config))?;
        Ok(config)
    }

    /// Builds the configuration of the group `self.group`. `apply_timing` sets its timing.
    pub(super) fn config(&self) -> Result<Config, StartError> {
        let cluster =
            required(&self.cluster, "cluster", "name the cluster with .cluster(\"planner\")")?;
        let node = required(&self.node, "node", "name this member with .node(\"planner-0\")")?;
        if self.peers.is_empty() {
            let advice = "list every member, this one included, with .peers([(\"planner-0\", \"planner-0:7300\"), ..])";
            return Err(StartError::Missing { what: "peers", advice });
        }

        let members =
            self.peers.iter().map(|(peer, _)| NodeId::new(peer).map_err(name_error("peer")));
        let members = members.collect::<Result<_, _>>()?;
        let cluster = ClusterId::new(cluster).map_err(name_error("cluster"))?;
        let node = NodeId::new(node).map_err(name_error("node"))?;

        let mut config = Config::new(cluster, node, members);
        if let Some(group) = &self.group {
            config.group = GroupId::new(group).map_err(name_error("group"))?;
        }
        config.priority = self.priority;
        config.trust_connection_refused = self.trust_connection_refused;
        config.join_existing = self.join_existing;
        config.fence_floor = self.fence_floor;
        Ok(config)
    }
}

fn name_error(what: &'static str) -> impl Fn(NameError) -> StartError {
    move |source| StartError::Name { what, source }
}
