//! Injects the planned faults into a full-stack simulation, and ends them when they are due.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use super::Simulation;
use crate::event::Role;
use crate::sim::rng::Rng;
use crate::sim::stack::executor::{DRIVER, LaneId, WRITER, lock};
use crate::sim::stack::faults::{Fault, FaultKind};
use crate::sim::stack::flood;
use crate::sim::stack::user::Process;
use crate::types::{Time, TraceContext};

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
        let (at, span) = (self.target(fault), fault.span);
        match fault.kind {
            FaultKind::Driver => self.stall(at, "its driver stands", span, |process| {
                // A driver without a thread of its own runs on the application's.
                vec![process.machine.thread_named(DRIVER).unwrap_or(process.machine.user)]
            }),
            FaultKind::Writer => self.stall(at, "its writer stands", span, |process| {
                process.machine.thread_named(WRITER).into_iter().collect()
            }),
            FaultKind::User => {
                self.stall(at, "blocks its runtime", span, |process| vec![process.machine.user]);
            }
            FaultKind::Others => {
                self.stall(at, "its other threads stand", span, |process| process.machine.others());
            }
            FaultKind::Process => {
                self.stall(at, "is stopped", span, |process| process.machine.lanes());
            }
            FaultKind::Killed => {
                self.kill(at);
                self.restart_at[at] = Some(self.executor.now() + span);
            }
            FaultKind::LosesDisk => self.lose_disk(at, span),
            FaultKind::Leaves => {
                self.history.note(&self.names[at], "leaves");
                self.shut_down(at);
                self.restart_at[at] = Some(self.executor.now() + span);
            }
            FaultKind::Cut(other) => self.cut(at, other, span),
            FaultKind::Isolated => {
                for other in 0..self.names.len() {
                    self.cut(at, other, span);
                    self.cut(other, at, span);
                }
            }
            FaultKind::Flood { strangers, count } => self.flood(at, strangers, count),
            FaultKind::Joins | FaultKind::Departs => self.change(fault.kind == FaultKind::Joins),
        }
    }

    /// Returns the host to hit: the leader if the fault aims at it and there is one, or else the
    /// planned host.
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

    /// Stalls the threads that `which` selects, and logs `what`.
    fn stall(
        &self,
        at: usize,
        what: &str,
        span: Duration,
        which: impl Fn(&Process) -> Vec<LaneId>,
    ) {
        let Some(process) = &self.processes[at] else { return };
        self.history.note(&self.names[at], what);
        which(process).into_iter().for_each(|lane| self.executor.stall(lane, span));
    }

    fn cut(&mut self, from: usize, to: usize, span: Duration) {
        if from != to {
            self.history.note(&self.names[from], &format!("does not reach {}", self.names[to]));
            self.network.cut(&self.names[from], &self.names[to]);
            self.cuts.push((self.executor.now() + span, from, to));
        }
    }

    /// Kills the member and wipes its disk, but only if all members are ready and the others are a
    /// quorum: a new disk cannot vote until they have committed its admission.
    fn lose_disk(&mut self, at: usize, span: Duration) {
        let ready = |process: &Option<Process>| {
            let elector = process.as_ref().and_then(Process::elector);
            elector.is_some_and(|elector| elector.readiness().is_ready())
        };
        let members = self.plan.options.members;
        if at < members && members > 2 && self.processes[..members].iter().all(ready) {
            self.kill(at);
            self.history.note(&self.names[at], "loses its disk");
            self.disks[at].replace();
            self.restart_at[at] = Some(self.executor.now() + span);
        }
    }

    /// Delivers up to `count` requests at once: forged if `strangers`, otherwise replayed.
    fn flood(&self, at: usize, strangers: bool, count: u32) {
        let Some((process, elector)) =
            self.processes[at].as_ref().and_then(|process| Some((process, process.elector()?)))
        else {
            return;
        };
        self.history.note(&self.names[at], "is flooded");
        if !strangers {
            // Replays include heartbeats, which the readiness check counts as contact by a leader.
            lock(&self.traffic).contacted.insert(self.names[at].clone());
        }
        let (traffic, name) = (self.traffic.clone(), self.names[at].clone());
        let mut rng = Rng::stream(self.seed, &format!("flood at {}", self.executor.now()));
        let body = async move {
            for _ in 0..count {
                let drawn = flood::message(&lock(&traffic), &name, strangers, &mut rng);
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

    /// Asks the leader to add the spare (initially non-member) node if `joins`, or else to remove
    /// it.
    fn change(&self, joins: bool) {
        let leader = self.leader().and_then(|at| self.processes[at].as_ref());
        if let (Some(leader), Some(spare)) = (leader, self.names.get(self.plan.options.members)) {
            leader.change(spare, joins);
        }
    }

    fn end_due_faults(&mut self) {
        let now = self.executor.now();
        for at in 0..self.names.len() {
            if self.restart_at[at].take_if(|due| *due <= now).is_some() {
                // A process that is still shutting down is killed.
                self.kill(at);
                self.start(at);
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
