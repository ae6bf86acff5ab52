//! Runs three members under `hustings run`, and injects faults into the one whose command is
//! writing to the store.
//!
//! The *supervisor* is the main process of `hustings run`. The *guard* is the command's parent
//! process, which ends the command unless the supervisor renews the lease. The *child* is that
//! command, and it starts a *grandchild*. Both are writers (see `child.rs`).

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;

use super::child;
use super::judge::Freeze;
use super::processes::{NODES, Process, Supervisor};
use super::store::{Store, Write, now};
use crate::support::ports;
use crate::support::proxy::{Cut, Proxies};
use crate::support::waiting::wait_for;

/// With these a lease lasts about half a second.
const SETTINGS: [&str; 4] = ["--tolerate-pauses", "300ms", "--drain-limit", "200ms"];
const SHORT: Duration = Duration::from_millis(100);
const TWO_LEASES: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    Kill(Target),
    /// SIGTERM to the supervisor.
    Terminate,
    ShortPause(Target),
    /// Until a successor writes, or for two leases if the supervisor keeps running.
    LongPause(Target),
    ShortPartition,
    /// Until a successor writes.
    LongPartition(Cut),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    /// Without the grandchild.
    Child,
    ChildGroup,
    Supervisor,
    /// The supervisor's process group, as signalled by a shell's job control.
    SupervisorGroup,
    Guard,
    /// With the grandchild, which nothing else would end: see "Limits" in the guide. The child must
    /// end by itself.
    SupervisorAndGuard,
    /// All of these, as when a virtual machine is suspended.
    Machine,
}

pub(super) const FAULTS: [Fault; 17] = [
    Fault::Kill(Target::Child),
    Fault::Kill(Target::Supervisor),
    Fault::Kill(Target::SupervisorGroup),
    Fault::Kill(Target::Guard),
    Fault::Kill(Target::SupervisorAndGuard),
    Fault::Terminate,
    Fault::ShortPause(Target::ChildGroup),
    Fault::ShortPause(Target::Supervisor),
    Fault::ShortPause(Target::Machine),
    Fault::LongPause(Target::ChildGroup),
    Fault::LongPause(Target::Supervisor),
    Fault::LongPause(Target::SupervisorGroup),
    Fault::LongPause(Target::Guard),
    Fault::LongPause(Target::Machine),
    Fault::ShortPartition,
    Fault::LongPartition(Cut::Silent),
    Fault::LongPartition(Cut::Reset),
];

