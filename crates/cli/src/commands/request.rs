//! `hustings request`: follows one request through a group of LLM agents.

use std::collections::BTreeSet;
use std::io::{self, Write};

use clap::Args;
use hustings_trace::agents::{self, Act};
use hustings_trace::internal::agents::RequestDetails;
use hustings_trace::internal::printable;

use crate::evidence::agents::{
    SAMPLING_NOTE, json, not_found, note_limit, pluralize, requests_until_end, with_left_out,
};
use crate::evidence::input::{Input, matches_trace_id};
use crate::verdict::{Verdict, reject_input};

/// The first argument may be a trace ID or a task name instead of a file.
#[derive(Debug, Args)]
pub(crate) struct RequestArgs {
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    input: Input,
}

/// Prints the steps of the request that the first argument names, or that `select` prefers.
pub(super) fn run(mut arguments: RequestArgs, out: &mut dyn Write) -> io::Result<Verdict> {
    let trace = arguments.input.take_trace_id();
    let task = if trace.is_none() { arguments.input.take_name() } else { None };
    let (acts, notes) = arguments.input.acts_and_notes(trace).map_err(io::Error::other)?;
    let found = requests_until_end(&acts, &notes);
    let Some(at) = select(&found, &acts, trace, task.as_deref()) else {
        let Some(task) = task else {
            return reject_input(out, &not_found("requests", &acts, &notes));
        };
        let (task, requests) = (printable(&task), pluralize(found.len() as u64, "request"));
        let error = format!("no task {task} found in {requests}, and no such file");
        return reject_input(out, &with_left_out(error, &notes));
    };

    let details = RequestDetails::of(&found, at, &acts, &notes);
    if arguments.json {
        writeln!(out, "{}", json::details(&found[at], &details))?;
    } else {
        writeln!(out, "{details}")?;
        if found[at].acts.iter().any(Act::is_sampled) {
            writeln!(out, "{SAMPLING_NOTE}")?;
        }
        writeln!(out, "Trace: {}", arguments.input.trace_link(found[at].trace))?;
    }
    note_limit(notes.left_out_note(), !arguments.json, out)?;
    Ok(Verdict::Success)
}

/// Returns the position of the newest matching request, preferring those that saw a leader change.
fn select(
    found: &[agents::Request],
    acts: &[Act],
    trace: Option<u128>,
    task: Option<&str>,
) -> Option<usize> {
    let newest = |is_wanted: &dyn Fn(&agents::Request) -> bool| {
        let wanted = (0..found.len()).rev().filter(|at| is_wanted(&found[*at]));
        wanted.max_by_key(|at| (found[*at].resumed > 0, found[*at].from))
    };
    let Some(id) = trace else {
        return newest(&|request| task.is_none_or(|task| request.task.as_deref() == Some(task)));
    };
    // A repeated submission has a trace of its own: select the request that ran its task.
    let in_trace = acts.iter().filter(|act| act.trace == id);
    let tasks: BTreeSet<_> = in_trace.filter_map(|act| act.task.as_ref()).collect();
    newest(&|request| request.acts.iter().any(|act| matches_trace_id(act, id)))
        .or_else(|| newest(&|request| request.task.as_ref().is_some_and(|it| tasks.contains(it))))
}
