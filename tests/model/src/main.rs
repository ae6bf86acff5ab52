//! Runs the model checker within the bounds on the command line, and prints the results.

use std::fmt::Debug;
use std::hash::Hash;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use hustings_model::explore;
use hustings_model::leases::Leases;
use hustings_model::properties::HARM;
use hustings_model::{Fault, Protocol, Setup};
use stateright::{Checker, Expectation, HasDiscoveries, Model};

const USAGE: &str = "\
usage: hustings-model [--servers 3] [--spare] [--terms 3] [--crashes 0|any] [--wipes 0] [--changes 0] [--records 1]
                      [--lost MASK] [--returns 0] [--prompt] [--symmetry] [--witness] [--candidates MASK,..]
                      [--fault NAME] [--harm] [--engine stateright|packed] [--threads 1]
       hustings-model --leases [--terms 3] [--changes 0] [--crashes 0] [--threads 1]

  --servers     voters of the first record, 1 to 5; --spare is one more server, that waits to be added
  --terms       the last term, at most 4
  --crashes     how many restarts; any is as many as there may be
  --wipes       how many disks are lost
  --lost        whose disk may be lost, a bit for each server
  --returns     how many times a former disk returns; needs --wipes
  --changes     how many voters are added or removed
  --records     how many records a leader creates, its no-op included, at most 3
  --prompt      servers that neither stand nor lead write at once
  --symmetry    states that differ in the names of the servers are one
  --witness     remembers how a record was learned
  --candidates  who may stand in each term, a bit for each server
  --fault       a rule that is not kept; --harm goes on until users would see it
  --engine      packed needs less memory, and shows no path
  --leases      promises among three servers instead: --changes is how often leaders change their length, --crashes how many restarts";

/// The interval between progress reports.
const PROGRESS: Duration = Duration::from_secs(10);

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match Command::parse(&arguments) {
        Ok(command) if command.leases => command.check_leases(),
        Ok(command) if command.packed => command.search(),
        Ok(command) => command.check(),
        Err(what) => {
            eprintln!("{what}\n\n{USAGE}");
            ExitCode::from(2)
        }
    }
}

struct Command {
    setup: Setup,
    leases: bool,
    packed: bool,
    harm: bool,
    threads: usize,
}

impl Command {
    fn parse(arguments: &[String]) -> Result<Command, String> {
        let mut command =
            Command { setup: Setup::new(3), leases: false, packed: false, harm: false, threads: 1 };
        let setup = &mut command.setup;
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            let mut value =
                || arguments.next().map(String::as_str).ok_or(format!("{argument} needs a value"));
            match argument.as_str() {
                "--servers" => setup.voters = number(value()?, 1..=5)?,
                "--spare" => setup.spare = true,
                "--terms" => setup.terms = number(value()?, 1..=4)?,
                "--crashes" => {
                    let most = value()?;
                    setup.crashes = if most == "any" { None } else { Some(number(most, 0..=255)?) };
                }
                "--wipes" => setup.wipes = number(value()?, 0..=10)?,
                "--lost" => setup.lost = number(value()?, 0..=255)?,
                "--returns" => setup.returns = number(value()?, 0..=10)?,
                "--changes" => setup.changes = number(value()?, 0..=8)?,
                "--records" => setup.records = number(value()?, 1..=3)?,
                "--prompt" => setup.prompt = true,
                "--symmetry" => setup.symmetry = true,
                "--witness" => setup.witness = true,
                "--candidates" => {
                    for (mask, text) in setup.candidates.iter_mut().zip(value()?.split(',')) {
                        *mask = number(text, 0..=255)?;
                    }
                }
                "--fault" => {
                    let name = value()?;
                    let fault = Fault::ALL.into_iter().find(|fault| format!("{fault:?}") == name);
                    setup.fault = Some(
                        fault
                            .ok_or(format!("no such fault: {name}; there are {:?}", Fault::ALL))?,
                    );
                }
                "--leases" => command.leases = true,
                "--harm" => command.harm = true,
                "--engine" => command.packed = value()? == "packed",
                "--threads" => command.threads = usize::from(number(value()?, 1..=64)?),
                _ => return Err(format!("unknown argument: {argument}")),
            }
        }

