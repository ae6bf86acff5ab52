//! The whole stack in virtual time: real electors, with their threads and users, from one seed.
//!
//! [`swarm`](super::swarm) drives the bare node. Here the real [`Elector`](crate::elector::Elector)
//! runs, with its driver, its writer, its guards and its handles, over the network in memory. Every
//! member has a clock of its own. What is a thread in reality is a *lane* of one executor, and can be
//! stalled.
//!
//! # What goes wrong
//!
//! Users run work that watches its token, ignores it, waits for children, asks a quorum, blocks,
//! fails, panics, resigns, transfers or shuts down from inside, or keeps its leadership for too long.
//! They give commands of every kind, change their fitness, and drop futures at any await. Around
//! them, each in some seeds:
//! - Threads stall for 1 ms to ten election timeouts, one by one or with the whole process.
//! - Disks are slow, hang, fail, panic, or are lost once all other members are ready.
//! - Links are cut, lose messages, and deliver some twice. The inbox is flooded with copies of old
//!   messages and with those of strangers.
//! - Processes are killed or shut down, and return. A member is added and removed.
//! - Observers block; observers, propagators and transports panic.
//!
//! In a tenth of the seeds, work fails, finishes or hangs on some or all members, under a
//! `work_timeout` and sometimes beside a witness. In a twentieth, members restart with other timings.
//! The work of a killed process counts as running until its lease ends.
//!
//! Then all faults end, and at last everybody shuts down.
//!
//! # With an operator
//!
//! In [`operate`] an operator changes the cluster while threads stall, links are cut and processes
//! are killed. It scales up and down, replaces and moves members, wipes any subset of the disks and
//! recovers, adds and removes groups by a rollout that waits for readiness, and restarts members.
//! Members are configured by lists of names, by lists of addresses, or as a `StatefulSet`.
//!
//! The operator follows the guide, except for mistakes that must be safe:
//! - Lists of peers are not updated when members come, go or move.
//! - A wiped member starts with its stale list and without `join_existing`, if that list has the
//!   address of a member that holds a record, or if it is a pod that can reach such a member.
//! - A healthy follower is removed right after another one has crashed.
//!
//! E1, F1, F2 and S1 are checked in each group. After each action every member must become ready
//! and vote, and work must run in every group (V1). The other checks of liveness apply once the
//! operator is done.
//!
//! # What is checked
//!
//! Users write down what they do. Whenever no task can run, that history is checked:
//! - E1, with work that still runs: only one member works exclusively, in true time.
//! - E11 and E12: a leader whose work is over, or has had its time to end, leads no longer than two
//!   election timeouts and the promises of former leaders, while another member contends. Times
//!   without a quorum that could elect another do not count, nor does the backoff after a failure.
//! - F1 and F2: fences grow, and a process loses one leadership before it is given the next. S1 over
//!   all events.
//! - V1, V2, V6: somebody leads, is not replaced for no reason, and is followed.
//! - V13: work that would succeed gets to run. V14: no member reports work that does not run.
//! - Every call returns within its bound. `shutdown` leaves no task, no lock and no listener behind.
//! - A member that stalls does not report that it is healthy. One that reports that it is ready is:
//!   a quorum of disks knows its own, a leader has sent it a heartbeat, and a quorum has answered it
//!   since its start. Without faults every member becomes ready, and no condition lasts.
//!
//! The same seed gives the same run ([`Report::fingerprint`]). [`shrink`] drops from a failing one
//! what does not matter.

mod actions;
mod checker;
mod disk;
mod endurance;
mod executor;
mod faults;
mod flood;
mod history;
mod machine;
mod observers;
mod options;
mod shrink;
mod simulation;
mod transport;
mod user;

pub use self::actions::Actions;
pub use self::endurance::{Endurance, Surroundings, endure};
pub use self::shrink::{shrink, shrink_operated};

use self::simulation::{Plan, Simulation};
use super::Detail;
use super::swarm::Report;
use crate::config::Timing;

/// Runs a seed. With [`Detail::All`] the report holds everything that happened.
#[must_use]
pub fn run(seed: u64, detail: Detail) -> Report {
    finish(
        seed,
        Simulation::new(seed, Plan::draw(seed), Timing::default(), detail),
        Simulation::simulate,
    )
}

/// Runs a seed with [an operator](self#with-an-operator), and counts its actions. The run has nothing
/// in common with [`run`] of the same seed.
#[must_use]
pub fn operate(seed: u64, detail: Detail) -> (Report, Actions) {
    let simulation = Simulation::new(seed, Plan::operated(seed), Timing::default(), detail);
    let mut actions = Actions::default();
    let report = finish(seed, simulation, |simulation| {
        simulation.simulate();
        actions = simulation.actions();
    });
    (report, actions)
}

/// Runs a cluster without faults, in which each observer blocks for two promises at every event,
/// messages take as long as `timing` permits, and the leader's loop is late now and then. V5: it
/// keeps its lease.
#[must_use]
pub fn steady(seed: u64, timing: &Timing, detail: Detail) -> Report {
    let plan = Plan::steady(timing.round_trip_max / 2, timing.promise * 2);
    finish(
        seed,
        Simulation::new(seed, plan, timing.clone(), detail),
        Simulation::simulate_without_faults,
    )
}

fn finish(seed: u64, mut simulation: Simulation, run: impl FnOnce(&mut Simulation)) -> Report {
    run(&mut simulation);
    let violation = simulation.history.violation();
    let fingerprint = simulation.history.fingerprint();
    let report = Report {
        seed,
        fingerprint,
        steps: simulation.executor.polls(),
        violation,
        elections: simulation.history.elections(),
        exclusive: simulation.history.with(|entries| entries.exclusive),
        commits: 0,
        wipes: 0,
        figures: super::Figures::default(),
        log: simulation.history.take_log(),
    };
    simulation.end();
    report
}
