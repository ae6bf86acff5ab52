//! An operator, who changes the cluster between faults by the steps of the operations guide.
//!
//! Members speak TLS, and take commands from the operator's certificate. The operator also makes
//! mistakes that must be harmless:
//!
//! - It leaves lists of peers stale.
//! - It starts a wiped member with its old configuration, if that lists a member that still has
//!   the membership record.
//! - It removes a healthy member right after another has crashed.
//! - It renews certificates with files that cannot be used.

mod certificates;
mod commands;

use std::fmt;
use std::io;
use std::time::Duration;

use hustings::config::FENCE_FLOOR_MAX;
use hustings::internal::Order;
use hustings::internal::recovery;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use self::certificates::Certificates;
use crate::cluster::{ChaosCluster, Configuration};
use crate::monotonic;

/// The number of hosts: for five members, a replacement, a spare and the operator.
pub const HOSTS: usize = 8;
const MEMBERS_MIN: usize = 3;
const MEMBERS_MAX: usize = 5;
const MAIN: &str = "main";
/// A member looks at its certificate files once a second.
const RELOAD: Duration = Duration::from_millis(1500);
/// Long enough for wiped members to bootstrap a second cluster and work, if they could.
const WIPED_FOR: Duration = Duration::from_secs(1);
/// The time for which one member is left alone with a group that the others have dropped.
const ALONE_FOR: Duration = Duration::from_secs(3);
/// Work counts as stopped if it has not confirmed its lease for this many nanoseconds.
const OFF: u64 = 50_000_000;

/// An operator's procedure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// Adds a member.
    ScaleUp,
    /// Removes a member.
    ScaleDown,
    /// Adds a member, and removes the oldest.
    Replace,
    /// Restarts a member on another host, and tells the leaders its address.
    Move,
    /// Removes a healthy follower right after another one was killed.
    RemoveAfterCrash,
    /// Wipes fewer than half of the disks.
    WipeMinority,
    /// Wipes half of the disks or more, and recovers from one that is left.
    Recover,
    /// Wipes half of the disks or more, up to all, and bootstraps again above the last fence.
    Bootstrap,
    /// Adds a group by a rollout that waits for readiness.
    AddGroup,
    /// Removes a group by such a rollout.
    RemoveGroup,
    /// Rotates to a new CA, without a restart.
    RenewWell,
    /// Gives all members but one certificates that cannot be used, and restarts that one.
    RenewBadly,
    /// Restarts one member after another, with its stale list of peers.
    RollingRestart,
    /// Kills all, and starts them with their stale lists.
    FullRestart,
}

impl Action {
    /// Every action.
    pub const ALL: [Action; 14] = [
        Action::ScaleUp,
        Action::ScaleDown,
        Action::Replace,
        Action::Move,
        Action::RemoveAfterCrash,
        Action::WipeMinority,
        Action::Recover,
        Action::Bootstrap,
        Action::AddGroup,
        Action::RemoveGroup,
        Action::RenewWell,
        Action::RenewBadly,
        Action::RollingRestart,
        Action::FullRestart,
    ];
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Action::ScaleUp => "scale up",
            Action::ScaleDown => "scale down",
            Action::Replace => "replace a member",
            Action::Move => "move a member",
            Action::RemoveAfterCrash => "remove after a crash",
            Action::WipeMinority => "wipe a minority",
            Action::Recover => "wipe and recover",
            Action::Bootstrap => "wipe and bootstrap",
            Action::AddGroup => "add a group",
            Action::RemoveGroup => "remove a group",
            Action::RenewWell => "renew certificates",
            Action::RenewBadly => "renew them badly",
            Action::RollingRestart => "rolling restart",
            Action::FullRestart => "full restart",
        })
    }
}

/// The operator's state between actions.
pub struct Operator {
    random: StdRng,
    certificates: Certificates,
    /// The groups beside `main`.
    groups: Vec<String>,
    /// The number of groups added so far.
    added: usize,
}

impl Operator {
    /// Configures members that have not started yet, with one group beside `main`.
    pub fn new(cluster: &mut ChaosCluster, seed: u64) -> Operator {
        let certificates = Certificates::new(cluster.folder().join("certificates"));
        cluster.arguments.extend(certificates.arguments());
        let random = StdRng::seed_from_u64(seed ^ 2);
        let mut operator =
            Operator { random, certificates, groups: vec!["job-0".to_owned()], added: 0 };

        let mut session = Session { operator: &mut operator, cluster };
        for at in session.members() {
            session.operator.certificates.issue(session.cluster.name(at));
            session.configure(at, false);
        }
        operator
    }

    /// That action if it is possible now, and otherwise the nearest one that is.
    pub fn possible(&self, action: Action, cluster: &mut ChaosCluster) -> Action {
        match action {
            Action::ScaleUp if cluster.len() >= MEMBERS_MAX => Action::ScaleDown,
            Action::ScaleDown if cluster.len() <= MEMBERS_MIN => Action::ScaleUp,
            Action::AddGroup if self.groups.len() >= 2 => Action::RemoveGroup,
            Action::RemoveGroup if self.groups.is_empty() => Action::AddGroup,
            Action::Bootstrap if cluster.highest_fence() > FENCE_FLOOR_MAX => Action::Recover,
            action => action,
        }
    }

