//! Injects the planned faults into a full-stack simulation, and ends them when they are due.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use super::Simulation;
use crate::raft::event::Role;
use crate::raft::types::{Time, TraceContext};
use crate::sim::rng::Rng;
use crate::sim::stack::executor::{DRIVER, LaneId, WRITER};
use crate::sim::stack::faults::{Fault, FaultKind};
use crate::sim::stack::flood;
use crate::sim::stack::user::Process;

impl Simulation {
    /// Runs until `until` or a violation, and restarts hosts and heals links when they are due.
    pub(super) fn run_until(&mut self, until: Time) {
        while self.executor.now() < until && self.history.violation().is_none() {
            let due = self
                .restart_at
                .iter()
                .flatten()
                .copied()
                .chain(self.cuts.iter().map(|(until, ..)| *until))
                .min();
            let next = due.unwrap_or(until).clamp(self.executor.now(), until);
            self.run(next.since(self.executor.now()));
            self.end_due_faults();
        }
    }

    pub(super) fn inject(&mut self, fault: &Fault) {
        let (host, span) = (self.target(fault), fault.span);
        match fault.kind {
            FaultKind::Driver => self.stall(host, "its driver stands", span, |process| {
                // A driver without a thread of its own runs on the application's.
                vec![process.machine.thread_named(DRIVER).unwrap_or(process.machine.user)]
            }),
            FaultKind::Writer => self.stall(host, "its writer stands", span, |process| {
                process.machine.thread_named(WRITER).into_iter().collect()
            }),
            FaultKind::User => {
                self.stall(host, "blocks its runtime", span, |process| vec![process.machine.user]);
            }
            FaultKind::Others => {
                self.stall(host, "its other threads stand", span, |process| {
                    process.machine.others()
                });
            }
            FaultKind::Process => {
                self.stall(host, "is stopped", span, |process| process.machine.lanes());
            }
            FaultKind::Killed => {
                self.kill(host);
                self.restart_at[host] = Some(self.executor.now() + span);
            }
            FaultKind::LosesDisk => self.lose_disk(host, span),
            FaultKind::RegainsDisk => self.return_disk(host, span),
            FaultKind::Leaves => {
                self.history.note(&self.names[host], "leaves");
                self.shut_down(host);
                self.restart_at[host] = Some(self.executor.now() + span);
            }
            FaultKind::Cut(other) => self.cut(host, other, span),
            FaultKind::Isolated => {
                for other in 0..self.names.len() {
                    self.cut(host, other, span);
                    self.cut(other, host, span);
                }
            }
            FaultKind::Flood { strangers, count } => self.flood(host, strangers, count),
            FaultKind::Joins | FaultKind::Departs => self.change(fault.kind == FaultKind::Joins),
        }
    }

    /// Returns the leader if the fault aims at it and there is one, or else the planned host.
    fn target(&self, fault: &Fault) -> usize {
        let leader = if fault.leader { self.leader() } else { None };
        leader.unwrap_or(fault.node)
    }

    pub(super) fn leader(&self) -> Option<usize> {
        let leads = |process: &Option<Process>| {
            let elector = process.as_ref().and_then(Process::elector);
            elector.is_some_and(|elector| elector.view().role == Role::Leader)
        };
        self.processes.iter().position(leads)
    }

    /// Stalls the threads that `select_lanes` selects, and logs `note`.
    fn stall(
        &self,
        host: usize,
        note: &str,
        span: Duration,
        select_lanes: impl Fn(&Process) -> Vec<LaneId>,
    ) {
        let Some(process) = &self.processes[host] else { return };
        self.history.note(&self.names[host], note);
        select_lanes(process).into_iter().for_each(|lane| self.executor.stall(lane, span));
    }

    fn cut(&mut self, from: usize, to: usize, span: Duration) {
        if from != to {
            self.history.note(&self.names[from], &format!("does not reach {}", self.names[to]));
            self.network.cut(&self.names[from], &self.names[to]);
            self.cuts.push((self.executor.now() + span, from, to));
        }
    }

    /// Kills the member and wipes its disk, if the others can admit a new one.
    fn lose_disk(&mut self, host: usize, span: Duration) {
        if self.tolerates_loss(host) {
            self.kill(host);
            self.history.note(&self.names[host], "loses its disk");
            self.disks[host].replace();
            self.restart_at[host] = Some(self.executor.now() + span);
        }
    }

    /// Kills a member that has a former disk, `preferred` if possible, and gives that disk back.
    pub(super) fn return_disk(&mut self, preferred: usize, span: Duration) {
        let mut hosts = [preferred].into_iter().chain(0..self.names.len());
        let host = hosts.find(|host| self.disks[*host].has_former());
        if let Some(host) = host.filter(|host| self.tolerates_loss(*host)) {
            self.kill(host);
            self.history.note(&self.names[host], "gets its former disk");
            self.disks[host].return_former();
            self.restart_at[host] = Some(self.executor.now() + span);
        }
    }

    /// Whether all members are ready, and are a quorum without `host`. Another disk cannot vote
    /// until they have committed its admission.
    fn tolerates_loss(&self, host: usize) -> bool {
        let ready = |process: &Option<Process>| {
            let elector = process.as_ref().and_then(Process::elector);
            elector.is_some_and(|elector| elector.readiness().is_ready())
        };
        let members = self.plan.options.members;
        host < members && members > 2 && self.processes[..members].iter().all(ready)
    }

    /// Delivers up to `count` requests at once: either `forged` or replayed ones.
    fn flood(&self, host: usize, forged: bool, count: u32) {
        let Some((process, elector)) =
            self.processes[host].as_ref().and_then(|process| Some((process, process.elector()?)))
        else {
            return;
        };
        self.history.note(&self.names[host], "is flooded");
        if !forged {
            // Replays include heartbeats, which the readiness check counts as contact by a leader.
            self.traffic.lock().contacted.insert(self.names[host].clone());
        }
        let (traffic, name) = (self.traffic.clone(), self.names[host].clone());
        let mut rng = Rng::stream(self.seed, &format!("flood at {}", self.executor.now()));
        let body = async move {
            for _ in 0..count {
                let drawn = flood::message(&traffic.lock(), &name, forged, &mut rng);
                let Some((request, peer)) = drawn else { continue };
                let mut call = pin!(elector.handle(request, TraceContext::NONE, peer));
                // Poll once to deliver the request, and drop the call without its reply.
                poll_fn(|context| {
                    let _ = call.as_mut().poll(context);
                    Poll::Ready(())
                })
                .await;
            }
        };
        self.executor.spawn(process.machine.user, Box::pin(body));
    }

    /// Asks the leader to add the spare node (at first no member) if `joins`, or else to remove it.
    fn change(&self, joins: bool) {
        let leader = self.leader().and_then(|host| self.processes[host].as_ref());
        if let (Some(leader), Some(spare)) = (leader, self.names.get(self.plan.options.members)) {
            leader.change(spare, joins);
        }
    }

    fn end_due_faults(&mut self) {
        let now = self.executor.now();
        for host in 0..self.names.len() {
            if self.restart_at[host].take_if(|due| *due <= now).is_some() {
                // A process that is still shutting down is killed.
                self.kill(host);
                self.start(host);
            }
        }
        let (due, cuts): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.cuts).into_iter().partition(|cut| cut.0 <= now);
        self.cuts = cuts;
        for (_, from, to) in due {
            // An overlapping cut of the same link keeps it down.
            if !self.cuts.iter().any(|(_, a, b)| (*a, *b) == (from, to)) {
                self.network.heal(&self.names[from], &self.names[to]);
            }
        }
    }
}
