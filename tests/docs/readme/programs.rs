//! Runs the README's example programs, and compares their output with the README.

use std::collections::BTreeSet;

use super::README;
use crate::support::process;

// Each runs as a child of this binary, because cargo builds no examples for a filtered test run.
#[path = "../../../examples"]
mod examples {
    #[path = "watch/main.rs"]
    #[expect(dead_code, reason = "its `main` would read the arguments of the test harness")]
    pub(super) mod watch;

    pub(super) mod failover;
    pub(super) mod nodes;
    #[cfg(feature = "grpc")]
    pub(super) mod transport;
}

/// Returns the README's first code block with the info string `fence`, such as `text`.
fn block(fence: &str) -> &'static str {
    let (_, rest) = README.split_once(&format!("```{fence}\n")).expect("a block");
    rest.split_once("```").expect("its end").0
}

#[test]
fn the_readme_shows_the_example() {
    let example = include_str!("../../../examples/service.rs");
    let code = example.split_once("\n\n").expect("its documentation comes first").1;
    assert_eq!(
        block("rust,no_run"),
        code.replace("pub(crate) ", ""),
        "README.md and examples/service.rs"
    );
}

/// Reduces a line of `watch` to the part that is equal in every run: its first clause, without
/// numbers.
fn stable_part(line: &str) -> String {
    let clause = line.split(':').next().and_then(|it| it.split(". ").next()).unwrap_or_default();
    clause.replace(|c: char| c.is_ascii_digit() || c == '.', "").trim().to_owned()
}

/// Runs the example `watch` in a child process and returns its output. Returns `None` in the child.
fn watch(arguments: &[&str]) -> Option<String> {
    if process::is_child() {
        let arguments = arguments.iter().map(ToString::to_string);
        examples::watch::main_with(arguments).expect("the example succeeds");
        return None;
    }

    let run = process::child().output().expect("watch runs");
    let printed = String::from_utf8(run.stdout).expect("text");
    assert!(run.status.success(), "{printed}{}", String::from_utf8_lossy(&run.stderr));
    Some(printed)
}

#[test]
fn watch_prints_what_the_readme_shows() {
    let Some(printed) = watch(&[]) else { return };
    // The lines without a time list the voters' answers, which depend on who was first.
    let shown: Vec<&str> = README.lines().filter(|line| line.contains(" ms  ")).collect();
    assert!(shown.len() >= 4, "{shown:?}");
    let printed_parts: BTreeSet<String> = printed.lines().map(stable_part).collect();
    for line in shown {
        assert!(printed_parts.contains(&stable_part(line)), "nothing like `{line}` in:\n{printed}");
    }
    for part in [": yes", "elected by 3 of 5", "The partition heals"] {
        assert!(printed.contains(part), "no `{part}` in:\n{printed}");
    }
    assert!(!printed.contains("RequestVote"), "the story has no protocol detail:\n{printed}");
}

#[test]
fn watch_prints_single_requests_when_asked() {
    let Some(printed) = watch(&["--all", "--verbose"]) else { return };
    assert!(printed.contains("RequestVote") && printed.contains("The last election"), "{printed}");
}

/// Runs an example in a child process and returns its output. Returns `None` in the child.
fn output_of(main: fn() -> Result<(), hustings::BoxError>) -> Option<String> {
    if process::is_child() {
        main().expect("the example succeeds");
        return None;
    }

    let run = process::child().output().expect("the example runs");
    assert!(run.status.success(), "{run:?}");
    Some(String::from_utf8(run.stdout).expect("text"))
}

#[test]
fn the_example_failover_elects_two_leaders_in_turn() {
    let Some(printed) = output_of(examples::failover::main) else { return };
    let leaders =
        printed.lines().filter_map(|line| line.split_once(" leads term ")?.0.rsplit(' ').next());
    assert_eq!(BTreeSet::from_iter(leaders).len(), 2, "{printed}");
}

#[test]
#[cfg(feature = "grpc")]
fn the_example_transport_keeps_the_contract_and_carries_an_election() {
    let Some(printed) = output_of(examples::transport::main) else { return };
    assert!(printed.contains("keeps the contract") && printed.contains(" leads\n"), "{printed}");
}

#[test]
fn the_example_nodes_elects_an_exclusive_leader() {
    let Some(printed) = output_of(examples::nodes::main) else { return };
    assert!(printed.contains("leads term 1, and no other node can"), "{printed}");
}
