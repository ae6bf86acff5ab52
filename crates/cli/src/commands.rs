//! The commands, each in a module that is named as in `--help`.

mod add_member;
mod campaign;
mod check;
mod completions;
mod costs;
mod disk;
mod drain;
mod explain;
mod graph;
mod job;
mod merge;
mod remove_member;
mod render;
mod request;
mod resign;
pub(crate) mod run;
mod sim;
mod state;
mod stats;
mod status;
mod terms;
mod transfer;
mod trial;
mod undrain;
mod watch;
mod who;
mod why;

use std::io::{self, Write};
use std::process::ExitCode;

use clap::Subcommand;

use crate::evidence::histories::ReportArgs;
use crate::terminal::output;
use crate::verdict::{Verdict, exit_code};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a member, and run a program only while that member leads.
    Run(Box<run::CommandLine>),
    /// Show the leader, each member's health, and any problems with their remedies.
    Status(status::StatusArgs),
    /// Print the current leader and member states, then each change as it happens.
    Watch(watch::Watch),
    /// Hand leadership over to another member, after the leader's work has ended.
    Transfer(transfer::Arguments),
    /// Make the leader step down.
    Resign(resign::Arguments),
    /// Make the member at ADDRESS start an election now.
    Campaign(campaign::Arguments),
    /// Add a member, or change a member's address.
    AddMember(add_member::Arguments),
    /// Remove a member.
    RemoveMember(remove_member::Arguments),
    /// Keep work off a member, for example during maintenance.
    Drain(drain::Arguments),
    /// Let a drained member run work again.
    Undrain(undrain::Arguments),
    /// Try a release: give one member the work, watch it, and drain it if the work fails.
    Trial(trial::Arguments),
    /// List the jobs, or run, retry, pause, resume or cancel one.
    #[command(subcommand, arg_required_else_help = true)]
    Job(job::Command),
    /// Verify the safety rules against the votes and events in journals or exported traces.
    Check(check::Check),
    /// Show who won a term according to the recorded votes, and how each member voted.
    Who(who::Who),
    /// Explain an incident in full: facts, causes, remedies, votes and the time per phase.
    Explain(explain::Explain),
    /// Summarize the state of a group, and explain its latest incident.
    Why(explain::Explain),
    /// List each term's leader, its start and end, and why it ended.
    Terms(ReportArgs),
    /// Print the events of all members in one timeline, corrected for clock skew.
    Merge(ReportArgs),
    /// Show the state of each member and agent at a given time, with deadlocks and livelocks.
    State(state::State),
    /// Measure failovers, latency, availability and agent tasks, and check SLOs.
    Stats(stats::StatsArgs),
    /// Follow one request through a group of agents: steps, waits and leader changes.
    Request(request::RequestArgs),
    /// Sum tokens, cost and time by agent, model, leader or job.
    Costs(costs::CostsArgs),
    /// Show the call graph of leaders, workers, models and tools.
    Graph(graph::GraphArgs),
    /// Draw elections as an HTML page, an SVG image or a Mermaid diagram.
    Render(render::Arguments),
    /// Simulate clusters: run scenarios, search for bugs with random faults, and partition networks.
    #[command(subcommand, arg_required_else_help = true)]
    Sim(sim::Command),
    /// Show what a member has stored, or recover a cluster that has lost most of its disks.
    #[command(subcommand, arg_required_else_help = true)]
    Disk(disk::Command),
    /// Print a shell completion script.
    Completions(completions::Arguments),
}

/// Carries out `command`. `tool` describes the whole command line, for completions.
pub(crate) fn execute(command: Command, tool: fn() -> clap::Command) -> ExitCode {
    let may_be_endless = matches!(command, Command::Watch(_) | Command::Sim(_));
    let stdout = output::Stdout { stops_without_reader: may_be_endless };
    let out = &mut io::BufWriter::new(output::Escaped::new(stdout));

    let result = match command {
        Command::Run(arguments) => return run::run(&arguments),
        Command::Status(arguments) => block_on(status::run(arguments, out)),
        Command::Watch(arguments) if arguments.tui => watch::live_view::watch(&arguments, out),
        Command::Watch(arguments) => block_on(watch::run(arguments, out)),
        Command::Transfer(arguments) => block_on(transfer::run(arguments, out)),
        Command::Resign(arguments) => block_on(resign::run(arguments, out)),
        Command::Campaign(arguments) => block_on(campaign::run(arguments, out)),
        Command::AddMember(arguments) => block_on(add_member::run(arguments, out)),
        Command::RemoveMember(arguments) => block_on(remove_member::run(arguments, out)),
        Command::Drain(arguments) => block_on(drain::run(arguments, out)),
        Command::Undrain(arguments) => block_on(undrain::run(arguments, out)),
        // No failed write may interrupt it, so it does not use `out`.
        Command::Trial(arguments) => return exit_code(block_on(trial::run(&arguments))),
        Command::Job(arguments) => block_on(job::run(arguments, out)),
        Command::Check(arguments) => check::run(&arguments, out),
        Command::Who(arguments) => who::run(&arguments, out),
        Command::Explain(arguments) => explain::run(arguments, out),
        Command::Why(arguments) => why::run(arguments, out),
        Command::Terms(arguments) => terms::run(&arguments, out),
        Command::Merge(arguments) => merge::run(&arguments, out),
        Command::State(arguments) => state::run(&arguments, out),
        Command::Stats(arguments) => stats::run(&arguments, out),
        Command::Request(arguments) => request::run(arguments, out),
        Command::Costs(arguments) => costs::run(&arguments, out),
        Command::Graph(arguments) => graph::run(&arguments, out),
        Command::Render(arguments) => render::run(&arguments, out),
        Command::Sim(arguments) => sim::run(arguments, out),
        Command::Disk(arguments) => disk::run(arguments, out),
        Command::Completions(arguments) => completions::run(&arguments, tool(), out),
    };

    exit_code(result.and_then(|verdict| out.flush().map(|()| verdict)))
}

fn block_on(result: impl Future<Output = io::Result<Verdict>>) -> io::Result<Verdict> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(result)
}
