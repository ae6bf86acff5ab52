//! `hustings who`: counts the votes of a term.

mod cast_votes;

use std::io::{self, Write};

use clap::Args;
use hustings_trace::internal::{BallotCast, Ballots};
use hustings_trace::{Checker, Name};
use serde_json::{Value, json};

use crate::evidence::input::Input;
use crate::terminal::output::stderr;
use crate::verdict::{Verdict, reject_input};

use cast_votes::CastVotes;

#[derive(Debug, Args)]
pub(crate) struct Who {
    #[command(flatten)]
    input: Input,
    /// The term whose votes to count [default: the newest election of each group].
    #[arg(long, value_name = "N")]
    term: Option<u64>,
    /// Print one line of JSON per group that has votes in the term.
    #[arg(long)]
    json: bool,
}

/// Prints each group's votes in one term. Succeeds if they elect exactly one leader in each group.
pub(crate) fn run(arguments: &Who, out: &mut dyn Write) -> io::Result<Verdict> {
    let mut checker = Checker::new();
    let mut cast = CastVotes::new(arguments.term);
    let read = arguments.input.records(None, &mut |record| {
        checker.add(&record);
        cast.add(&record);
    });
    if let Err(reason) = read {
        return reject_input(out, &reason);
    }

    let ballots = cast.ballots(&checker);
    if ballots.is_empty() {
        let to: &mut dyn Write = if arguments.json { &mut stderr() } else { out };
        let term = arguments.term.map(|term| format!(" for term {term}")).unwrap_or_default();
        writeln!(to, "no votes{term} found in the input")?;
    }
    for ballots in &ballots {
        match arguments.json {
            true => {
                let scope = Some((&*ballots.cluster, &*ballots.plain_group));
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
    let Ballots { cluster, group, term, votes, voters, elected, claimed, .. } = ballots;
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
