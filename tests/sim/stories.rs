//! Runs every story in `tests/stories`, and compares its output with the file.
//!
//! `HUSTINGS_REWRITE=1 cargo test -F sim --test sim stories` writes the output into the files instead;
//! `HUSTINGS_STORY=07` runs only those with `07` in their name.

use std::fs;
use std::path::{Path, PathBuf};

use hustings::internal::sim::story::Story;

#[test]
fn every_story_gives_its_recorded_output() {
    let wanted = std::env::var("HUSTINGS_STORY").unwrap_or_default();
    let rewrite = std::env::var_os("HUSTINGS_REWRITE").is_some_and(|value| value == "1");
    let files: Vec<PathBuf> =
        files().into_iter().filter(|file| name(file).contains(&wanted)).collect();

    let failed: Vec<String> = files.iter().filter_map(|file| run(file, rewrite).err()).collect();
    #[expect(clippy::print_stdout, reason = "says how many ran")]
    {
        println!("{} stories ran, {} failed", files.len(), failed.len());
    }

    assert!(!files.is_empty(), "no stories were found");
    assert!(
        failed.is_empty(),
        "{} of {} stories failed\n\n{}",
        failed.len(),
        files.len(),
        failed.join("\n")
    );
}

fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stories")
}

fn files() -> Vec<PathBuf> {
    let entries = fs::read_dir(directory()).expect("tests/stories");
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("an entry").path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "txt"));
    files.sort();
    files
}

fn name(file: &Path) -> String {
    file.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()
}

fn run(file: &Path, rewrite: bool) -> Result<(), String> {
    let path = format!("tests/stories/{}", name(file));
    let text = fs::read_to_string(file).map_err(|error| format!("{path}: {error}"))?;
    let output = Story::parse(&path, &text).map_err(|error| error.to_string())?.tell();

    let difference = output.difference(&text);
    if rewrite && !difference.is_empty() {
        fs::write(file, &output.text).map_err(|error| format!("{path}: {error}"))?;
    }

    let mut problems: Vec<String> =
        output.failures.iter().map(|failure| format!("{path}: {failure}")).collect();
    if !rewrite && !difference.is_empty() {
        problems.push(format!(
            "{path} is told otherwise (- file, + now; HUSTINGS_REWRITE=1 rewrites):"
        ));
        problems.extend(difference);
    }
    if problems.is_empty() { Ok(()) } else { Err(problems.join("\n") + "\n") }
}

/// Each scenario has a story, or a test if it needs a real disk, socket or user, named after its
/// number.
#[test]
fn every_scenario_number_has_a_story_or_a_test() {
    const SCENARIOS: u32 = 48;
    let stories: String = files().iter().map(|file| name(file) + "\n").collect();
    let tests = fs::read_to_string(directory().with_file_name("sim/scenarios.rs"))
        .expect("tests/sim/scenarios.rs");

    let is_covered = |number: &u32| {
        let prefix = format!("scenario_{number:02}_");
        stories.lines().any(|name| name.starts_with(&prefix))
            || tests.contains(&format!("fn {prefix}"))
    };

    let missing: Vec<u32> = (1..=SCENARIOS).filter(|number| !is_covered(number)).collect();
    assert!(missing.is_empty(), "without a story and without a test: {missing:?}");
}
