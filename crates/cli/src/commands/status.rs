//! `hustings status`: prints each group's leader, verdict, members and problems.

mod jobs;
mod members;
mod notes;
#[cfg(test)]
mod tests;
mod voters;

use std::collections::BTreeMap;
use std::io::{self, Write};

use clap::Args;
use hustings::NodeId;
use hustings::status::Status;
use hustings_trace::internal::printable;
use serde::Serialize;
use serde_json::Value;

use crate::cluster::health::partial::{Contact, contact};
use crate::cluster::health::{Health, requests};
use crate::cluster::summary::{self, partial, problems, work};
use crate::cluster::survey::{ConnectionArgs, Group, PartialView, Survey, Surveyor, format_age};
use crate::evidence::store;
use crate::terminal::table::table;
use crate::terminal::text::{fitted, grouped, is_taller_than_terminal, listed};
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
    let surveyor = Surveyor::new(&addresses, &security, reach.timeout(), alone);
    let survey = surveyor.with_tls_flag(reach.tls_flag()).survey().await;
    if json {
        print_json(&survey, out)?;
    } else {
        let mut text = Vec::new();
        print(&survey, elections, &mut text)?;
        let mut text = String::from_utf8_lossy(&text).into_owned();
        if is_taller_than_terminal(&text) {
            text += &verdicts(&survey);
        }
        write!(out, "{}", fitted(&text))?;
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
        let group_verdict = Health::of(group).to_json();
        for node in group.absent() {
            let mut line = members::to_json(group, node);
            line["group_verdict"] = group_verdict.clone();
            writeln!(out, "{line}")?;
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
    for (at, (name, group)) in survey.groups.iter().enumerate() {
        let gap = if at > 0 { "\n" } else { "" };
        writeln!(out, "{gap}{}: {}", printable(name), summary::headline(group))?;
        print_group(group, out)?;

        if elections && let Some(status) = group.reporter() {
            for election in &status.elections {
                write!(out, "\n{} ago, seen by {}: ", format_age(election.ago_ms), status.node)?;
                let steps = election.told.trim_end().lines().skip(1).map(summary::rounded);
                for line in [summary::election_summary(group, election)].into_iter().chain(steps) {
                    writeln!(out, "{}", printable(&line))?;
                }
            }
        }
    }

    if survey.unanswered.is_empty() {
        return Ok(());
    }
    if !survey.groups.is_empty() {
        writeln!(out)?;
    }
    for (address, error) in &survey.unanswered {
        writeln!(out, "{}", printable(&format!("{address}: {error}")))?;
    }
    writeln!(out, "  Do: Check the address and --tls, that the member runs, and the network to it.")
}

/// Prints what follows a group's first line.
fn print_group(group: &Group, out: &mut dyn Write) -> io::Result<()> {
    let (health, now) = (Health::of(group), store::now());
    writeln!(out, "  {health}")?;
    for line in health.progress().into_iter().chain(facts(group)).chain(voters::describe(group)) {
        writeln!(out, "  {line}")?;
    }

    for rows in [members::rows(group), jobs::rows(crate::cluster::jobs::of(group), now)] {
        if rows.len() > 1 {
            writeln!(out)?;
            table(&rows, out)?;
        }
    }

    let entries = problems::entries(group, &health);
    let notes = [notes::of_jobs(group, &entries, now), notes::of_work(group)].concat();
    let lines =
        [Vec::from_iter(partial::note(group)), entries, notes, notes::missing_traces(group)]
            .concat();
    if !lines.is_empty() {
        writeln!(out, "\n{}", lines.join("\n"))?;
    }
    Ok(())
}

/// Describes the last election, the last gap in requests, the election's trace, the lease, and the
/// first certificate to expire.
fn facts(group: &Group) -> impl Iterator<Item = String> {
    // While the work keeps failing, each election is only its next retry.
    let has_election = !group.is_single() && work::failing_members(group).is_empty();
    let election = summary::last_election(group).filter(|_| has_election);
    let pace = group.reporter().and_then(|status| status.heartbeat_ms.zip(status.promise_ms));
    let trace = group.reporter().and_then(|status| status.election_trace_id.as_deref());
    let expiries =
        group.statuses.values().filter_map(|it| Some((it.certificate_remaining_ms?, &it.node)));

    let lines = [
        election,
        requests::last_gap(group),
        trace.map(|id| format!("trace of the election: {}", printable(id))),
        pace.filter(|_| has_election)
            .map(|(beat, lease)| format!("heartbeats every {beat} ms, lease {lease} ms")),
        expiries
            .min()
            .map(|(ms, node)| format!("first certificate expiry: {node}, {} left", format_age(ms))),
    ];
    lines.into_iter().flatten()
}

/// Repeats each distinct verdict with its groups. The worst comes last, next to the prompt.
fn verdicts(survey: &Survey) -> String {
    let mut all = Vec::from_iter(survey.groups.iter().map(|(name, it)| (Health::of(it), name)));
    all.sort_by_key(|(health, _)| (health.severity(), health.blocks_rollout()));

    let all = grouped(all.iter().map(|(health, name)| (health.to_string(), printable(name))));
    all.iter().fold("\n".to_owned(), |text, (verdict, names)| {
        format!("{text}{}: {verdict}\n", listed(names))
    })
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