        match command.setup.servers() {
            6.. => Err("there are at most five servers, the spare one included".into()),
            _ => Ok(command),
        }
    }

    fn check(self) -> ExitCode {
        let until = match self.harm {
            true => HasDiscoveries::AnyOf(HARM.into_iter().collect()),
            false => HasDiscoveries::AnyFailures,
        };
        println!("{:?}", self.setup);
        check(Protocol::new(self.setup), until, self.threads)
    }

    fn check_leases(self) -> ExitCode {
        let Setup { terms, changes, crashes, .. } = self.setup;
        let restarts = crashes.unwrap_or(u8::MAX);
        let leases = Leases { changes, restarts, ..Leases::new(terms.min(3)) };
        println!("{leases:?}");
        check(leases, HasDiscoveries::AnyFailures, self.threads)
    }

    fn search(self) -> ExitCode {
        let began = Instant::now();
        println!("{:?}", self.setup);
        let found = explore::search(&Protocol::new(self.setup), |found, next| {
            eprintln!(
                "{:.0?}: {} states, depth {}, {next} ahead",
                began.elapsed(),
                found.states,
                found.depth
            );
        });

        let explore::Found { states, steps, depth, .. } = found;
        println!(
            "{states} states, {steps} steps, depth {depth}, {:.1?}{}",
            began.elapsed(),
            memory()
        );
        found.broken.iter().for_each(|name| println!("BROKEN   {name}"));
        found.reached.iter().for_each(|name| println!("reached  {name}"));
        found.missing.iter().for_each(|name| println!("MISSING  {name}"));
        ExitCode::from(u8::from(!found.broken.is_empty() || !found.missing.is_empty()))
    }
}

/// Explores all states, or stops at the discoveries in `until`, and prints each property's result.
fn check<M>(model: M, until: HasDiscoveries, threads: usize) -> ExitCode
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Debug + PartialEq,
{
    let began = Instant::now();
    let properties = model.properties();
    let checker = model.checker().threads(threads).finish_when(until).spawn_bfs();

    let mut report_at = PROGRESS;
    while !checker.is_done() {
        std::thread::sleep(Duration::from_millis(20));
        if began.elapsed() < report_at {
            continue;
        }
        report_at += PROGRESS;
        eprintln!(
            "{:.0?}: {} states, depth {}",
            began.elapsed(),
            checker.unique_state_count(),
            checker.max_depth()
        );
    }

    let checker = checker.join();
    let states = checker.unique_state_count();
    let steps = checker.state_count();
    let depth = checker.max_depth();
    println!("{states} states, {steps} steps, depth {depth}, {:.1?}{}", began.elapsed(), memory());

    let found = checker.discoveries();
    let mut failed = false;
    for property in properties {
        let path = found.get(property.name);
        match (property.expectation, path) {
            (Expectation::Always, None) => println!("holds    {}", property.name),
            (Expectation::Always, Some(path)) => {
                failed = true;
                println!("BROKEN   {}, by {:#?}", property.name, path.clone().into_actions());
            }
            (_, Some(path)) => {
                println!(
                    "reached  {}, in {} steps",
                    property.name,
                    path.clone().into_actions().len()
                )
            }
            (_, None) => {
                failed = true;
                println!("MISSING  {}", property.name);
            }
        }
    }
    ExitCode::from(u8::from(failed))
}

fn number(text: &str, permitted: std::ops::RangeInclusive<u8>) -> Result<u8, String> {
    let (least, most) = permitted.clone().into_inner();
    let number = text.parse().ok().filter(|number| permitted.contains(number));
    number.ok_or(format!("{text} is no number from {least} to {most}"))
}

/// Formats the peak memory of this process, if the system reports it.
fn memory() -> String {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    peak.map_or(String::new(), |peak| format!(", {} at most", peak.trim()))
}
