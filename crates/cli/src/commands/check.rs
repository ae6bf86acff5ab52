//! `hustings check`: verifies the safety rules.
//!
//! `Input` reads the journals and traces, and the `Checker` of `hustings-trace` judges them.

use std::io::{self, Write};

use clap::{Args, ValueEnum};
use hustings_trace::internal::Format;
use hustings_trace::{Outcome, Overall};
use serde_json::Value;

use crate::evidence::input::Input;
use crate::verdict::{Verdict, reject_input};

#[derive(Debug, Args)]
pub(crate) struct Check {
    #[command(flatten)]
    input: Input,
    /// The output format.
    #[arg(long, value_enum, default_value = "text")]
    format: OutputFormat,
    /// Print one JSON object: the same as --format json.
    #[arg(long, conflicts_with = "format")]
    json: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum OutputFormat {
    /// Plain text.
    Text,
    /// One JSON object.
    Json,
    /// JUnit XML, for CI test reports.
    Junit,
    /// Annotations for GitHub Actions.
    Github,
}

pub(crate) fn run(arguments: &Check, out: &mut dyn Write) -> io::Result<Verdict> {
    let (input, strict) = (&arguments.input, arguments.input.strict);
    let mut read_result = Ok(());
    let outcome = Outcome::of(|each| read_result = input.read(None, each));
    if let Err(reason) = read_result {
        return reject_input(out, &reason);
    }

    let format = match arguments.format {
        OutputFormat::Text if arguments.json => Format::Json,
        OutputFormat::Text => Format::Text,
        OutputFormat::Json => Format::Json,
        OutputFormat::Junit => Format::Junit,
        OutputFormat::Github => Format::Github,
    };

    // A missing journal could hold a violation, so `--strict` does not pass without it.
    let overall = match outcome.overall(strict) {
        Overall::Holds if strict && !input.missing(None).is_empty() => Overall::Unprovable,
        overall => overall,
    };

    match format {
        Format::Text => {
            write!(out, "{outcome}")?;
            input.note_missing(None, out)?;
            writeln!(out, "\n{overall}")?;
        }
        Format::Json => {
            let mut text = Vec::new();
            format.write(&outcome, strict, &mut text)?;
            let mut report: Value = serde_json::from_slice(&text)?;

            // The checker's verdict does not know of missing journals.
            report["verdict"] = overall.code().into();
            writeln!(out, "{}", input.with_missing(None, report))?;
        }
        Format::Junit | Format::Github => {
            format.write(&outcome, strict, out)?;
            input.warn_of_missing();
        }
    }

    Ok(match overall {
        Overall::Holds => Verdict::Success,
        Overall::Violated => Verdict::Failed,
        Overall::Unprovable => Verdict::Inconclusive,
    })
}
