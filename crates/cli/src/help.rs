//! Adds command groups, examples and exit codes to the `--help` that clap generates.

mod jobs;
mod table;

use std::fmt::Write as _;

use clap::Command;

use table::{AGENTS, GROUPS};

const SPAN_FILES: &str = "\
OTLP files (JSON or protobuf), Jaeger or Tempo downloads, or container logs with
any of these. Directories, gzip, zstd and tar work too; - is stdin";

const FOOTER: &str = "\
Without an address, a command asks the members in HUSTINGS_PEERS, and takes HUSTINGS_TLS for --tls.

Exit status:
  0  success
  1  a check failed, the cluster is unhealthy, or a command was not carried out
  2  invalid arguments, unreadable input, or missing evidence

`hustings COMMAND --help` shows a command's flags, examples and exact exit codes.";

/// The end of `run -h`, which has to fit a screen of 24 lines.
const RUN_SUMMARY: &str = "\
Examples:
  hustings run --single --volatile -- python3 worker.py
  hustings run --id a --listen 127.0.0.1:7301 --data data/a \\
    --peer b=127.0.0.1:7302 --peer c=127.0.0.1:7303 -- python3 worker.py

`hustings run --help` shows all flags, the command's variables and the exit codes.";

// The exit codes that `table.rs` and `jobs.rs` share.
const INVALID_OR_TLS: (u8, &str) = (2, "invalid arguments or unusable --tls files");
const NOT_DONE: (u8, &str) =
    (1, "refused, not delivered, or the outcome is unknown; the error says which");

struct Entry {
    /// The command's path without `hustings`, such as `sim run`. A subcommand follows its parent.
    name: &'static str,
    /// The line in `hustings --help`. Empty for a subcommand, which its parent lists.
    summary: &'static str,
    notes: &'static str,
    /// Pairs of a command line without `hustings`, and an optional explanation.
    examples: &'static [(&'static str, &'static str)],
    /// Each exit code, with its meaning.
    exits: &'static [(u8, &'static str)],
}

/// Adds the help texts in `help/table.rs` to the command `hustings` and to each command below it.
pub(crate) fn apply(root: Command) -> Command {
    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (heading, entries) in GROUPS {
        let _ = writeln!(template, "\n{heading}:");
        for entry in entries.iter().filter(|entry| !entry.name.contains(' ')) {
            let _ = writeln!(template, "  {:<15}{}", entry.name, entry.summary);
        }
    }

    let root = root.help_template(template + "\nOptions:\n{options}{after-help}");
    let root = entries().fold(root.after_help(FOOTER), |root, entry| add(root, entry.name, entry));
    let root = root.mut_subcommand("run", with_run_summary);
    AGENTS.iter().fold(root, |root, entry| root.mut_subcommand(entry.name, without_members))
}

/// Leaves the notes and exit codes of `run` to `--help`.
fn with_run_summary(run: Command) -> Command {
    let full = run.get_after_help().cloned().unwrap_or_default();
    run.after_long_help(full).after_help(RUN_SUMMARY)
}

/// Hides the flags for querying running members, which serve no agent spans.
fn without_members(command: Command) -> Command {
    command.mut_args(|argument| match argument.get_id().as_str() {
        "timeout" | "tls" => argument.hide(true),
        "files" => argument.help(SPAN_FILES),
        _ => argument,
    })
}

fn entries() -> impl Iterator<Item = &'static Entry> {
    GROUPS.iter().flat_map(|(_, entries)| *entries)
}

/// Attaches the entry's text to the subcommand at `path` below `parent`.
fn add(parent: Command, path: &str, entry: &Entry) -> Command {
    match path.split_once(' ') {
        Some((name, rest)) => parent.mut_subcommand(name, |command| add(command, rest, entry)),
        None => parent.mut_subcommand(path, |command| command.after_help(entry.text())),
    }
}

impl Entry {
    fn text(&self) -> String {
        let gap = if self.notes.is_empty() { "" } else { "\n\n" };
        let mut text = format!("{}{gap}Examples:", self.notes);
        for (line, purpose) in self.examples {
            let _ = write!(text, "\n  hustings {line}");
            if !purpose.is_empty() {
                let _ = write!(text, "\n      {purpose}");
            }
        }
        text += "\n\nExit status:";
        let width = self.exits.iter().map(|(code, _)| code.to_string().len()).max().unwrap_or(1);
        for (code, meaning) in self.exits {
            let _ = write!(text, "\n  {code:<width$}  {meaning}");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn paths(command: &Command) -> BTreeSet<String> {
        let with_children = |child: &Command| {
            let name = child.get_name();
            let below = paths(child).into_iter().map(|path| format!("{name} {path}"));
            below.chain([name.to_owned()]).collect::<Vec<_>>()
        };
        command.get_subcommands().flat_map(with_children).collect()
    }

    /// Parses a shell line up to its first pipe, redirection or comment. Returns the command's path.
    fn parse(line: &str) -> String {
        let words = line.split('"').enumerate().flat_map(|(at, part)| match at % 2 {
            0 => part.split_whitespace().filter(|word| *word != "\\").collect(),
            _ => vec![part],
        });
        let words = words.take_while(|word| !["|", ">", "#"].contains(word));
        let matches = crate::command().try_get_matches_from(words);
        let matches = matches.unwrap_or_else(|error| panic!("{line}\n{error}"));
        let path = std::iter::successors(matches.subcommand(), |(_, below)| below.subcommand());
        path.map(|(name, _)| name).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let mut listed: Vec<&str> = entries().map(|entry| entry.name).collect();
        listed.sort_unstable();
        assert_eq!(listed, Vec::from_iter(paths(&crate::command())));
        for entry in entries() {
            assert_eq!(entry.summary.is_empty(), entry.name.contains(' '), "{}", entry.name);
        }
    }

    #[test]
    fn every_example_parses_as_its_own_command() {
        for entry in entries() {
            assert!(!entry.examples.is_empty(), "{}", entry.name);
            for (line, _) in entry.examples {
                let parsed = parse(&format!("hustings {line}")) + " ";
                assert!(parsed.starts_with(&format!("{} ", entry.name)), "{line}");
            }
        }
    }

    #[test]
    fn the_examples_of_the_manual_parse() {
        let lines = include_str!("../../../docs/cli.md").lines();
        let examples = lines.filter(|line| line.starts_with("hustings "));
        let shown: BTreeSet<String> = examples.map(parse).collect();
        assert!(shown.contains("status"), "{shown:?}");
    }

    #[test]
    fn the_overview_and_the_notes_fit_100_columns() {
        let overview = crate::command().render_help().to_string();
        for text in entries().map(Entry::text).chain([overview]) {
            for line in text.lines() {
                assert!(line.chars().count() <= 100, "{line}");
            }
        }
    }
}
