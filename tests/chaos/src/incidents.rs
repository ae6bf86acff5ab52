//! Stages known incidents on real processes, and scores what `hustings why` and `hustings check`
//! say of them, from journals and from spans.
//!
//! Staging leaves `DIR/NAME/{a.journal, .., spans.jsonl, truth.json}`. Scoring only reads those.

mod kinds;
mod ledger;
mod score;
mod stage;
mod truth;
mod verdict;
mod work;

use std::error::Error;
use std::fs;
use std::io;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rustix::process::{Signal, set_parent_process_death_signal, setpriority_process, setsid};

use self::kinds::{KINDS, Kind};
use self::score::Score;
use self::truth::Truth;
use crate::Outcome;
use crate::options::Options;

/// The options of a run with incidents.
pub const KNOWN: &[&str] = &["--incidents", "--incidents-score", "--into", "--jobs"];

/// Fixed, and long enough that a busy machine causes no election.
const HEARTBEAT: Duration = Duration::from_millis(200);
/// The interval at which members record that they are alive.
const SIGN_OF_LIFE: Duration = Duration::from_secs(5);
const SPANS: &str = "spans.jsonl";
const TRUTH: &str = "truth.json";
/// The default number of concurrent incidents, which are mostly idle.
const JOBS: NonZeroUsize = NonZeroUsize::new(10).unwrap();
/// The maximum number of attempts to stage an incident without a disturbance.
const ATTEMPTS: usize = 3;
/// The nice value of members, which would have machines of their own in production.
const NICE: i32 = -10;

/// Stages and scores, or only scores.
///
/// # Errors
/// An option is wrong, or an incident cannot be staged or read.
pub fn run(options: &Options) -> Outcome {
    let kinds = select_kinds(&options.or("--incidents", String::new())?)?;
    if options.has("--incidents-score") {
        if let Some(other) = ["--into", "--jobs"].into_iter().find(|it| options.has(it)) {
            return Err(format!("--incidents-score stages nothing, so it takes no {other}").into());
        }
        print_score(&options.get::<PathBuf>("--incidents-score")?, &kinds)?;
        return Ok(ExitCode::SUCCESS);
    }

    if !rustix::process::geteuid().is_root() {
        return Err("cannot run: needs root".into());
    }
    let temporary = std::env::temp_dir().join(format!("hustings-incidents-{}", std::process::id()));
    let folder = options.or("--into", temporary)?;
    stage_all(&kinds, &folder, options.or("--jobs", JOBS)?.get())?;

    let score = print_score(&folder, &kinds)?;
    if score.is_flawless() && !options.has("--into") {
        fs::remove_dir_all(&folder)?;
    } else {
        println!("the recordings are in {}", folder.display());
    }
    Ok(ExitCode::SUCCESS)
}

fn print_score(folder: &Path, kinds: &[&Kind]) -> Result<Score, Box<dyn Error + Send + Sync>> {
    let score = Score::of(folder, kinds)?;
    println!("\n{score}");
    if score.is_void() {
        return Err("cannot judge: the machine is too busy; lower --jobs".into());
    }
    Ok(score)
}

/// Selects kinds by a comma-separated filter. Each word is an exact name, or else a substring.
fn select_kinds(filter: &str) -> Result<Vec<&'static Kind>, String> {
    let matches = |word: &str, kind: &Kind| match KINDS.iter().any(|it| it.name == word) {
        true => kind.name == word,
        false => kind.name.contains(word),
    };
    if let Some(word) = filter.split(',').find(|word| !KINDS.iter().any(|it| matches(word, it))) {
        let names: Vec<&str> = KINDS.iter().map(|kind| kind.name).collect();
        return Err(format!("no incident is named like {word}; there are {}", names.join(", ")));
    }
    Ok(KINDS.iter().filter(|kind| filter.split(',').any(|word| matches(word, kind))).collect())
}

fn stage_all(kinds: &[&Kind], folder: &Path, jobs: usize) -> Result<(), String> {
    let next = AtomicUsize::new(0);
    let job = || {
        let queue = std::iter::from_fn(|| kinds.get(next.fetch_add(1, Ordering::Relaxed)));
        let failure = |kind: &&Kind| {
            let error = stage_undisturbed(kind, &folder.join(kind.name)).err()?;
            Some(format!("cannot stage {}: {error}", kind.name))
        };
        queue.filter_map(failure).collect::<Vec<_>>()
    };

    let failures: Vec<String> = std::thread::scope(|scope| {
        let jobs: Vec<_> = (0..jobs.min(kinds.len())).map(|_| scope.spawn(job)).collect();
        jobs.into_iter().flat_map(|job| job.join().expect("a job does not panic")).collect()
    });
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

/// Stages an incident, and retries if it was disturbed. Each attempt needs its own process for its
/// network.
fn stage_undisturbed(kind: &Kind, into: &Path) -> io::Result<()> {
    for _ in 0..ATTEMPTS {
        let mut command = Command::new(std::env::current_exe()?);
        let output =
            command.args(["incident", "--name", kind.name, "--into"]).arg(into).output()?;
        if !output.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim()));
        }

        let truth = read_truth(into)?;
        if truth.disturbances.is_empty() {
            println!("staged {}: {truth}", kind.name);
            break;
        }
        println!("disturbed {}: {}", kind.name, truth.disturbances.join("; "));
    }
    Ok(())
}

fn read_truth(recording: &Path) -> io::Result<Truth> {
    let path = recording.join(TRUTH);
    let truth = fs::read(&path).and_then(|text| Ok(serde_json::from_slice(&text)?));
    truth.map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
}

/// The entry point of the process that stages one incident.
///
/// # Errors
/// The incident cannot be staged.
pub fn stage_one(arguments: impl Iterator<Item = String>) -> Outcome {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    // Linux divides the CPU among sessions first, and only then by priority.
    setsid()?;
    setpriority_process(None, NICE)?;

    let options = Options::parse(arguments, &["--name", "--into"])?;
    let kind = select_kinds(&options.get::<String>("--name")?)?[0];
    let scratch = std::env::temp_dir().join(format!("hustings-incident-{}", std::process::id()));
    stage::record(kind, &scratch, &options.get::<PathBuf>("--into")?)
        .map_err(|error| format!("{error}; what was written lies in {}", scratch.display()))?;
    fs::remove_dir_all(&scratch)?;
    Ok(ExitCode::SUCCESS)
}
