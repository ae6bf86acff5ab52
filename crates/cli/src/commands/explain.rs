//! `hustings explain`: reviews an incident of each group. `why` prints the same review in brief.

mod arguments;

use std::io::{self, Write};

use clap::Args;
use hustings_trace::internal::explain::{
    self as trace, Explanation, History, Moment, Review, Status, Wanted,
};

use crate::evidence::histories::{
    ReportArgs, group_name, note_left_out, plain_group, read_lean_histories,
};
use crate::evidence::input::{Input, parse_past, warn};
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
    parse_past(text, newest.unwrap_or_default())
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

    for review in &mut explained {
        review.set_arguments(&evidence);
        review.observed_until(input.observed_until());
        let (cluster, group) = (review.cluster.clone(), review.group.clone());
        review.set_target(input.target(&cluster, &group).unwrap_or_default());
        let missing = input.missing(Some((&cluster, plain_group(&histories, &cluster, &group))));
        review.note_missing_journals(missing.iter().map(|it| (it.node(), it.to_string())));
    }

    let reports =
        Reports { input, histories: &histories, replaced: &replaced, explained: &explained };
    match arguments.asked.json {
        true => reports.print_json(out)?,
        false => write!(out, "{}", fitted(&reports.text(brief)?))?,
    }
    Ok(Verdict::Success)
}

/// The review of each group, and what else the command has read.
struct Reports<'a> {
    input: &'a Input,
    histories: &'a [History],
    /// The clusters that others have replaced.
    replaced: &'a [History],
    explained: &'a [Review],
}

impl Reports<'_> {
    fn print_json(&self, out: &mut dyn Write) -> io::Result<()> {
        for review in self.explained {
            writeln!(out, "{}", self.input.with_missing(self.scope(review), review.to_json()))?;
        }
        self.replaced.iter().for_each(|history| warn(&replacement_note(history)));
        self.note_left_out(true, out)
    }

    fn text(&self, brief: bool) -> io::Result<String> {
        // The brief report of a single group ends with its remedies, after any notes.
        let mut out = Vec::new();
        let mut last_remedies = String::new();
        for (at, review) in self.explained.iter().enumerate() {
            let gap = if at > 0 { "\n" } else { "" };
            writeln!(out, "{gap}{}", if brief { review.summary() } else { review.to_string() })?;
            self.print_sources(review, &mut out)?;

            let remedies = if brief { review.remedies() } else { String::new() };
            match self.explained.len() {
                _ if remedies.is_empty() => {}
                1 => last_remedies = remedies + "\n",
                _ => writeln!(out, "{remedies}")?,
            }
        }

        for history in self.replaced {
            writeln!(out, "Note: {}.", replacement_note(history))?;
        }
        self.note_left_out(false, &mut out)?;

        // If the first lines scroll off, the verdicts come again. The prompt takes a row too.
        let mut text = String::from_utf8_lossy(&out).into_owned();
        if is_taller_than_terminal(&format!("{text}{last_remedies}\n")) {
            let mut reviews = Vec::from_iter(self.explained);
            reviews.sort_by_key(|review| review.state.status != Status::Healthy);
            let verdicts = Vec::from_iter(reviews.into_iter().map(Review::verdict_line));
            text += &format!("\n{}\n", verdicts.join("\n"));
        }
        Ok(text + &last_remedies)
    }

    /// Prints the journals that are missing, unless the review has them, and the link to the trace.
    fn print_sources(&self, review: &Review, out: &mut dyn Write) -> io::Result<()> {
        match &review.explanation {
            None => self.input.note_missing(self.scope(review), out),
            Some(Explanation { trace: Some(trace), .. }) => {
                writeln!(out, "Trace: {}", self.input.trace_link(*trace))
            }
            Some(_) => Ok(()),
        }
    }

    /// An explanation has this note among its own.
    fn note_left_out(&self, is_json: bool, out: &mut dyn Write) -> io::Result<()> {
        for history in self.histories {
            let mut explanations = self.explained.iter().flat_map(|review| &review.explanation);
            if !explanations
                .any(|it| (&it.cluster, &it.group) == (&history.cluster, &history.group))
            {
                note_left_out(history, is_json, out)?;
            }
        }
        Ok(())
    }

    fn scope<'r>(&'r self, review: &'r Review) -> Option<(&'r str, &'r str)> {
        Some((&review.cluster, plain_group(self.histories, &review.cluster, &review.group)))
    }
}

fn replacement_note(history: &History) -> String {
    format!(
        "an earlier cluster {} ran until {} UTC, and was replaced; --at explains its incidents",
        group_name(history),
        history.span().1
    )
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
