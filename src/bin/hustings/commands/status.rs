//! `hustings status`: prints each group's leader, verdict, members and problems.

mod jobs;
mod members;
mod notes;
#[cfg(test)]
mod tests;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use clap::Args;
use hustings::NodeId;
use hustings::status::Status;
use hustings::trace::printable;
use serde::Serialize;
use serde_json::Value;

use crate::cluster::health::partial::{Contact, contact};
use crate::cluster::health::{Health, Problem};
use crate::cluster::summary::{election_summary, headline, last_election, partial};
use crate::cluster::survey::{ConnectionArgs, Group, PartialView, Survey, Surveyor, format_age};
use crate::terminal::table::table;
use crate::verdict::Verdict;

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// The HOST:PORT of one or more members, as in the peer list.
    #[arg(value_name = "ADDRESS", required = true)]
    addresses: Vec<String>,
    /// Print one line of JSON per member.
    #[arg(long)]
    json: bool,
    /// Also show recent elections, with each vote and its reason.
    #[arg(long)]
    elections: bool,
    /// Contact only the given addresses, and show their view of the other members.
    #[arg(long)]
    alone: bool,
    #[command(flatten)]
    reach: ConnectionArgs,
}

pub(crate) async fn run(arguments: StatusArgs, out: &mut dyn Write) -> io::Result<Verdict> {
    let StatusArgs { addresses, json, elections, alone, reach } = arguments;
    let security = reach.security().map_err(io::Error::other)?;
    let survey = Surveyor::new(&addresses, &security, reach.timeout(), alone).survey().await;
    if json {
        print_json(&survey, out)?;
    } else {
        print(&survey, elections, out)?;
    }

    let any_group_is =
        |verdict| survey.groups.values().any(|group| group_verdict(group) == verdict);
    Ok(if !survey.unanswered.is_empty() || any_group_is(Verdict::Failed) {
        Verdict::Failed
    } else if any_group_is(Verdict::Inconclusive) {
        Verdict::Inconclusive
    } else {
        Verdict::Success
    })
}

/// Prints a line for each status, and then for each member or address that gave none.
fn print_json(survey: &Survey, out: &mut dyn Write) -> io::Result<()> {
    #[derive(Serialize)]
    struct Line<'a> {
        #[serde(flatten)]
        status: &'a Status,
        group_verdict: &'a Value,
    }

    for group in survey.groups.values() {
        let group_verdict = &Health::of(group).to_json();
        for status in group.statuses.values() {
            writeln!(out, "{}", serde_json::to_string(&Line { status, group_verdict })?)?;
        }
    }
    for group in survey.groups.values().filter(|group| group.partial.is_some()) {
        for node in group.absent() {
            writeln!(out, "{}", members::to_json(group, node))?;
        }
    }

    let direct = survey.groups.values().filter(|group| group.partial.is_none());
    let unreachable = direct.flat_map(|group| group.unreachable.values());
    for (address, error) in unreachable.chain(&survey.unanswered) {
        let row = BTreeMap::from([("address", address.clone()), ("error", error.to_string())]);
        writeln!(out, "{}", serde_json::to_string(&row)?)?;
    }
    Ok(())
}

pub(crate) fn print(survey: &Survey, elections: bool, out: &mut dyn Write) -> io::Result<()> {
    let mut remedies = BTreeSet::new();
    for (name, group) in &survey.groups {
        let mut health = Health::of(group);
        for problem in &mut health.problems {
            problem.remedy.take_if(|remedy| !remedies.insert(remedy.clone()));
        }

        writeln!(out, "{}: {}", printable(name), headline(group))?;
        writeln!(out, "  {health}")?;
        for sentence in health.progress().into_iter().chain(last_election(group)) {
            writeln!(out, "  {sentence}")?;
        }
        if let Some(id) = group.reporter().and_then(|status| status.election_trace_id.as_deref()) {
            writeln!(out, "  trace of the election: {}", printable(id))?;
        }
        let pace = group.reporter().and_then(|status| status.heartbeat_ms.zip(status.promise_ms));
        if let Some((heartbeat, promise)) = pace.filter(|_| !group.is_single()) {
            writeln!(out, "  heartbeats every {heartbeat} ms, lease {promise} ms")?;
        }
        let answers = group.statuses.values();
        let expiries = answers.filter_map(|it| Some((it.certificate_remaining_ms?, &it.node)));
        if let Some((ms, node)) = expiries.min() {
            writeln!(out, "  first certificate expiry: {node}, {} left", format_age(ms))?;
        }
        for line in voters::describe(group) {
            writeln!(out, "  {line}")?;
        }
        writeln!(out)?;
        table(&members::rows(group), out)?;
        jobs::print(group, out)?;

        let problems = health.problems.iter().map(Problem::to_string);
        let notes = partial::note(group).into_iter().chain(problems);
        for problem in notes.chain(notes::of_work(group)).chain(notes::missing_traces(group)) {
            writeln!(out, "\n{problem}")?;
        }

        if elections && let Some(status) = group.reporter() {
            for election in &status.elections {
                write!(out, "\n{} ago, seen by {}: ", format_age(election.ago_ms), status.node)?;
                let steps = election.told.trim_end().lines().skip(1);
                for line in [&*election_summary(group, election)].into_iter().chain(steps) {
                    writeln!(out, "{}", printable(line))?;
                }
            }
        }
        writeln!(out)?;
    }
    for (address, error) in &survey.unanswered {
        writeln!(out, "{}", printable(&format!("{address}: {error}")))?;
    }
    Ok(())
}

/// A group fails if a problem blocks a rollout. It is inconclusive if, behind a forwarded port, the
/// state of some member cannot be learned.
fn group_verdict(group: &Group) -> Verdict {
    let absent = group.absent();
    let is_unknown = |node: &&NodeId| contact(group, node) == Contact::Unknown;
    match group.partial {
        _ if Health::of(group).blocks_rollout() => Verdict::Failed,
        Some(PartialView::Forwarded) if absent.iter().any(is_unknown) => Verdict::Inconclusive,
        _ => Verdict::Success,
    }
}
