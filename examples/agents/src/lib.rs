//! Shared code of the multi-process agent examples in `src/bin`.
//!
//! `delegation` and `saga` call [`run`]. Its [`scenario`] starts three [`orchestrator`] processes
//! and some [`worker`] processes, submits tasks, kills processes, and checks the databases
//! afterwards. The leading orchestrator assigns each step to a worker, and records progress in the
//! [`ledger`].
//!
//! `blackboard` and `cascade` have their own scenarios, and use only the helper modules.

pub mod breaker;
pub mod client;
pub mod collector;
pub mod ledger;
pub mod orchestrator;
#[path = "../../../tests/support/ports.rs"]
mod ports;
pub mod processes;
pub mod scenario;
pub mod store;
pub mod worker;

use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use hustings::BoxError;
use hustings::agent::Agent;

use orchestrator::TaskRun;
use scenario::{Options, Summary};

/// The names of a program's processes, by role.
#[derive(Debug, Clone, Copy)]
pub struct Roles {
    /// The name of the program.
    pub program: &'static str,
    /// The members of the election.
    pub orchestrators: &'static [&'static str],
    /// The processes that execute steps.
    pub workers: &'static [&'static str],
}

/// Runs the scenario or, with the arguments `NAME DIR`, one of its child processes.
///
/// - `run_task` runs on the leader, and takes one task through its steps.
/// - `handle_step` runs on a worker, and executes one step. It gets the text `STEP for TASK`.
/// - `verify` runs at the end, and returns a message for each violation that it finds.
///
/// The exit code is 1 after a violation, and 2 after any other error.
pub async fn run<C, A>(
    roles: Roles,
    run_task: impl Fn(TaskRun) -> C + Copy + Send + Sync + 'static,
    handle_step: impl Fn(Agent, String) -> A + Copy + Send + Sync + 'static,
    verify: impl FnOnce(&Summary) -> Vec<String>,
) -> ExitCode
where
    C: Future<Output = Result<(), BoxError>> + Send + 'static,
    A: Future<Output = worker::Outcome> + Send + 'static,
{
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match &arguments[..] {
        [name, dir] if roles.orchestrators.contains(&&**name) => {
            orchestrator::run(name, Path::new(dir), run_task).await.map(|()| true)
        }
        [name, dir] if roles.workers.contains(&&**name) => {
            worker::run(name, Path::new(dir), handle_step).await.map(|()| true)
        }
        options => match Options::parse(roles.program, options) {
            Ok(options) => scenario::run(roles, options, verify).await,
            Err(error) => Err(error),
        },
    };

    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            let _ = writeln!(io::stderr(), "{}: {error}", roles.program);
            ExitCode::from(2)
        }
    }
}
