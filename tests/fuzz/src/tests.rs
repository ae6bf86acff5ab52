//! Runs each fuzz target on its committed seeds and on simple mutations of them. These tests do not
//! need libFuzzer, so they run on any toolchain.

use std::fs;
use std::path::{Path, PathBuf};

use crate::{TARGETS, Target, guarded};
use hustings::internal::sim::story::Story;
use hustings::wire::{decode_reply, decode_request};

/// The limit on the total size of all seeds, in bytes.
const SEEDS_LEN_MAX: u64 = 200_000;

fn seeds(target: &Target) -> Vec<(PathBuf, Vec<u8>)> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("seeds").join(target.name);
    let entries =
        fs::read_dir(&directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("an entry").path()).collect();
    files.sort();
    let read = |file: PathBuf| (file.clone(), fs::read(&file).expect("a seed"));
    files.into_iter().map(read).collect()
}

/// Runs the target on one input. On a panic, names the seed file and the mutation.
fn run(target: &Target, file: &Path, what: &str, data: &[u8]) {
    let caught = std::panic::catch_unwind(|| target.run(data));
    assert!(caught.is_ok(), "{}, {what}: {data:?}", file.display());
}

#[test]
fn every_seed_of_every_target_passes() {
    for target in TARGETS {
        let seeds = seeds(target);
        assert!(seeds.len() >= 5, "{} has too few seeds", target.name);
        for (file, data) in seeds {
            run(target, &file, "as it is", &data);
        }
    }
}

/// Imitates torn writes and corrupted bytes, at up to 24 evenly spaced offsets of each seed.
#[test]
fn every_seed_passes_when_truncated_or_with_a_byte_inverted() {
    for target in TARGETS {
        for (file, mut data) in seeds(target) {
            let step = data.len() / 24 + 1;
            for len in (0..data.len()).step_by(step) {
                run(target, &file, "cut short", &data[..len]);
            }
            for at in (0..data.len()).step_by(step) {
                data[at] = !data[at];
                run(target, &file, "with a byte changed", &data);
                data[at] = !data[at];
            }
        }
    }
}

#[test]
fn the_seed_corpus_is_within_its_size_limit() {
    let lens = TARGETS.iter().flat_map(seeds).map(|(_, data)| data.len() as u64);
    let len: u64 = lens.sum();
    assert!(len <= SEEDS_LEN_MAX, "{len} bytes of seeds");
}

// The tests below cover very large inputs, which libFuzzer does not generate.

#[test]
fn a_long_message_costs_little_memory() {
    for byte in 0..=255 {
        let input = vec![byte; 2 << 20];
        guarded(|| assert!(decode_request(&input).is_err() && decode_reply(&input).is_err()));
        let input = &input[..150_000];
        guarded(|| assert!(decode_request(input).is_err() && decode_reply(input).is_err()));
    }
}

#[test]
fn a_long_story_costs_little_memory() {
    let many: String = (0..2000).map(|at| format!("n{at} ")).collect();
    for text in [
        format!("nodes {many}\nheal"),
        format!("nodes a b\ncut {}- b", "a ".repeat(2000)),
        format!("nodes a b\ncut a - {}", "b ".repeat(2000)),
    ] {
        guarded(|| assert!(Story::parse("long", &text).is_err()));
    }
}
