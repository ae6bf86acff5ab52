//! Executes the commands of a simulator script, written or randomly generated, on a cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::command::{Command, DiskChange, Inject, LinkChange, Setting};
use crate::raft::config::Timing;
use crate::raft::message::{Identity, Request, RequestBody, RequestId};
use crate::raft::node::{Control, Input};
use crate::raft::record::{HardState, Member, Record, RecordId};
use crate::raft::types::{ClusterId, DiskId, Incarnation, NameError, NodeId, Term, Time};
use crate::sim::check::arithmetic::majority;
use crate::sim::options::{DiskOptions, FaultOptions, LinkOptions};
use crate::sim::{Cluster, Death, Detail, Figures};

/// Rules of `src/properties.md` that need a durable vote or record, which volatile storage lacks.
const VOLATILE_EXEMPT: [&str; 10] = ["S1", "S2", "S4", "L1", "L2", "L3", "L5", "D2", "F1", "A1"];

#[derive(Debug)]
pub(crate) struct Engine {
    pub(crate) cluster: Cluster,
    /// The minimum election timeout, the unit of all limits.
    pub(crate) election_timeout: Duration,
    /// The number of bootstrap members. The other hosts are spares.
    pub(crate) founders: usize,
    /// The recovery times that the run has measured.
    pub(crate) figures: Figures,
    /// The number of disks that `lose` commands have wiped.
    pub(crate) losses: usize,
    /// The number of forged requests so far.
    injected: u64,
    leaving: BTreeSet<usize>,
    /// The hosts that have had a `set` command since the last `calm`.
    controlled: BTreeSet<usize>,
    /// Whether the disks of all bootstrap members have been admitted.
    bootstrapped: bool,
    /// The time of the last `calm`, the command that ends faults.
    pub(super) calm_since: Option<Time>,
    pub(super) links_changed: Time,
    /// Whether a leader was confirmed since the last command that could disturb it.
    pub(super) settled: bool,
    /// The leaders and their terms at the last `mark` command, if the cluster was `settled` then.
    pub(super) marked: Option<Vec<(usize, Term)>>,
}

impl Engine {
    /// Creates the cluster, with no process running. Fails if a node or cluster name is invalid.
    pub(crate) fn new(setting: &Setting, detail: Detail) -> Result<Engine, NameError> {
        let founders = setting.founders();
        let mut cluster = Cluster::with_founders(
            setting.seed,
            &setting.names(),
            founders,
            &setting.timing,
            detail,
        )?;
        if let Some(settings) = &setting.settings {
            cluster.configure(settings);
        }
        for witness in &setting.witnesses {
            cluster.hosts[*witness].is_witness = true;
        }
        for (node, priority) in &setting.priorities {
            cluster.config(*node).priority = *priority;
        }
        for host in 0..cluster.len() {
            cluster.config(host).trust_connection_refused |= setting.trust_refused;
            cluster.config(host).volatile = setting.volatile;
        }
        for overrides in &setting.misconfigured {
            let config = cluster.config(overrides.node);
            if let Some(timing) = &overrides.timing {
                config.timing = timing.clone();
            }
            if let Some(cluster) = &overrides.cluster {
                config.cluster = ClusterId::new(cluster)?;
            }
        }
        if setting.volatile {
            cluster.checker().exempt(&VOLATILE_EXEMPT);
        }
        Ok(Engine {
            election_timeout: setting.timing.election_timeout_min,
            founders,
            figures: Figures::default(),
            losses: 0,
            injected: 0,
            leaving: BTreeSet::new(),
            controlled: BTreeSet::new(),
            bootstrapped: false,
            calm_since: None,
            links_changed: cluster.now(),
            settled: false,
            marked: None,
            cluster,
        })
    }

