//! What these programs share: orchestrators of which one leads, workers that do each step once, and a
//! show that kills them and judges what they have written.
//!
//! A program says who takes part, what a leader does with a task, and what a worker answers.

pub mod breaker;
pub mod collector;
pub mod group;
pub mod ledger;
pub mod orchestrator;
#[path = "../../../tests/support/ports.rs"]
mod ports;
pub mod post;
pub mod show;
pub mod store;
pub mod worker;

use std::future::Future;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use hustings::BoxError;
use hustings::agent::Agent;

use orchestrator::Case;
use show::{Account, Options};

/// Who takes part.
#[derive(Debug, Clone, Copy)]
pub struct Cast {
    /// The name of the program.
    pub program: &'static str,
    /// Who may lead.
    pub orchestrators: &'static [&'static str],
    /// Who works.
    pub workers: &'static [&'static str],
}

/// Runs the program: as one of the cast if its name and a folder are given, or else the whole show.
/// `judge` says what is wrong with what was done, if anything.
pub async fn run<C, A>(
    cast: Cast,
    carry: impl Fn(Case) -> C + Copy + Send + Sync + 'static,
    answer: impl Fn(Agent, String) -> A + Copy + Send + Sync + 'static,
    judge: impl FnOnce(&Account) -> Vec<String>,
) -> ExitCode
where
    C: Future<Output = Result<(), BoxError>> + Send + 'static,
    A: Future<Output = worker::Outcome> + Send + 'static,
{
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let done = match &arguments[..] {
        [name, folder] if cast.orchestrators.contains(&&**name) => {
            orchestrator::run(name, Path::new(folder), carry).await.map(|()| true)
        }
        [name, folder] if cast.workers.contains(&&**name) => {
            worker::run(name, Path::new(folder), answer).await.map(|()| true)
        }
        options => match Options::parse(cast.program, options) {
            Ok(options) => show::run(cast, options, judge).await,
            Err(error) => Err(error),
        },
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            let _ = writeln!(io::stderr(), "{}: {error}", cast.program);
            ExitCode::from(2)
        }
    }
}
