//! The full-stack simulator: real electors, with their threads and users, in virtual time.
//!
//! [`swarm`](super::swarm) drives only the state machine. Here the real
//! [`Elector`](crate::elector::Elector) runs, with its driver, storage writer, guards and handles,
//! over the in-memory network. Every member has its own clock. Each thread is simulated by a *lane*
//! of one executor, which can be stalled.
//!
//! # Faults
//!
//! Users (simulated applications) run work that watches its cancellation token, ignores it, waits
//! for child tasks, verifies with a quorum, blocks, fails, panics, resigns, transfers or shuts down
//! from inside, or keeps its leadership for too long. They send commands of every kind, change
//! their fitness, and drop futures at any await. Some seeds add each of these faults:
//! - Threads stall for 1 ms to ten election timeouts, one by one or with the whole process.
//! - Disks are slow, hang, fail, panic, or are lost once all other members are ready. In the seeds
//!   with mistakes (`sim.rs`), a lost disk returns.
//! - Links are cut, and lose or duplicate messages. The inbox is flooded with replayed and forged
//!   messages.
//! - Processes are killed or shut down, and return. A member is added and removed.
//! - Observers block; observers, propagators and transports panic.
//!
//! In a tenth of the seeds, work fails, finishes or hangs on some or all members, under a
//! `work_timeout` and sometimes beside a witness. In a twentieth, members restart with other timings.
//! In about a sixth, all members serve `Requests` beside a continuous job, and pause more often. A
//! handler ends its request by `lease_lost` or by `valid_until`, and checks nothing else.
//! The work of a killed process counts as running until its lease ends.
//!
//! Then all faults end, and finally all members shut down.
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
//! In the seeds with mistakes (`sim.rs`), most actions are mistakes and their undoing. The
//! operator then sometimes crashes the leader: if that counted a spare voter, another must lead.
//!
//! E1, F1, F2 and S1 are checked in each group. After each action every member must become ready
//! and vote, and work must run in every group (V1). The other checks of liveness apply once the
//! operator is done.
//!
//! # Checks
//!
//! Users record their actions. Whenever no task can run, that history is checked (the ids are those
//! of `src/properties.md`):
//! - E1, with work that still runs: only one member works exclusively, in true time.
//! - E14, E15 and E16: once a successor has begun, no former leader admits a request or still waits
//!   in `lease_lost`, and each `valid_until` that it has handed out has passed.
//! - E11 and E12: while another member is waiting to work, a leader whose work has ended, or has
//!   exceeded its drain limit, leads for at most two election timeouts plus the lease grants to
//!   former leaders. Time without a quorum does not count, nor does the backoff after a failure.
//! - F1 and F2: fencing tokens grow, and a process loses one leadership before it gets the next.
//!   S1: each term has one leader.
//! - V1, V2, V6: a leader exists, is not replaced without cause, and is followed.
//! - V15: in the seeds (`sim.rs`) with real settings, the leader is lost at the end, and work
//!   resumes promptly.
//! - V17: without faults, every voter of the leader's record regains its vote.
//! - V18: in a handover, the leader admits requests until its other job has ended.
//! - V13: work that would succeed gets to run. V14: no member reports work that does not run.
//! - Every call returns within its bound. `shutdown` leaves no task, no lock and no listener behind.
//! - A stalled member does not report itself healthy. A member reports ready only if a quorum of
//!   disks lists its disk, a leader has sent it a heartbeat, and a quorum has answered it since its
//!   start. Without faults every member becomes ready, and its conditions clear.
//!
//! The same seed gives the same run ([`Report::fingerprint`]). [`shrink()`] minimizes a failing one.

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
mod surroundings;
mod transport;
mod user;

pub use self::actions::Actions;
pub use self::endurance::{Endurance, endure};
pub use self::shrink::{shrink, shrink_operated};
pub use self::surroundings::Surroundings;

use self::simulation::{Plan, Simulation};
use super::Detail;
use super::swarm::Report;
use crate::raft::config::Timing;

/// Simulates real electors under the applications and faults that `seed` generates, and reports the
/// first violation of a rule, if any. With [`Detail::All`] the report holds the log.
#[must_use]
pub fn run(seed: u64, detail: Detail) -> Report {
    finish(seed, Simulation::of(seed, Plan::draw(seed), detail), Simulation::simulate)
}

/// Simulates a cluster that [an operator](self#with-an-operator) changes during faults. Returns the
/// report, and counts of the operator's actions. The run is unrelated to [`run`] of the same seed.
#[must_use]
pub fn operate(seed: u64, detail: Detail) -> (Report, Actions) {
    let simulation = Simulation::of(seed, Plan::operated(seed), detail);
    let mut actions = Actions::default();
    let report = finish(seed, simulation, |simulation| {
        simulation.simulate();
        actions = simulation.actions();
    });
    (report, actions)
}

/// Simulates real electors without faults, and reports a violation if the leader loses its lease
/// under load. `seed` decides all random choices, and `detail` sets how much is logged.
///
/// As load, an observer blocks for twice `timing.promise` at every event, messages take half of
/// `timing.round_trip_max`, and the leader's event loop is repeatedly stalled for a random time.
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
