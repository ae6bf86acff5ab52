//! `hustings sim run`: runs scenario files with `Story::tell`. Lines that begin with `|` are a
//! file's expected output: a run must reproduce them, if any, and `--rewrite` updates them.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use hustings::internal::sim::story::{ParseError, Story};
use serde_json::{Value, json};

use super::Verdict;
use crate::evidence::text_file;
use crate::terminal::output::stderr;

const SCENARIO_MIB_MAX: u64 = 16;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The scenario files.
    #[arg(required = true, value_name = "SCENARIO")]
    stories: Vec<PathBuf>,
    /// Replace the expected output in each file with the actual output.
    #[arg(long)]
    rewrite: bool,
    /// Print only failures.
    #[arg(long, short)]
    quiet: bool,
    /// Print one line of JSON per scenario.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(arguments: &Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    let mut worst = Verdict::Success;
    for file in &arguments.stories {
        let verdict = run_scenario(file, arguments, out)?;
        worst = worst.max(verdict);
    }
    Ok(worst)
}

fn run_scenario(file: &Path, arguments: &Arguments, out: &mut dyn Write) -> io::Result<Verdict> {
    let shown = file.display().to_string();
    let text = &match read_text(file) {
        Ok(text) => text,
        Err(error) => {
            return print_error(&format!(
                "{shown}: {error}. Name a scenario: a text file in UTF-8"
            ));
        }
    };
    if text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#')) {
        return print_error(&format!(
            "{shown} has no commands: begin it with a line such as `nodes a b c`"
        ));
    }
    let result = match Story::parse(&shown, text) {
        Ok(story) => story.tell(),
        Err(error) => return print_error(&annotate_error(&error, text)),
    };

    if !arguments.quiet && !arguments.json {
        if arguments.stories.len() > 1 {
            writeln!(out, "==> {shown}")?;
        }
        write!(out, "{}", result.text)?;
        out.flush()?;
    }

    // `result.text` is the whole scenario with the actual output, so it compares with the file.
    let has_output = text.lines().any(|line| line.starts_with('|'));
    let mut difference = result.difference(text);
    if arguments.rewrite
        && !difference.is_empty()
        && let Err(error) = fs::write(file, &result.text)
    {
        return print_error(&format!("{shown}: {error}"));
    }
    if arguments.rewrite || !has_output {
        difference.clear();
    }

    let differs = !difference.is_empty();
    let holds = result.failures.is_empty() && !differs;
    if !arguments.json {
        result.failures.iter().try_for_each(|failure| writeln!(stderr(), "{shown}: {failure}"))?;
        if differs {
            let legend = "- expected, + actual; --rewrite updates the file";
            writeln!(stderr(), "{shown}: the output differs ({legend}):")?;
        }
        difference.iter().try_for_each(|line| writeln!(stderr(), "{line}"))?;
    } else if !(arguments.quiet && holds) {
        let failures = result.failures.iter().map(|it| json!({ "line": it.line, "text": it.text }));
        let report = json!({
            "file": shown,
            "verdict": if holds { "holds" } else { "failed" },
            "output": result.text,
            "failures": failures.collect::<Value>(),
            "difference": difference,
        });
        writeln!(out, "{report}")?;
        out.flush()?;
    }
    Ok(if holds { Verdict::Success } else { Verdict::Failed })
}

fn read_text(file: &Path) -> io::Result<String> {
    let text = text_file::read(file, SCENARIO_MIB_MAX)?;
    // With CR alone, a first line that is a comment would hide the whole scenario, which then passes.
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Prints an input error. Standard output is already flushed, so the two streams stay in order.
fn print_error(text: &str) -> io::Result<Verdict> {
    writeln!(stderr(), "{text}")?;
    Ok(Verdict::InvalidInput)
}

/// Formats a parse error with its source line, and carets below the invalid word.
fn annotate_error(error: &ParseError, text: &str) -> String {
    let line = text.lines().nth(error.line.saturating_sub(1)).unwrap_or_default();
    let number = error.line.to_string();
    let margin = " ".repeat(number.len());
    // Keep tabs, so that the carets line up with the word.
    let before = line.chars().take(error.column.saturating_sub(1));
    let before: String = before.map(|c| if c == '\t' { '\t' } else { ' ' }).collect();
    let rest: String = line.chars().skip(error.column.saturating_sub(1)).collect();
    let width = if rest.starts_with(&error.found) { error.found.chars().count() } else { 1 };
    format!(
        "{error}\n{margin} |\n{number} | {line}\n{margin} | {before}{}",
        "^".repeat(width.max(1))
    )
}