    /// Executes one command. `run until`, `expect` and `show` are left to the runner.
    pub(crate) fn execute(&mut self, command: &Command) {
        let disturbs = !matches!(command, Command::Run(_) | Command::Require(_) | Command::Mark);
        self.settled &= !disturbs;
        let cluster = &mut self.cluster;
        match command {
            Command::Start(nodes) => nodes.iter().for_each(|host| cluster.start(*host)),
            Command::Kill(nodes, death) => nodes.iter().for_each(|i| cluster.crash(*i, *death)),
            Command::Wipe(host) => cluster.wipe(*host),
            Command::Lose(host) => self.lose_disk(*host),
            Command::Restore(host) => cluster.restore(*host),
            Command::Return(host) => cluster.return_disk(*host),
            Command::Retime(timing) => {
                for host in 0..cluster.len() {
                    // A story has no word for the tolerance, which a bare node does not use.
                    let own = &mut cluster.config(host).timing;
                    *own = Timing { tolerance: own.tolerance, ..timing.clone() };
                }
            }
            Command::Pause(host, duration) => cluster.pause(*host, *duration),
            Command::Input(host, input) => {
                if matches!(input, Input::Shutdown) {
                    self.leaving.insert(*host);
                }
                if matches!(input, Input::Control(_)) {
                    self.controlled.insert(*host);
                }
                cluster.input(*host, input.clone());
            }
            Command::Links(edges, change) => {
                self.links_changed = cluster.now();
                for (from, to) in edges {
                    change_link(cluster.link(*from, *to), change);
                }
            }
            Command::Reset(edges) => edges.iter().for_each(|(from, to)| cluster.reset(*from, *to)),
            Command::Refuse(edges) => edges.iter().for_each(|(from, to)| self.refuse(*from, *to)),
            Command::Disk(nodes, change) => {
                nodes.iter().for_each(|host| change_disk(cluster.disk(*host), change));
            }
            Command::Clock(host, ppm) => cluster.set_rate(*host, *ppm),
            Command::Boot(host, reading, ppm) => cluster.reset_clock(*host, *reading, *ppm),
            Command::Work(nodes, options) => {
                nodes.iter().for_each(|host| *cluster.user(*host) = options.clone());
            }
            Command::Faults(faults) => *cluster.faults() = faults.clone(),
            Command::Version(host, version) => cluster.set_version(*host, Some(*version)),
            Command::Inject(inject) => self.inject(inject),
            Command::Calm => self.calm(),
            Command::Run(duration) => cluster.run_for(*duration),
            // Checks a liveness rule: see `require.rs`.
            Command::Require(require) => self.require(*require),
            Command::Mark => self.marked = self.settled.then(|| self.cluster.leaders()),
            Command::Set | Command::Show(_) | Command::RunUntil(..) | Command::Expect(_) => {}
        }
    }

    pub(crate) fn has_violation(&self) -> bool {
        self.cluster.violation().is_some()
    }

    /// Whether the node was told to shut down since the last `calm`.
    pub(crate) fn is_leaving(&self, host: usize) -> bool {
        self.leaving.contains(&host)
    }

    /// D2 and D4: wipes the disk only after bootstrap, and if a quorum remains to admit a new one.
    fn lose_disk(&mut self, host: usize) {
        self.bootstrapped |= (0..self.founders).all(|host| self.cluster.is_admitted(host));
        if self.bootstrapped && self.tolerates_loss(host) {
            self.cluster.wipe(host);
            self.losses += 1;
        }
    }

    /// Whether a quorum of admitted disks remains without that of `host`.
    pub(crate) fn tolerates_loss(&self, host: usize) -> bool {
        let cluster = &self.cluster;
        let keeps_quorum = |voters: &BTreeSet<NodeId>| {
            let others = (0..cluster.len())
                .filter(|other| *other != host && voters.contains(cluster.name(*other)));
            let lost = others.filter(|other| !cluster.is_admitted(*other)).count();
            !voters.contains(cluster.name(host)) || lost < voters.len() - majority(voters.len())
        };
        // Any record in a process or on a disk may come into force, so each must keep a quorum.
        self.memberships().iter().all(keeps_quorum)
    }

    fn refuse(&mut self, from: usize, to: usize) {
        // With `trust refused` a refusal proves a death: a false one would break the rules.
        if !self.cluster.config(from).trust_connection_refused {
            self.cluster.refuse(from, to);
        }
    }

    /// Ends the faults, and starts every member that is down. Cut and stalled links, clock drift
    /// and misconfiguration remain.
    fn calm(&mut self) {
        let needed: Vec<usize> = (0..self.cluster.len()).filter(|i| self.is_needed(*i)).collect();
        let cluster = &mut self.cluster;
        self.calm_since = Some(cluster.now());
        *cluster.faults() = FaultOptions::default();
        let delay = self.election_timeout.mul_f64(0.03);
        for host in 0..cluster.len() {
            for other in 0..cluster.len() {
                let link = cluster.link(host, other);
                let (cut, stalled) = (link.cut, link.stalled);
                *link = LinkOptions {
                    delay: (delay.mul_f64(0.2), delay),
                    cut,
                    stalled,
                    ..LinkOptions::steady(delay)
                };
            }
            *cluster.disk(host) = DiskOptions::steady(self.election_timeout.mul_f64(0.02));

            // Work no longer ends by itself, and stops soon when it is cancelled.
            let user = cluster.user(host);
            user.length = None;
            user.linger = (Duration::ZERO, user.linger.1.min(self.election_timeout / 20));
            cluster.set_version(host, None);

            if cluster.disk_failed(host) || self.leaving.contains(&host) {
                cluster.crash(host, Death::Killed);
            }
            cluster.resume_now(host);
            cluster.finish_write_soon(host);
            if needed.contains(&host) {
                cluster.start(host);
            }

            // Undo any `ask` command, which changes the lease length that a leader requests.
            let promise = cluster.config(host).timing.promise;
            cluster.input(host, Input::AskPromise(promise));
        }
        self.leaving.clear();
        self.undo_controls();
    }

