//! `hustings sim`: the subcommands that run the simulator.

use std::io::{self, Write};

use clap::Subcommand;

use crate::verdict::Verdict;

mod graph;
mod hunt;
mod progress;
mod scenario;
pub(super) mod watch;

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run scripted scenarios, and compare what happens with the expected output.
    Run(scenario::Arguments),
    /// Search for property violations in random clusters with random faults.
    Hunt(hunt::Arguments),
    /// Try every combination of broken links, and check that a leader emerges where one can.
    Graph(graph::Arguments),
    /// Watch a cluster in slow motion, and kill members or partition the network.
    Watch(watch::Arguments),
}

pub(crate) fn run(command: Command, out: &mut dyn Write) -> io::Result<Verdict> {
    match command {
        Command::Run(arguments) => scenario::run(&arguments, out),
        Command::Hunt(arguments) => hunt::run(&arguments, out),
        Command::Graph(arguments) => graph::run(&arguments, out),
        Command::Watch(arguments) => watch::run(&arguments, out),
    }
}

/// The default number of threads that run simulations: one for each CPU.
fn jobs_default() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn parse_jobs(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(jobs @ 1..=1024) => Ok(jobs),
        _ => Err("expected a number of threads from 1 to 1024".to_owned()),
    }
}
