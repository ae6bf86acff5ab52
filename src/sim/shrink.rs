//! Reduces a failing seed of [`swarm`] to a short script that violates the same rule.
//!
//! Commands are dropped in halves, quarters and so on down to single ones (delta debugging), then
//! nodes, faults, drift and work. Finally the waits between commands are shortened and rounded. The
//! search is deterministic.

use std::time::Duration;

use super::Detail;
use super::check::Violation;
use super::story::command::{Command, DiskChange, LinkChange, Require, Setting, micros};
use super::story::engine::Engine;
use super::story::{Story, keys, print};
use super::swarm::{self, Bias};
use crate::raft::config::Timing;
use crate::raft::types::Time;
use crate::sim::options::{DiskOptions, LinkOptions, UserOptions};

mod remove_node;

use remove_node::without_node;

/// The result of [`shrink`]: a short script that reproduces a violation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shrunk {
    /// The id of the rule that both the seed and the script violate.
    pub property: &'static str,
    /// The script with its output, ready for `tests/stories`.
    pub story: String,
    /// The number of lines of the script, including its settings.
    pub commands: usize,
    /// The number of commands before shrinking.
    pub commands_before: usize,
    /// The number of simulator runs that the search used.
    pub runs: usize,
}

/// Reduces the [`swarm`] run of `seed` and `bias` to a short script that violates the same rule, in
/// at most `runs` simulator runs; 2000 are plenty. Returns `None` if the run violates no rule.
#[must_use]
pub fn shrink(seed: u64, bias: Bias, runs: usize) -> Option<Shrunk> {
    let (setting, commands, violation) = swarm::script(seed, bias);
    let violation = violation?;
    let commands_before = commands.len();
    let best = Candidate { setting, commands: merge_runs(commands) };
    let mut search = Search { property: violation.property, best, violation, runs_left: runs };
    search.shrink();
    let Search { best, violation, runs_left, .. } = search;
    let script = print::script(&best.setting, &best.commands);
    let header = format!("# Seed {seed}, bias {}: {violation}.\n", bias.code());
    let property = violation.property;
    let with_output =
        Story::parse("story", &(header.clone() + &script)).map(|story| story.tell().text);
    Some(Shrunk {
        property,
        story: with_output.unwrap_or(header + &script),
        commands: script.lines().count(),
        commands_before,
        runs: runs - runs_left,
    })
}

#[derive(Debug, Clone)]
struct Candidate {
    setting: Setting,
    commands: Vec<Command>,
}

impl Candidate {
    /// Whether a requirement refers to a mark that is missing. Such a script would not parse.
    fn lacks_mark(&self) -> bool {
        let mut unmarked = self.commands.iter().take_while(|it| !matches!(it, Command::Mark));
        unmarked
            .any(|it| matches!(it, Command::Require(Require::SameLeader | Require::FailedOver(_))))
    }

    /// Runs the script. Returns its violation, and the number of commands up to it.
    fn run(&self) -> Option<(Violation, usize)> {
        let mut engine = Engine::new(&self.setting, Detail::Hash).ok()?;
        for (index, command) in self.commands.iter().enumerate() {
            engine.execute(command);
            if let Some(violation) = engine.cluster.violation() {
                return Some((violation.clone(), index + 1));
            }
        }
        None
    }
}

/// The shortest failing script so far, and the number of runs left.
struct Search {
    property: &'static str,
    best: Candidate,
    violation: Violation,
    runs_left: usize,
}

impl Search {
    fn shrink(&mut self) {
        loop {
            let before =
                (self.best.commands.len(), self.best.setting.nodes.len(), self.total_time());
            self.leave_out_commands();
            self.leave_out_nodes();
            self.simplify_setting();
            self.simplify_commands();
            self.shorten_times();
            let after =
                (self.best.commands.len(), self.best.setting.nodes.len(), self.total_time());
            if after == before || self.runs_left == 0 {
                return;
            }
        }
    }

    /// Keeps the candidate if it violates the same rule, and returns whether it does.
    fn accept(&mut self, mut candidate: Candidate) -> bool {
        if self.runs_left == 0 || candidate.lacks_mark() {
            return false;
        }
        self.runs_left -= 1;
        match candidate.run() {
            Some((violation, len)) if violation.property == self.property => {
                candidate.commands.truncate(len);
                self.best = candidate;
                self.violation = violation;
                true
            }
            _ => false,
        }
    }

    fn leave_out_commands(&mut self) {
        let mut chunk_len = self.best.commands.len().div_ceil(2);
        while chunk_len > 0 && self.runs_left > 0 {
            let mut index = 0;
            while index < self.best.commands.len() {
                let mut commands = self.best.commands.clone();
                commands.drain(index..(index + chunk_len).min(commands.len()));
                if !self.accept(Candidate { commands: merge_runs(commands), ..self.best.clone() }) {
                    index += chunk_len;
                }
            }
            chunk_len /= 2;
        }
    }

    fn leave_out_nodes(&mut self) {
        for index in (0..self.best.setting.names().len()).rev() {
            if let Some((setting, commands)) =
                without_node(&self.best.setting, &self.best.commands, index)
            {
                self.accept(Candidate { setting, commands });
            }
        }
    }