    /// Performs an action, and waits for a healthy cluster before and after it.
    ///
    /// # Errors
    /// A step failed or timed out.
    pub fn act(&mut self, action: Action, cluster: &mut ChaosCluster) -> io::Result<()> {
        let mut session = Session { operator: self, cluster };
        session.settle()?;
        session.act(action)?;
        session.settle()
    }
}

/// An operator at work on a cluster.
struct Session<'a> {
    operator: &'a mut Operator,
    cluster: &'a mut ChaosCluster,
}

impl Session<'_> {
    fn act(&mut self, action: Action) -> io::Result<()> {
        let mut members = self.members();
        members.shuffle(&mut self.operator.random);
        let size = members.len();
        let any = members[0];
        // The most members that can be lost without losing the quorum.
        let spare = (size - 1) / 2;
        let mut some = |counts| &members[..self.operator.random.random_range(counts)];

        match action {
            Action::ScaleUp => self.add_host(),
            Action::ScaleDown => self.remove(any),
            Action::Replace => self.add_host().and_then(|()| self.remove(0)),
            Action::Move => self.move_member(any),
            Action::RemoveAfterCrash => self.remove_after_crash(&members),
            Action::WipeMinority => {
                let wiped = some(1..=spare);
                self.restart_wiped(wiped)
            }
            Action::Recover => {
                let wiped = some(spare + 1..=size - 1);
                self.lose_majority(wiped).and_then(|()| self.recover(&members[wiped.len()..]))
            }
            Action::Bootstrap => {
                let wiped = some(spare + 1..=size);
                self.lose_majority(wiped).and_then(|()| self.bootstrap())
            }
            Action::AddGroup => {
                self.operator.added += 1;
                self.operator.groups.push(format!("job-{}", self.operator.added));
                self.roll_out(&members)
            }
            Action::RemoveGroup => self.remove_group(any, &members[1..]),
            Action::RenewWell => self.renew_well(any),
            Action::RenewBadly => self.renew_badly(any, &members[1..]),
            Action::RollingRestart => self.roll_out(&members),
            Action::FullRestart => {
                members.iter().for_each(|at| self.cluster.kill(*at));
                members.iter().try_for_each(|at| self.cluster.start(*at))
            }
        }
    }

    fn members(&self) -> Vec<usize> {
        (0..self.cluster.len()).collect()
    }

    /// Gives a member the current members, addresses and groups for its next start.
    fn configure(&mut self, at: usize, joins: bool) {
        let peer = |at| (self.cluster.name(at), self.cluster.address(at));
        let peers = self.members().into_iter().map(peer).collect();
        let groups = self.operator.groups.clone();
        *self.cluster.configuration(at) =
            Configuration { peers, joins, groups, ..Configuration::default() };
    }

    fn free_host(&mut self) -> io::Result<u8> {
        let free = self.cluster.free_hosts().choose(&mut self.operator.random).copied();
        free.ok_or_else(|| io::Error::other("no host is free"))
    }

    fn add_host(&mut self) -> io::Result<()> {
        let host = self.free_host()?;
        let at = self.cluster.add_member(host);
        self.operator.certificates.issue(self.cluster.name(at));
        self.join(at)
    }

    /// Starts a member with `join_existing`, and tells the leaders where it is.
    fn join(&mut self, at: usize) -> io::Result<()> {
        self.configure(at, true);
        self.cluster.start(at)?;
        self.command(
            at,
            &Order::AddMember { node: self.node(at)?, address: self.cluster.address(at) },
        )
    }

    fn remove(&mut self, at: usize) -> io::Result<()> {
        self.command(at, &Order::RemoveMember { node: self.node(at)? })?;
        self.stop(at)?;
        self.cluster.retire(at);
        Ok(())
    }

    fn move_member(&mut self, at: usize) -> io::Result<()> {
        self.stop(at)?;
        let host = self.free_host()?;
        self.cluster.move_to(at, host);
        self.join(at)
    }

    /// Whether the removal is refused or carried out, work goes on without the crashed member.
    fn remove_after_crash(&mut self, members: &[usize]) -> io::Result<()> {
        let leader = self.wait("a leader", |session| session.leader(MAIN))?;
        let followers: Vec<usize> = members.iter().copied().filter(|at| *at != leader).collect();
        let crashed = followers[0];
        let healthy = followers[1];

        self.cluster.kill(crashed);
        let answer = self.order(leader, MAIN, &Order::RemoveMember { node: self.node(healthy)? });

        let leases_end = monotonic::now() + 300_000_000;
        let what = format!("work without the crashed member (the removal said {answer:?})");
        self.wait(&what, |session| (session.cluster.newest() > leases_end).then_some(()))?;

        self.cluster.start(crashed)?;
        // With three members, the removal cannot have been committed.
        if members.len() > MEMBERS_MIN { self.remove(healthy) } else { Ok(()) }
    }

    fn wipe(&mut self, at: usize) {
        self.cluster.kill(at);
        self.cluster.wipe(at);
    }

    /// Wipes and restarts members. One keeps its configuration if that lists an unwiped member.
    /// Otherwise it gets the current list and `join_existing`, because it ignores peers that are
    /// not on its list.
    fn restart_wiped(&mut self, wiped: &[usize]) -> io::Result<()> {
        let kept = self.members().into_iter().filter(|at| !wiped.contains(at));
        let kept: Vec<_> =
            kept.map(|at| (self.cluster.name(at), self.cluster.address(at))).collect();

        wiped.iter().for_each(|at| self.wipe(*at));
        wiped.iter().try_for_each(|at| {
            if !self.cluster.configuration(*at).peers.iter().any(|peer| kept.contains(peer)) {
                self.configure(*at, true);
            }
            self.cluster.start(*at)
        })
    }

    /// The wiped members run for a while before the operator notices, and stops all.
    fn lose_majority(&mut self, wiped: &[usize]) -> io::Result<()> {
        self.restart_wiped(wiped)?;
        self.pause(WIPED_FOR)?;
        self.members().into_iter().for_each(|at| self.cluster.kill(at));
        Ok(())
    }

    fn recover(&mut self, kept: &[usize]) -> io::Result<()> {
        let freshness = |at: &usize| {
            let states = recovery::read(&self.cluster.data(*at)).ok()?.states;
            let main = states.into_iter().find(|slot| slot.owner.group.as_str() == MAIN)?;
            Some((main.state.last(), main.state.term))
        };
        let survivor = kept.iter().copied().max_by_key(freshness).unwrap_or(0);

        // One floor serves all groups, and a group at a low term refuses a higher one.
        let floor = self.cluster.highest_fence().min(FENCE_FLOOR_MAX);
        let floor = if self.operator.random.random_bool(0.5) { floor } else { 0 };
        recovery::recover(&self.cluster.data(survivor), floor).map_err(io::Error::other)?;

        self.cluster.start(survivor)?;
        self.members().into_iter().filter(|at| *at != survivor).try_for_each(|at| {
            self.wipe(at);
            self.join(at)
        })
    }

    fn bootstrap(&mut self) -> io::Result<()> {
        let floor = self.cluster.highest_fence();
        self.members().into_iter().for_each(|at| self.wipe(at));
        self.members().into_iter().try_for_each(|at| {
            self.configure(at, false);
            self.cluster.configuration(at).fence_floor = floor;
            self.cluster.start(at)
        })
    }

    /// Restarts these members with the current groups, each once the one before is ready.
    fn roll_out(&mut self, members: &[usize]) -> io::Result<()> {
        members.iter().try_for_each(|at| {
            self.stop(*at)?;
            self.cluster.configuration(*at).groups.clone_from(&self.operator.groups);
            self.cluster.start(*at)?;
            self.wait_until_ready(*at)
        })
    }

    /// The group ends on all members but the last: by the rollout, or before it, as when its work
    /// returns. The last one is asked to lead both groups, and the work of `main` must go on.
    fn remove_group(&mut self, last: usize, others: &[usize]) -> io::Result<()> {
        let removed = self.operator.groups.remove(0);
        self.transfer(&removed, last)?;
        self.transfer(MAIN, last)?;

        let ends_first = self.operator.random.random_bool(0.5);
        match ends_first {
            true => others.iter().for_each(|at| self.cluster.end_group(*at)),
            false => self.roll_out(others)?,
        }

        let end = monotonic::now() + monotonic::nanos(ALONE_FOR);
        let mut samples = 0;
        let mut off = 0;
        while monotonic::now() < end {
            self.pause(Duration::from_millis(10))?;
            samples += 1;
            off += u32::from(monotonic::now() > self.cluster.newest() + OFF);
        }
        if off > samples / 2 {
            let share = off * 100 / samples;
            return Err(io::Error::other(format!(
                "the work of main was off {share} % of the time"
            )));
        }

        self.roll_out(if ends_first { others } else { &[] })?;
        self.roll_out(&[last])
    }

    /// Trusts both CAs, issues from the new one, and drops the old one. The restart at the end needs
    /// new connections, which only the new certificates can make.
    fn renew_well(&mut self, restarted: usize) -> io::Result<()> {
        for step in Certificates::ROTATION {
            step(&mut self.operator.certificates);
            self.operator.certificates.issue(certificates::OPERATOR);
            self.members()
                .into_iter()
                .for_each(|at| self.operator.certificates.issue(self.cluster.name(at)));
            self.pause(RELOAD)?;
        }
        self.roll_out(&[restarted])
    }

    /// The restarted member needs new connections to those with bad files. At the end they get good
    /// ones, since a start refuses the bad ones.
    fn renew_badly(&mut self, restarted: usize, others: &[usize]) -> io::Result<()> {
        for at in others {
            let Operator { certificates, random, .. } = &mut *self.operator;
            certificates.issue_badly(self.cluster.name(*at), random)?;
        }

        self.pause(RELOAD)?;
        self.roll_out(&[restarted])?;
        self.settle()?;

        others.iter().for_each(|at| self.operator.certificates.issue(self.cluster.name(*at)));
        Ok(())
    }
}