    /// Undoes the `set` commands that would delay an election or a handover.
    fn undo_controls(&mut self) {
        for host in std::mem::take(&mut self.controlled) {
            for control in [
                Control::EarlyElection(self.cluster.elects_early(host)),
                Control::DeferStallResignation(false),
                Control::StorageBlocked(false),
                Control::AvoidSuccession(false),
            ] {
                self.cluster.input(host, Input::Control(control));
            }
        }
    }

    /// Delivers a forged request, as if the transport had authenticated its sender.
    fn inject(&mut self, inject: &Inject) {
        let (from, to) = inject.edge;
        self.injected += 1;
        let mut identity = self.identity(from);
        let peer = inject.from.as_ref().and_then(|name| NodeId::new(name).ok());
        identity.node = peer.unwrap_or(identity.node);
        let cluster = inject.cluster.as_ref().and_then(|name| ClusterId::new(name).ok());
        identity.cluster = cluster.unwrap_or(identity.cluster);
        identity.incarnation = inject.incarnation.map_or(identity.incarnation, Incarnation);

        let newest = self
            .cluster
            .durable(from)
            .and_then(|state| state.record.as_ref())
            .map(|record| record.id);
        let mut body = inject.body.clone();
        set_record(&mut body, inject, newest);
        // Far above the node's own request ids, so that the reply matches none of them.
        let id = RequestId(1 << 40 | self.injected);
        let to_name = self.cluster.name(to).clone();
        let peer = identity.node.clone();
        let request = Request::new(Arc::new(identity), to_name, id, inject.term, body);
        self.cluster.inject(from, to, request, peer);
    }

    /// The identity of the host's process, or one made up from its disk if it is down.
    fn identity(&mut self, host: usize) -> Identity {
        if let Some(node) = self.cluster.node(host) {
            return Identity::clone(node.identity());
        }
        let unknown = HardState::new(DiskId(1), Duration::ZERO);
        let state = self.cluster.durable(host).cloned().unwrap_or(unknown);
        Identity::of(self.cluster.config(host), &state, crate::raft::types::StartId(0))
    }
}

fn change_link(link: &mut LinkOptions, change: &LinkChange) {
    match change {
        LinkChange::Cut => link.cut = true,
        LinkChange::Heal => *link = LinkOptions::steady(Duration::from_millis(1)),
        LinkChange::Open => (link.cut, link.stalled) = (false, false),
        LinkChange::Stall => link.stalled = true,
        LinkChange::Delay(delay) => link.delay = (*delay, *delay),
        LinkChange::Loss(loss) => link.loss = *loss,
        LinkChange::Duplicate(duplicate) => link.duplicate = *duplicate,
        LinkChange::Options(options) => {
            *link = LinkOptions { cut: link.cut, stalled: link.stalled, ..options.clone() }
        }
    }
}

fn change_disk(disk: &mut DiskOptions, change: &DiskChange) {
    match change {
        DiskChange::Write(duration) => disk.write = (*duration, *duration),
        DiskChange::Fail => disk.fail = 1.0,
        DiskChange::Heal => (disk.fail, disk.full) = (0.0, 0.0),
        DiskChange::Options(options) => *disk = options.clone(),
    }
}

/// Fills in the record fields of a forged request. `newest`, the sender's stored record, is the
/// default for a vote or pre-vote.
fn set_record(body: &mut RequestBody, inject: &Inject, newest: Option<RecordId>) {
    match body {
        RequestBody::PreVote { last } | RequestBody::RequestVote { last, .. } => {
            *last = inject.last.or(newest);
        }
        RequestBody::AppendEntries { record, committed, .. } => {
            *committed = inject.last;
            if let Some(id) = inject.last.filter(|_| !inject.members.is_empty()) {
                let parent = RecordId { term: id.term, index: id.index.saturating_sub(1) };
                let member = |(i, node): (usize, &NodeId)| Member {
                    node: node.clone(),
                    disk: DiskId(1000 + i as u128),
                    voter: true,
                };
                let members = inject.members.iter().enumerate().map(member).collect();
                *record = Some(Arc::new(Record { id, parent, ..Record::first(members) }));
            }
        }
        RequestBody::TimeoutNow | RequestBody::Resign => {}
    }
}
