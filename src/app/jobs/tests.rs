//! Tests of the pure parts. `tests/integration/tests/testing/schedules.rs` runs jobs on a cluster.
//!
//! This file has their fixture. A `Plan` declares the jobs, the `Table` is their replicated state,
//! and a `Machine` (`machine.rs`) is one leader's scheduling logic.

mod backlog;
mod capacity;
mod clocks;
mod crashes;
mod eviction;
mod promise;
mod schedules;
mod table;
mod workload;

use std::time::Duration;

use super::machine::{Admission, End, Machine, Now, Start};
use super::plan::Plan;
use crate::member::driver::OrderRequest;
use crate::observe::job_table::{Action, Outcome, Reason, Table, VERSION, WallTime};
use crate::raft::types::{Time, TraceContext};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);
const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);

fn at(text: &str) -> WallTime {
    humantime::parse_rfc3339(text).unwrap().into()
}

/// Returns a plan of (name, schedule) pairs, with no timeout or number of attempts set.
fn plan(jobs: &[(&str, &str)]) -> Plan {
    let mut plan = Plan::default();
    for (name, schedule) in jobs {
        plan.add(name, Some(schedule), None, None).unwrap();
    }
    plan
}

/// Returns `count` jobs that are due every minute, with no timeout and one attempt per run.
fn many(prefix: &str, count: usize) -> Plan {
    let mut plan = Plan::default();
    for number in 0..count {
        plan.add(&format!("{prefix}{number:03}"), Some("1m"), None, Some(1)).unwrap();
    }
    plan
}

fn end(outcome: Outcome) -> End {
    let reason = match outcome {
        Outcome::Succeeded => Reason::Succeeded,
        Outcome::Failed => Reason::Failed,
        Outcome::TimedOut => Reason::TimedOut,
        _ => Reason::Crashed,
    };
    End::new(outcome, reason)
}

/// Successive leaders, which share nothing but the committed table.
struct Leaders {
    machine: Machine,
    committed: Table,
    term: u64,
    now: Now,
}

impl Leaders {
    fn new(plan: &Plan) -> Leaders {
        let now = Now { wall: at("2026-01-01T00:00:00Z"), monotonic: Time::ZERO };
        let committed = Table { version: VERSION, ..Table::default() };
        let machine = Machine::new(plan, &committed, "n1".parse().unwrap(), 1, now);

        let mut leaders = Leaders { machine, committed, term: 1, now };
        leaders.commit();
        leaders
    }

    /// Replaces the leader with a new one, which starts from the committed table.
    fn elect(&mut self, plan: &Plan) {
        self.term += 1;
        self.machine =
            Machine::new(plan, &self.committed, "n1".parse().unwrap(), self.term, self.now);
        self.commit();
    }

    fn commit(&mut self) {
        if let Some(value) = self.machine.take_write() {
            assert!(value.len() <= crate::raft::record::PROCLAIMED_LEN_MAX);
            self.committed = Table::decode(&value).unwrap();
        }
    }

    fn advance(&mut self, time: Duration) {
        self.now = Now { wall: self.now.wall + time, monotonic: self.now.monotonic + time };
    }

    /// Sets the wall clock back. The monotonic clock is unchanged.
    fn step_back(&mut self, time: Duration) {
        self.now.wall.0 -= time.as_secs() * 1000;
    }

    /// Commits and returns the attempts that are due, as a leader that may start scheduled jobs.
    fn start(&mut self) -> Vec<Start> {
        let starts = self.machine.propose(self.now, Admission::All);
        self.commit();
        starts.iter().for_each(|start| self.machine.confirm(start.job, self.now));
        starts
    }

    /// Gives an order with a new id, and commits it. Returns the due time of its run.
    fn order(&mut self, job: &str, action: Action) -> Result<Option<WallTime>, String> {
        let request = OrderRequest {
            id: format!("{}-{}", self.term, self.now.monotonic.0),
            job: job.to_owned(),
            action,
            by: "test".to_owned(),
            due: None,
            force: false,
            context: TraceContext::NONE,
        };
        let record = self.machine.order(&request, self.now);
        self.commit();
        self.advance(Duration::from_millis(1));
        Ok(record?.due)
    }

    fn end(&mut self, start: &Start, outcome: Outcome) {
        self.machine.end(start.job, end(outcome), self.now);
    }

    /// Advances `count` times by `step`, lets every run succeed, and returns the due times.
    fn run(&mut self, count: usize, step: Duration) -> Vec<WallTime> {
        let mut due_times = Vec::new();
        for _ in 0..count {
            self.advance(step);
            for start in self.start() {
                self.end(&start, Outcome::Succeeded);
                due_times.extend(start.due);
            }
            self.commit();
        }
        due_times
    }
}
