//! `hustings check` and `hustings who`.

use std::io::{self, Write};

use clap::{Args, ValueEnum};
use hustings::trace::{BallotCast, Ballots, Checker, Format, Name, Outcome, Overall};
use serde_json::{Value, json};

use super::input::Input;
use super::output::stderr;
use super::{Verdict, unusable};

const EXAMPLES: &str = "\
Give the files of all members: who is missing cannot testify.

Exit status: 0 if every rule held that the trace can show, 1 if one was
violated, 2 if evidence is missing or a file cannot be read.

Examples:
  hustings check data/*/journal
  hustings check --tempo http://tempo:3200 --cluster planner --since 1d
  hustings check --format junit *.journal > rules.xml";

const EXAMPLES_WHO: &str = "\
Exit status: 0 if one member has a quorum of the votes, 1 if two have, 2 if no
quorum is in these files.

Examples:
  hustings who --term 7 data/*/journal";

/// What to judge.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Check {
    #[command(flatten)]
    input: Input,
    /// How the result is printed.
    #[arg(long, value_enum, default_value = "text")]
    format: Told,
    /// Print one JSON object: the same as --format json.
    #[arg(long, conflicts_with = "format")]
    json: bool,
}

/// For whom the result is.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum Told {
    /// People.
    Text,
    /// Programs: one object.
    Json,
    /// Whatever shows the results of tests.
    Junit,
    /// The page of a GitHub action.
    Github,
}

/// Whose votes to count.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES_WHO)]
pub(crate) struct Who {
    #[command(flatten)]
    input: Input,
    /// The term.
    #[arg(long, value_name = "N")]
    term: u64,
    /// Print JSON, one line for each group that has votes in the term.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(arguments: &Check, out: &mut dyn Write) -> io::Result<Verdict> {
    let strict = arguments.input.strict;
    let mut told = Ok(());
    let outcome = Outcome::of(|each| told = arguments.input.read(None, each));
    if let Err(reason) = told {
        return unusable(out, &reason);
    }
    let format = match arguments.format {
        Told::Text if arguments.json => Format::Json,
        Told::Text => Format::Text,
        Told::Json => Format::Json,
        Told::Junit => Format::Junit,
        Told::Github => Format::Github,
    };
    outcome.write(format, strict, out)?;
    Ok(match outcome.overall(strict) {
        Overall::Holds => Verdict::Held,
        Overall::Violated => Verdict::Failed,
        Overall::Unprovable => Verdict::Unproven,
    })
}

pub(crate) fn who(arguments: &Who, out: &mut dyn Write) -> io::Result<Verdict> {
    let mut checker = Checker::new();
    if let Err(reason) = arguments.input.records(None, &mut |record| checker.add(&record)) {
        return unusable(out, &reason);
    }
    let term = arguments.term;
    let ballots = checker.ballots(term);
    if ballots.is_empty() {
        let to: &mut dyn Write = if arguments.json { &mut stderr() } else { out };
        writeln!(to, "T{term}: no votes are in these files")?;
    }
    for ballots in &ballots {
        match arguments.json {
            true => writeln!(out, "{}", ballots_json(ballots))?,
            false => write!(out, "{ballots}")?,
        }
    }
    let leaders = |ballots: &Ballots| match ballots.elected.len() {
        0 => Verdict::Unproven,
        1 => Verdict::Held,
        _ => Verdict::Failed,
    };
    let verdicts: Vec<Verdict> = ballots.iter().map(leaders).collect();
    let is = |verdict| verdicts.contains(&verdict);
    Ok(match () {
        () if is(Verdict::Failed) => Verdict::Failed,
        () if is(Verdict::Unproven) || verdicts.is_empty() => Verdict::Unproven,
        () => Verdict::Held,
    })
}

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