    fn simplify_setting(&mut self) {
        // Keep the heartbeat interval: the absolute limits of `require` were derived from it.
        let defaults = match &self.best.setting.settings {
            Some(settings) => settings.timing().clone(),
            None => Timing::of(self.best.setting.timing.heartbeat),
        };
        let simplifications: [fn(&mut Setting, &Timing); 6] = [
            |setting, _| setting.witnesses.clear(),
            |setting, _| setting.priorities.clear(),
            |setting, _| setting.trust_refused = false,
            |setting, _| setting.volatile = false,
            |setting, defaults| setting.timing = defaults.clone(),
            |setting, defaults| {
                setting.timing =
                    Timing { promise_max: setting.timing.promise_max, ..defaults.clone() };
            },
        ];
        for simplify in simplifications {
            let mut setting = self.best.setting.clone();
            simplify(&mut setting, &defaults);
            if setting != self.best.setting {
                self.accept(Candidate { setting, ..self.best.clone() });
            }
        }
    }

    fn simplify_commands(&mut self) {
        for index in 0..self.best.commands.len() {
            for variant in self.best.commands.get(index).map(simpler).unwrap_or_default() {
                let mut candidate = self.best.clone();
                candidate.commands[index] = variant;
                self.accept(candidate);
                // `accept` drops the commands after the violation.
                if index >= self.best.commands.len() {
                    return;
                }
            }
        }
    }

    /// Shortens each `run`, and rounds it to milliseconds.
    fn shorten_times(&mut self) {
        for index in 0..self.best.commands.len() {
            while let Some(Command::Run(length)) = self.best.commands.get(index) {
                let millis = |length: Duration| {
                    Duration::from_millis(u64::try_from(length.as_millis()).unwrap_or(0))
                };
                let tries = [*length / 4, *length / 2, *length * 3 / 4, millis(*length)];
                let length = *length;
                let shorter = tries.into_iter().map(micros).filter(|shorter| *shorter < length);
                let shortened = shorter.into_iter().any(|shorter| {
                    let mut candidate = self.best.clone();
                    candidate.commands[index] = Command::Run(shorter);
                    self.accept(candidate)
                });
                if !shortened {
                    break;
                }
            }
        }
    }

    fn total_time(&self) -> Duration {
        let runs = self.best.commands.iter().map(|command| match command {
            Command::Run(length) => *length,
            _ => Duration::ZERO,
        });
        runs.sum()
    }
}

/// Merges consecutive `run` commands, and drops empty ones.
fn merge_runs(commands: Vec<Command>) -> Vec<Command> {
    let mut merged: Vec<Command> = Vec::with_capacity(commands.len());
    for command in commands {
        match (merged.last_mut(), command) {
            (Some(Command::Run(previous)), Command::Run(length)) => *previous += length,
            (_, Command::Run(length)) if length.is_zero() => {}
            (_, command) => merged.push(command),
        }
    }
    merged
}

/// Variants of a command with fewer faults, the simplest first.
fn simpler(command: &Command) -> Vec<Command> {
    match command {
        Command::Links(edges, LinkChange::Options(link)) => {
            let steady = LinkOptions::steady(micros(link.delay.0.max(Duration::from_millis(1))));
            let links = [steady].into_iter().chain(keys::simpler(link));
            links.map(|link| Command::Links(edges.clone(), LinkChange::Options(link))).collect()
        }
        Command::Disk(nodes, DiskChange::Options(disk)) => {
            let steady = DiskOptions::steady(Duration::from_millis(1));
            let disks = [steady].into_iter().chain(keys::simpler(disk));
            disks.map(|disk| Command::Disk(nodes.clone(), DiskChange::Options(disk))).collect()
        }
        Command::Faults(faults) => keys::simpler(faults).into_iter().map(Command::Faults).collect(),
        Command::Work(nodes, options) => {
            let linger = options.linger.1;
            let fewer = [
                UserOptions { length: None, ..options.clone() },
                UserOptions { start_delay: (Duration::ZERO, Duration::ZERO), ..options.clone() },
                UserOptions { linger: (linger, linger), ..options.clone() },
            ];
            let fewer = fewer.into_iter().filter(|fewer| fewer != options);
            fewer.map(|options| Command::Work(nodes.clone(), options)).collect()
        }
        Command::Boot(host, _, ppm) => {
            vec![
                Command::Boot(*host, Time(1_000_000_000), 0),
                Command::Boot(*host, Time(1_000_000_000), *ppm),
            ]
        }
        Command::Start(nodes) if nodes.len() > 1 => {
            nodes.iter().map(|host| Command::Start(vec![*host])).collect()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_lacks_its_mark_exactly_if_it_does_not_parse() {
        let (setting, mut commands, _) = swarm::script(10_000_000_000, Bias::None);
        commands.truncate(1);
        let failed_over = Command::Require(Require::FailedOver(Duration::from_secs(1)));

        for require in [failed_over, Command::Require(Require::SameLeader)] {
            let orders =
                [([Command::Mark, require.clone()], false), ([require, Command::Mark], true)];
            for (end, lacks_mark) in orders {
                let commands = [&commands[..], &end].concat();
                let script = print::script(&setting, &commands);
                assert_eq!(Story::parse("story", &script).is_err(), lacks_mark, "{script}");
                assert_eq!(
                    Candidate { setting: setting.clone(), commands }.lacks_mark(),
                    lacks_mark
                );
            }
        }
    }
}
