//! `hustings check` verifies the safety rules, and `hustings who` counts the votes of a term.
//!
//! `Input` (`input.rs`) reads the journals and traces, and the library's `tools/trace/check.rs` judges
//! them.

use std::io::{self, Write};

use clap::{Args, ValueEnum};
use hustings::trace::{BallotCast, Ballots, Checker, Format, Name, Outcome, Overall};
use serde_json::{Value, json};

use super::input::Input;
use super::output::stderr;
use super::{Verdict, reject_input};

mod uncounted;

use uncounted::CastVotes;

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

#[derive(Debug, Args)]
pub(crate) struct Who {
    #[command(flatten)]
    input: Input,
    /// The term whose votes to count.
    #[arg(long, value_name = "N")]
    term: u64,
    /// Print one line of JSON per group that has votes in the term.
    #[arg(long)]
    json: bool,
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
            outcome.write(format, strict, &mut text)?;
            let mut report: Value = serde_json::from_slice(&text)?;

            // The library's verdict does not know of missing journals.
            report["verdict"] = overall.code().into();
            writeln!(out, "{}", input.with_missing(None, report))?;
        }
        Format::Junit | Format::Github => {
            outcome.write(format, strict, out)?;
            input.warn_of_missing();
        }
    }

    Ok(match overall {
        Overall::Holds => Verdict::Success,
        Overall::Violated => Verdict::Failed,
        Overall::Unprovable => Verdict::Inconclusive,
    })
}

/// Prints each group's votes in one term. Succeeds if they elect exactly one leader in each group.
pub(crate) fn who(arguments: &Who, out: &mut dyn Write) -> io::Result<Verdict> {
    let term = arguments.term;
    let mut checker = Checker::new();
    let mut cast = CastVotes::new(term);
    let read = arguments.input.records(None, &mut |record| {
        checker.add(&record);
        cast.add(&record);
    });
    if let Err(reason) = read {
        return reject_input(out, &reason);
    }

    let ballots = checker.ballots(term);
    if ballots.is_empty() {
        let to: &mut dyn Write = if arguments.json { &mut stderr() } else { out };
        writeln!(to, "no votes for term {term} found in the input")?;
    }
    for ballots in &ballots {
        match arguments.json {
            true => {
                let scope = Some((&*ballots.cluster, &*ballots.group));
                writeln!(out, "{}", arguments.input.with_missing(scope, ballots_json(ballots)))?;
            }
            false => {
                write!(out, "{ballots}")?;
                cast.write_uncounted(ballots, out)?;
            }
        }
    }
    if !arguments.json {
        arguments.input.note_missing(None, out)?;
    } else if ballots.is_empty() {
        arguments.input.warn_of_missing();
    }

    let verdict_of = |ballots: &Ballots| match ballots.elected.len() {
        0 => Verdict::Inconclusive,
        1 => Verdict::Success,
        _ => Verdict::Failed,
    };
    let verdicts: Vec<Verdict> = ballots.iter().map(verdict_of).collect();
    let any_is = |verdict| verdicts.contains(&verdict);
    Ok(match () {
        () if any_is(Verdict::Failed) => Verdict::Failed,
        () if any_is(Verdict::Inconclusive) || verdicts.is_empty() => Verdict::Inconclusive,
        () => Verdict::Success,
    })
}

/// `elected` have a quorum of the known votes, and `claimed` were recorded as leading. A vote is
/// `confirmed` if the voter recorded it, and not only the candidate.
fn ballots_json(ballots: &Ballots) -> Value {
    let Ballots { cluster, group, term, votes, voters, elected, claimed } = ballots;
    let names = |names: &[Name]| names.iter().map(|name| &**name).collect::<Value>();
    let vote = |vote: &BallotCast| {
        json!({
            "voter": &*vote.voter,
            "candidate": &*vote.candidate,
            "confirmed": vote.confirmed,
            "source": vote.source.as_ref().map(ToString::to_string),
        })
    };
    json!({
        "cluster": &**cluster,
        "group": &**group,
        "term": term,
        "voters": voters,
        "elected": names(elected),
        "claimed": names(claimed),
        "votes": votes.iter().map(vote).collect::<Value>(),
    })
}
