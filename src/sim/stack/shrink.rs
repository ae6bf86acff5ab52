//! Minimizes a failing seed of the full-stack simulator.

use std::fmt::Write as _;

use super::options::Options;
use super::simulation::{Plan, Simulation};
use crate::sim::check::Violation;
use crate::sim::log::Detail;

/// The number of lines at the end of the log that a report includes.
const LINES_MAX: usize = 400;

/// Minimizes a failing seed of [`run`](super::run), and returns a report of its members, faults and
/// last events.
///
/// Faults and options are dropped as long as the same rule is violated, in at most `runs` runs.
/// Returns `None` if the seed violates no rule.
#[must_use]
pub fn shrink(seed: u64, runs: usize) -> Option<String> {
    shrink_plan(seed, Plan::draw(seed), runs)
}

/// Minimizes a failing seed of [`operate`](super::operate) by dropping faults, options and operator
/// actions, in at most `runs` runs. Returns a report, or `None` if the seed violates no rule.
#[must_use]
pub fn shrink_operated(seed: u64, runs: usize) -> Option<String> {
    shrink_plan(seed, Plan::operated(seed), runs)
}

fn shrink_plan(seed: u64, plan: Plan, runs: usize) -> Option<String> {
    let violation = find_violation(seed, &plan)?;
    let before = plan.faults.len();
    let mut search = Search { seed, plan, violation, runs_left: runs };
    loop {
        let previous = search.plan.clone();
        search.drop_faults();
        search.drop_actions();
        search.simplify_options();
        if search.plan == previous || search.runs_left == 0 {
            let Search { plan, violation, runs_left, .. } = search;
            return Some(describe(seed, &plan, &violation, before, runs - runs_left));
        }
    }
}

fn find_violation(seed: u64, plan: &Plan) -> Option<Violation> {
    let mut simulation = Simulation::of(seed, plan.clone(), Detail::Hash);
    simulation.simulate();
    let violation = simulation.history.violation();
    simulation.end();
    violation
}

struct Search {
    seed: u64,
    plan: Plan,
    violation: Violation,
    runs_left: usize,
}

impl Search {
    /// Keeps the plan if it violates the same rule, and returns whether it does.
    fn accept(&mut self, plan: Plan) -> bool {
        if plan == self.plan || self.runs_left == 0 {
            return false;
        }
        self.runs_left -= 1;
        let Some(violation) = find_violation(self.seed, &plan)
            .filter(|found| found.property == self.violation.property)
        else {
            return false;
        };
        (self.plan, self.violation) = (plan, violation);
        true
    }

    /// Drops faults by halves, quarters and so on, down to single ones.
    fn drop_faults(&mut self) {
        let mut chunk_len = self.plan.faults.len();
        while chunk_len > 0 {
            let mut index = 0;
            while index < self.plan.faults.len() {
                let mut plan = self.plan.clone();
                let end = (index + chunk_len).min(plan.faults.len());
                plan.faults.drain(index..end);
                if !self.accept(plan) {
                    index = end;
                }
            }
            chunk_len /= 2;
        }
        // End the phase with faults when the last one ends.
        let last = self.plan.faults.last().map(|fault| fault.at + fault.span).unwrap_or_default();
        self.accept(Plan { length: self.plan.length.min(last), ..self.plan.clone() });
    }

    fn drop_actions(&mut self) {
        let count = self.plan.schedule.as_ref().map_or(0, |schedule| schedule.steps.len());
        for index in (0..count).rev() {
            let mut plan = self.plan.clone();
            plan.schedule.iter_mut().for_each(|schedule| _ = schedule.steps.remove(index));
            self.accept(plan);
        }
    }

    fn simplify_options(&mut self) {
        for disable_option in Options::WITHOUT {
            let mut plan = self.plan.clone();
            disable_option(&mut plan.options);
            self.accept(plan);
        }
        for index in 0..self.plan.options.usage.len() {
            for simplify in Options::SIMPLER {
                let mut plan = self.plan.clone();
                simplify(&mut plan.options.usage[index]);
                // The operator waits for work, so removing it would cause an unrelated failure.
                if plan.schedule.is_none() || plan.options.usage[index].work.is_some() {
                    self.accept(plan);
                }
            }
        }
    }
}

fn describe(seed: u64, plan: &Plan, violation: &Violation, before: usize, runs: usize) -> String {
    let mut text = format!("# Seed {seed} of the whole stack: {violation}.\n");
    let _ =
        writeln!(text, "# Reduced to {} of {} faults in {runs} runs.\n", plan.faults.len(), before);
    let schedule = plan.schedule.iter().map(ToString::to_string);
    let faults = plan.faults.iter().map(ToString::to_string);
    let environment = plan.environment.iter().map(ToString::to_string);
    for line in plan.options.describe().into_iter().chain(environment).chain(schedule).chain(faults)
    {
        let _ = writeln!(text, "- {line}");
    }
    let mut simulation = Simulation::of(seed, plan.clone(), Detail::All);
    simulation.simulate();
    let log = simulation.history.take_log();
    simulation.end();
    let skipped = log.len().saturating_sub(LINES_MAX);
    let _ = writeln!(text, "\nEvents ({skipped} earlier lines omitted):\n");
    for line in &log[skipped..] {
        let _ = writeln!(text, "{line}");
    }
    text
}
