//! The folders of `src` are layers: each imports only from those before it.

use super::{Source, none, only, root, sources};

const LAYERS: [&str; 8] = ["raft", "host", "observe", "net", "telemetry", "member", "app", "sim"];
/// Files that are in no layer: the crate root and `internal`, which export them, and the manual.
const OUTSIDE: [&str; 3] = ["lib", "internal", "guide"];
/// Within a layer, the first of each pair does not import the second.
const WITHIN: [(&str, &str); 3] = [
    ("member::driver", "member::elector"),
    ("member::work", "member::elector"),
    ("app::", "app::service"),
];

/// The offline checker must not share code, and so bugs, with what it verifies.
const CHECKER: &str = "crates/trace/src";
/// The tables that it may import, except in the rules themselves and in the parsers of events.
const TABLES: [&str; 3] = ["internal::codes", "internal::conditions", "internal::reports"];
const WITHOUT_TABLES: [&str; 3] = ["check", "journal::", "span_reader"];

#[test]
fn each_layer_imports_only_earlier_ones() {
    none(sources("src").into_iter().flat_map(wrong_imports));
}

#[test]
fn the_checker_imports_only_tables() {
    none(sources(CHECKER).into_iter().flat_map(checker_imports));
}

#[test]
fn the_architecture_lists_the_layers_in_order() {
    let page = "docs/internals/architecture.md";
    let text = std::fs::read_to_string(root().join(page)).expect(page);
    let rows = text.lines().filter_map(|line| line.split_once("| `")?.1.split_once("/` |"));
    assert_eq!(Vec::from_iter(rows.map(|(folder, _)| folder)), LAYERS, "{page}");
}

fn wrong_imports(source: &Source) -> Vec<String> {
    let own = source.module_path();
    if OUTSIDE.contains(&folder(&own)) {
        return Vec::new();
    }
    let Some(own_layer) = layer(&own) else {
        return vec![source.at(1, "is in no layer: move it into one of the eight folders")];
    };

    let judge = |(line, imported): (usize, String)| {
        let is_forbidden = |(from, to): &(&str, &str)| {
            own.starts_with(from) && !own.starts_with(to) && imported.starts_with(to)
        };
        let fault = match layer(&imported) {
            None => "does not begin with a layer: import it by its real path",
            Some(other) if other > own_layer => "is in a later layer",
            Some(_) if WITHIN.iter().any(is_forbidden) => "is built on this module",
            Some(_) => return None,
        };
        Some(source.at(line, &format!("`crate::{imported}` {fault}")))
    };
    source.imports().into_iter().filter_map(judge).collect()
}

fn checker_imports(source: &Source) -> Vec<String> {
    let own = source.module_path();
    let has_tables = !WITHOUT_TABLES.iter().any(|module| own.starts_with(module));
    let is_allowed = |path: &str| has_tables && TABLES.iter().any(|it| path.starts_with(it));

    let imports = source.paths_from(&["hustings::"]).into_iter();
    let wrong = imports.filter(|(_, path)| !is_allowed(path));
    wrong.map(|(line, path)| source.at(line, &format!("the checker imports `{path}`"))).collect()
}

fn folder(path: &str) -> &str {
    path.split("::").next().unwrap_or(path)
}

fn layer(path: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| *layer == folder(path))
}

#[test]
fn wrong_imports_are_found() {
    let found = |path, text| wrong_imports(&Source::new(path, text));
    assert_eq!(
        only(found("src/raft/node.rs", "\nuse crate::member::driver::Driver;")),
        "src/raft/node.rs:2: `crate::member::driver::Driver` is in a later layer"
    );
    for (path, text) in [
        ("src/raft/node.rs", "use crate::Elector;"),
        ("src/raft/node.rs", "use crate::*;"),
        ("src/raft/node.rs", "use crate::types::Time;"),
        ("src/raft/node.rs", "use crate::{\n    raft::config::{Config, Timing},\n    host,\n};"),
        ("src/raft/node/leader.rs", "fn f(x: super::super::super::net::X) {}"),
        ("src/raft.rs", "use super::Elector;"),
        ("src/telemetry.rs", "let x = crate::member::driver::Y;"),
        ("src/member/driver/run.rs", "use super::super::elector::Elector;"),
        ("src/app/jobs.rs", "use crate::app::{service::Service, settings};"),
        ("src/novelty.rs", ""),
    ] {
        assert_eq!(found(path, text).len(), 1, "{path}: {text}");
    }

    for (path, text) in [
        ("src/raft/node/leader.rs", "use super::Node; use crate::raft::types::Time;"),
        ("src/net/transport/grpc.rs", "use crate::net::wire; use crate::host::clock;"),
        ("src/raft/node.rs", "/// [`driver`](crate::driver)\nfn f() {}"),
    ] {
        assert_eq!(found(path, text), [""; 0], "{path}: {text}");
    }
}

#[test]
fn imports_of_the_checker_are_found() {
    let found = |path, text| checker_imports(&Source::new(path, text)).len();
    let votes = "crates/trace/src/votes.rs";
    assert_eq!(found(votes, "use hustings::{event::Event, internal::quorum};"), 2);
    assert_eq!(found(votes, "use super::Record; use crate::Fact;"), 0);
    assert_eq!(found(votes, "use hustings::internal::reports;"), 0);
    assert_eq!(found("crates/trace/src/check.rs", "use hustings::internal::reports;"), 1);
}
