//! The parts of the CLI are layers too.

use super::{Source, none, only, sources};

const CLI: &str = "crates/cli/src";
/// Each part imports only those before it.
const PARTS: [&str; 7] =
    ["terminal", "verdict", "cluster", "evidence", "default_address", "commands", "help"];
/// The same within `cluster`: asking, then judging, then the words for the result.
const CLUSTER: [&str; 10] = [
    "survey",
    "admin",
    "jobs",
    "health::remedies",
    "health::problem",
    "health::disks",
    "health::partial",
    "health::voters",
    "health",
    "summary",
];

#[test]
fn each_part_imports_only_earlier_ones() {
    none(sources(CLI).into_iter().flat_map(wrong_imports));
}

/// The position of a module's part, and its position within `cluster`.
fn rank(path: &str) -> Option<(usize, Option<usize>)> {
    let position = |names: &[&str], path: &str| {
        names.iter().position(|name| format!("{path}::").starts_with(&format!("{name}::")))
    };
    let within = path.strip_prefix("cluster::").and_then(|rest| position(&CLUSTER, rest));
    Some((position(&PARTS, path)?, within))
}

fn wrong_imports(source: &Source) -> Vec<String> {
    let own = source.module_path();
    if own == "main" {
        return Vec::new();
    }
    let Some(own_rank) = rank(&own) else {
        return vec![source.at(1, "is in no part of the CLI")];
    };

    let judge = |(line, imported): (usize, String)| {
        let fault = match rank(&imported) {
            None => "is in `main.rs`",
            Some(other) if other > own_rank => "is in a later part",
            Some(_) => return None,
        };
        Some(source.at(line, &format!("`crate::{imported}` {fault}")))
    };
    source.imports().into_iter().filter_map(judge).collect()
}

#[test]
fn wrong_imports_are_found() {
    let found = |path, text| wrong_imports(&Source::new(&format!("{CLI}/{path}"), text));
    assert_eq!(
        only(found("cluster/survey.rs", "use crate::commands::status;")),
        "crates/cli/src/cluster/survey.rs:1: `crate::commands::status` is in a later part"
    );
    for (path, text) in [
        ("terminal/output.rs", "use super::super::evidence::store;"),
        ("cluster/survey.rs", "use super::health::disks;"),
        ("cluster/health/disks.rs", "use super::Health;"),
        ("commands/why.rs", "use crate::Arguments;"),
        ("novelty.rs", ""),
    ] {
        assert_eq!(found(path, text).len(), 1, "{path}: {text}");
    }
    assert!(found("cluster/health/voters.rs", "use super::disks; use crate::terminal;").is_empty());
}
