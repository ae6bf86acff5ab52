//! Reads the evidence as histories. A `History` is one group's timeline, and an `Era` in it is a
//! term that had a leader.

use std::io::{self, Write};

use clap::Args;
use hustings_trace::internal::MomentInternals;
use hustings_trace::internal::explain::{Histories, History, Moment};

use super::input::{Input, warn};

/// The input and the output format of a report.
#[derive(Debug, Args)]
pub(crate) struct ReportArgs {
    #[command(flatten)]
    pub(crate) input: Input,
    /// Print JSON, one line for each group.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Reads each group's history, without records such as role changes, to save memory. Tracing
/// backends (Jaeger, Tempo) are searched near the trace `around`, if it is given.
pub(crate) fn read_lean_histories(
    input: &Input,
    around: Option<u128>,
) -> Result<Vec<History>, String> {
    let mut histories = Histories::lean();
    // Skip heartbeat gaps, so that all sources report alike: the Jaeger search here omits them.
    input.histories(around, &mut histories, |histories, record| match record.fact {
        hustings_trace::Fact::HeartbeatGap { .. } => {}
        _ => histories.add(record),
    })?;
    finish_histories(input, histories)
}

pub(crate) fn read_full_histories(input: &Input) -> Result<Vec<History>, String> {
    let mut histories = Histories::default();
    input.all_events(&mut histories)?;
    finish_histories(input, histories)
}

pub(crate) fn finish_histories(
    input: &Input,
    histories: Histories,
) -> Result<Vec<History>, String> {
    let found = histories.finish();
    if !found.is_empty() {
        return Ok(found);
    }

    let error = if input.has_window() {
        "no election event is in this time, once the members' clocks are corrected: widen --since and --until"
    } else {
        "the input has no hustings events with a time: pass the members' journals or spans"
    };
    Err(error.to_owned())
}

/// Says which records were left out: at the end of a text report, or else as a warning.
pub(crate) fn note_left_out(
    history: &History,
    is_json: bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    let Some(note) = history.left_out_note() else { return Ok(()) };
    if is_json {
        warn(&format!("{}: {note}", group_name(history)));
        return Ok(());
    }
    writeln!(out, "Note: {}: {note}.", group_name(history))
}

pub(crate) fn group_name(history: &History) -> String {
    format!("{}/{}", history.cluster, history.group)
}

pub(crate) fn group_key(history: &History) -> Option<(&str, &str)> {
    Some((&history.cluster, history.plain_group()))
}

/// Returns the name that the members know for the group that a report labels `label`.
pub(crate) fn plain_group<'h>(histories: &'h [History], cluster: &str, label: &'h str) -> &'h str {
    let history = histories.iter().find(|it| it.cluster == cluster && it.group == label);
    history.map_or(label, |history| history.plain_group())
}

pub(crate) fn spans_days(histories: &[History]) -> bool {
    let ends = histories.iter().flat_map(|history| <[Moment; 2]>::from(history.span()));
    ends.clone().min().map(|at| at.date()) != ends.max().map(|at| at.date())
}

/// Returns the group's name for a heading, which says if the cluster has been replaced.
pub(crate) fn heading(history: &History) -> String {
    let replaced = history.replaced_at().map(|at| format!(" (replaced at {at} UTC)"));
    group_name(history) + &replaced.unwrap_or_default()
}
