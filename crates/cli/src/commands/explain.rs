//! `hustings explain`: reviews an incident of each group. `why` prints the same review in brief.

mod arguments;

use std::io::{self, Write};

use clap::Args;
use hustings_trace::internal::explain::{self as trace, History, Moment, Review, Status, Wanted};

use crate::evidence::histories::{
    ReportArgs, group_name, note_left_out, plain_group, read_lean_histories,
};
use crate::evidence::input::warn;
use crate::terminal::text::{fitted, is_taller_than_terminal};
use crate::verdict::Verdict;

/// The arguments that select an incident.
#[derive(Debug, Args)]
pub(crate) struct Explain {
    /// Explain the incident that led to this term.
    #[arg(long, value_name = "N", conflicts_with = "at")]
    term: Option<u64>,
    /// Explain the incident at this time, in UTC: 2026-12-20T08:18:37Z, or 08:18.
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    #[command(flatten)]
    asked: ReportArgs,
}

pub(super) fn run(arguments: Explain, out: &mut dyn Write) -> io::Result<Verdict> {
    print(arguments, false, out)
}

/// Parses `--at`. A time without a date is taken relative to the newest event.
fn parse_moment(text: &str, histories: &[History]) -> Result<Moment, String> {
    let newest = histories.iter().map(|history| history.span().1).max();
    Moment::parse(text, newest.unwrap_or_default())
}

/// Prints each group's review of the selected incident: `why` if `brief`, or else `explain`.
pub(super) fn print(
    mut arguments: Explain,
    brief: bool,
    out: &mut dyn Write,
) -> io::Result<Verdict> {
    let trace = arguments.asked.input.take_trace_id();
    let mut histories =
        read_lean_histories(&arguments.asked.input, trace).map_err(io::Error::other)?;
    let wanted = match (trace, arguments.term, &arguments.at) {
        (Some(id), ..) => Wanted::Trace(id),
        (_, Some(term), _) => Wanted::Term(term),
        (.., Some(at)) => Wanted::At(parse_moment(at, &histories).map_err(io::Error::other)?),
        _ => Wanted::Newest,
    };
    let replaced = take_replaced(&mut histories, wanted);
    let mut explained = explain_each(&histories, wanted).map_err(io::Error::other)?;
    // Print the newest incident last, next to the shell prompt.
    explained.sort_by_key(|review| {
        let is_own = |it: &&History| (&it.cluster, &it.group) == (&review.cluster, &review.group);
        let replaced_at = histories.iter().find(is_own).and_then(History::replaced_at);
        (replaced_at.is_some(), review.explanation.as_ref().map(|explanation| explanation.from))
    });

    // The commands that a report suggests repeat the user's own input arguments.
    let input = &arguments.asked.input;
    let typed = std::env::args_os().skip(1).map(|argument| argument.to_string_lossy().into_owned());
    let evidence = arguments::of_evidence(typed, trace);

    let mut printed = String::new();
    for (at, review) in explained.iter_mut().enumerate() {
        review.set_arguments(&evidence);
        review.observed_until(input.observed_until());
        let (cluster, group) = (review.cluster.clone(), review.group.clone());
        review.set_target(input.target(&cluster, &group).unwrap_or_default());
        let scope = Some((&*cluster, plain_group(&histories, &cluster, &group)));
        let missing = input.missing(scope);
        review.note_missing_journals(missing.iter().map(|it| (it.node(), it.to_string())));

        if arguments.asked.json {
            writeln!(out, "{}", input.with_missing(scope, review.to_json()))?;
            continue;
        }
        let gap = if at > 0 { "\n" } else { "" };
        let text = if brief { review.brief() } else { review.to_string() };
        writeln!(out, "{gap}{}", fitted(&text))?;
        printed += &format!("{gap}{text}\n");
        if review.explanation.is_none() {
            input.note_missing(scope, out)?;
        }
        if let Some(trace) = review.explanation.as_ref().and_then(|explanation| explanation.trace) {
            writeln!(out, "Trace: {}", input.trace_link(trace))?;
        }
    }

    for history in &replaced {
        let note = format!(
            "an earlier cluster {} ran until {} UTC, and was replaced; --at explains its incidents",
            group_name(history),
            history.span().1
        );
        match arguments.asked.json {
            true => warn(&note),
            false => writeln!(out, "{}", fitted(&format!("Note: {note}.")))?,
        }
    }

    // An explanation has this note among its own.
    for history in &histories {
        let mut explanations = explained.iter().flat_map(|review| &review.explanation);
        if !explanations.any(|it| (&it.cluster, &it.group) == (&history.cluster, &history.group)) {
            note_left_out(history, arguments.asked.json, out)?;
        }
    }

    // The notes below a report, and the prompt, take rows too.
    if is_taller_than_terminal(&(printed + "\n\n\n")) && !arguments.asked.json {
        explained.sort_by_key(|review| review.state.status != Status::Healthy);
        let verdicts = Vec::from_iter(explained.iter().map(Review::verdict_line));
        writeln!(out, "\n{}", fitted(&verdicts.join("\n")))?;
    }
    Ok(Verdict::Success)
}

/// Takes out the clusters that had been replaced by the wanted time, which by default is now.
fn take_replaced(histories: &mut Vec<History>, wanted: Wanted) -> Vec<History> {
    let is_outdated = |history: &mut History| match (history.replaced_at(), wanted) {
        (Some(replaced), Wanted::At(at)) => replaced <= at,
        (replaced, wanted) => replaced.is_some() && wanted == Wanted::Newest,
    };
    let replaced = histories.extract_if(.., is_outdated).collect();

    // At a time before the replacement, the newer cluster has nothing to explain.
    if let Wanted::At(_) = wanted {
        let takeovers = Vec::from_iter(histories.iter().filter_map(History::replaced_at));
        histories.retain(|it| it.eras().first().is_none_or(|era| !takeovers.contains(&era.since)));
    }
    replaced
}

/// Reviews the wanted incident in each group. Fails only if no group has it.
fn explain_each(histories: &[History], wanted: Wanted) -> Result<Vec<Review>, String> {
    let (mut explained, mut reasons) = (Vec::new(), Vec::new());
    for history in histories {
        match trace::review(history, wanted) {
            Ok(review) => explained.push(review),
            Err(reason) => reasons.extend([reason].into_iter().chain(history.left_out_note())),
        }
    }
    if explained.is_empty() { Err(reasons.join("\n")) } else { Ok(explained) }
}