pub(super) struct FaultCluster {
    supervisors: Vec<Supervisor>,
    /// Every process that was seen below a supervisor, with that supervisor.
    descendants: BTreeSet<(Process, Process)>,
    freezes: Vec<Freeze>,
    addresses: [(&'static str, String); 3],
    proxies: Proxies,
    store: Store,
    folder: TempDir,
}

/// The processes of the member whose child is writing.
struct Leader {
    member: usize,
    fence: u64,
    supervisor: Process,
    /// The supervisor's descendants other than the writers.
    guards: Vec<Process>,
    /// The child and the grandchild.
    writers: [Process; 2],
}

impl FaultCluster {
    pub(super) fn start() -> FaultCluster {
        let folder = tempfile::tempdir().unwrap();
        let addresses = NODES.map(|node| (node, ports::free()));
        let mut cluster = FaultCluster {
            supervisors: Vec::new(),
            descendants: BTreeSet::new(),
            freezes: Vec::new(),
            proxies: Proxies::between(&addresses),
            addresses,
            store: Store::start(folder.path()),
            folder,
        };
        cluster.supervisors = (0..3).map(|member| cluster.supervisor(member)).collect();
        cluster
    }

    pub(super) fn writes(&self) -> Vec<Write> {
        self.store.writes().clone()
    }

    pub(super) fn freezes(&self) -> &[Freeze] {
        &self.freezes
    }

    /// Returns when the fault has had its effect and is repaired, work has resumed, and no orphan is left.
    pub(super) fn inject(&mut self, fault: Fault, ignores_sigterm: bool) {
        let marker = self.folder.path().join(child::IGNORE_SIGTERM);
        fs::write(&marker, "").unwrap();
        if !ignores_sigterm {
            fs::remove_file(&marker).unwrap();
        }

        // On a busy machine the leader can change by itself. A fault that misses does not count.
        wait_for(&format!("{fault:?} to hit"), || self.hit(fault, &self.leader()));
        let leader = self.leader();
        self.assert_no_orphan(&format!("{fault:?}"), leader.fence);
    }

    /// Stops all supervisors with SIGTERM. Nothing may outlive them.
    pub(super) fn stop(&mut self) {
        self.note_descendants();
        for supervisor in &mut self.supervisors {
            assert!(supervisor.process.signal(Signal::TERM), "a supervisor exited by itself");
            supervisor.wait();
        }
        self.assert_no_orphan("the last supervisor's exit", u64::MAX);
    }

    /// Injects and repairs a fault. Returns false if a target process had already exited.
    fn hit(&mut self, fault: Fault, leader: &Leader) -> bool {
        self.note_descendants();
        match fault {
            Fault::Kill(target) => return self.kill(target, Signal::KILL, leader),
            Fault::Terminate => return self.kill(Target::Supervisor, Signal::TERM, leader),
            Fault::ShortPause(target) => return self.pause(target, Some(SHORT), leader),
            Fault::LongPause(target @ (Target::ChildGroup | Target::Guard)) => {
                return self.pause(target, Some(TWO_LEASES), leader);
            }
            Fault::LongPause(target) => return self.pause(target, None, leader),
            Fault::ShortPartition => {
                self.proxies.cut_off(NODES[leader.member], Cut::Silent);
                std::thread::sleep(SHORT);
            }
            Fault::LongPartition(cut) => {
                self.proxies.cut_off(NODES[leader.member], cut);
                self.wait_for_successor(leader);
            }
        }
        self.proxies.heal();
        true
    }

    fn kill(&mut self, target: Target, signal: Signal, leader: &Leader) -> bool {
        let processes = leader.processes(target);
        if processes.len() > 1 {
            // They die together: none gets to react to the death of another.
            send(&processes, Signal::STOP);
        }

        let has_hit = send(&processes, signal);
        match target {
            // The supervisor may replace its guard and keep the child.
            Target::Guard => {}
            Target::Child => self.wait_for_successor(leader),
            _ => {
                self.supervisors[leader.member].wait();
                self.wait_for_successor(leader);
                self.supervisors[leader.member] = self.supervisor(leader.member);
            }
        }
        has_hit
    }

    /// Stops the target for `length`, or with `None` until a successor writes.
    fn pause(&mut self, target: Target, length: Option<Duration>, leader: &Leader) -> bool {
        let processes = leader.processes(target);
        send(&processes, Signal::STOP);
        wait_for("SIGSTOP", || processes.iter().all(|it| it.is_stopped() || !it.is_alive()));
        let began = now();
        let has_hit = processes.iter().all(|process| process.is_stopped());

        match length {
            Some(length) => std::thread::sleep(length),
            None => self.wait_for_successor(leader),
        }

        let child = leader.writers[0];
        let woken = now();
        if processes.contains(&child) {
            self.freezes.push(Freeze { fence: leader.fence, during: began..woken });
            send(&leader.writers, Signal::CONT);
        }

        // The worst order: a child that still exists writes before the others wake and can kill it.
        wait_for("the child to write or end", || {
            self.wrote_since(woken, |write| write.writer == child).is_some() || !child.is_alive()
        });
        send(&processes, Signal::CONT);
        has_hit && !processes.is_empty()
    }

    fn wait_for_successor(&self, leader: &Leader) {
        let is_successor = |write: &Write| write.fence > leader.fence;
        let since = now();
        wait_for("a successor to write", || self.wrote_since(since, is_successor));
    }

    /// Waits until the store accepts new writes of a child and of its grandchild.
    fn leader(&self) -> Leader {
        let since = now();
        wait_for("work to resume", || {
            let child = self.wrote_since(since, |it| it.accepted && !it.is_grandchild)?;
            let grandchild =
                self.wrote_since(since, |it| it.fence == child.fence && it.is_grandchild)?;

            let member = NODES.iter().position(|node| *node == child.node).unwrap();
            let supervisor = self.supervisors[member].process;
            let writers = [child.writer, grandchild.writer];
            let mut guards = supervisor.family();
            guards.retain(|process| *process != supervisor && !writers.contains(process));
            let leader = Leader { member, fence: child.fence, supervisor, guards, writers };
            writers.iter().all(|writer| writer.is_alive()).then_some(leader)
        })
    }

    /// Returns the latest write after `since` that matches `is_wanted`.
    fn wrote_since(&self, since: Duration, is_wanted: impl Fn(&Write) -> bool) -> Option<Write> {
        let writes = self.store.writes();
        writes.iter().rev().take_while(|write| write.at > since).find(|it| is_wanted(it)).cloned()
    }

    /// Waits for the exit of every writer below `fence`, and of every process whose supervisor has
    /// exited.
    fn assert_no_orphan(&mut self, after: &str, fence: u64) {
        let mut ended = self.writers_below(fence);
        let unsupervised = self.descendants.iter().filter(|(_, above)| !above.is_alive());
        ended.extend(unsupervised.map(|(process, _)| *process));

        for process in ended {
            wait_for(&format!("orphan {process:?} to end after {after}"), || !process.is_alive());
        }
        self.descendants.retain(|(process, _)| process.is_alive());
    }

    fn writers_below(&self, fence: u64) -> BTreeSet<Process> {
        let mut writers = BTreeSet::new();
        writers
            .extend(self.store.writes().iter().filter(|it| it.fence < fence).map(|it| it.writer));
        writers
    }

    fn note_descendants(&mut self) {
        for Supervisor { process: above, .. } in &self.supervisors {
            self.descendants.extend(above.family().into_iter().map(|process| (process, *above)));
        }
    }

    fn supervisor(&self, member: usize) -> Supervisor {
        let folder = self.folder.path();
        let peers = self.proxies.peers_of(NODES[member]);
        let addresses = self.addresses.clone().map(|(node, own)| {
            peers.iter().find(|(peer, _)| peer == node).map_or(own, |(_, proxy)| proxy.clone())
        });
        let mut command = Supervisor::command(member, &addresses, folder);
        command.args(SETTINGS).arg("--").args(child::command(folder));
        Supervisor::start(&mut command, member, folder)
    }
}

impl Drop for FaultCluster {
    /// Ends the orphans of a failed test.
    fn drop(&mut self) {
        let descendants = self.descendants.iter().map(|(process, _)| *process);
        send(&Vec::from_iter(descendants.chain(self.writers_below(u64::MAX))), Signal::KILL);
    }
}

impl Leader {
    fn processes(&self, target: Target) -> Vec<Process> {
        let supervisor = &[self.supervisor][..];
        let guards = &self.guards[..];
        match target {
            Target::Child => vec![self.writers[0]],
            Target::ChildGroup => self.writers.to_vec(),
            Target::Supervisor => supervisor.to_vec(),
            Target::SupervisorGroup => {
                let mut all = self.processes(Target::Machine);
                all.retain(|process| process.group() == self.supervisor.group());
                all
            }
            Target::Guard => guards.to_vec(),
            Target::SupervisorAndGuard => [supervisor, guards, &self.writers[1..]].concat(),
            Target::Machine => [supervisor, guards, &self.writers].concat(),
        }
    }
}

/// Signals each process. Returns whether there was at least one, and all were alive.
fn send(processes: &[Process], signal: Signal) -> bool {
    let received = processes.iter().filter(|process| process.signal(signal)).count();
    received > 0 && received == processes.len()
}
