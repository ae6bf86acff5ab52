//! The manual's sample outputs are those of the CLI on the stored samples.

use std::process::Command;

use crate::support::samples;

/// Asserts that each block of `page` that begins with `$ hustings` shows that command's output.
fn assert_outputs(page: &str) {
    let samples = samples::path("");
    let blocks: Vec<&str> = page.split("```text\n$ hustings ").skip(1).collect();
    assert!(!blocks.is_empty(), "the page has no sample output");

    for block in blocks {
        let (block, _) = block.split_once("```").expect("the end of the block");
        let (command, shown) = block.split_once('\n').expect("a command line");
        // That sample has the journals of three members of `hustings run`, whose leader is killed.
        let arguments = command.replace("why data ", "why default_timing.journal.gz ");

        let output = Command::new(env!("CARGO_BIN_EXE_hustings"))
            .args(arguments.split_whitespace())
            .current_dir(&samples)
            .output()
            .expect("the CLI starts");

        assert!(output.status.success(), "hustings {command}: {output:?}");
        let printed = String::from_utf8_lossy(&output.stdout);
        assert_eq!(printed.trim(), shown.trim(), "hustings {command}");
    }
}

#[test]
fn the_incidents_page_shows_real_output() {
    assert_outputs(include_str!("../../../../docs/incidents.md"));
}

#[test]
fn the_agents_page_shows_real_output() {
    assert_outputs(include_str!("../../../../docs/agents.md"));
}
