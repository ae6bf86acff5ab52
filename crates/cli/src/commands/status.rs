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
use hustings::internal::conditions::Area;
use hustings::status::Status;
use hustings_trace::internal::advice::{Advice, Target};
use hustings_trace::internal::printable;
use serde::Serialize;
use serde_json::Value;

use crate::cluster::health::Health;
use crate::cluster::summary::{self, partial, problems, requests, work};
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
        let mut text = text_of(&survey, elections, false)?;
        if is_taller_than_terminal(&text) {
            text = text_of(&survey, elections, true)?;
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

/// `repeats_verdicts`: the first lines scroll off, so the verdicts must come again near the end.
fn text_of(survey: &Survey, elections: bool, repeats_verdicts: bool) -> io::Result<String> {
    let mut out = Vec::new();
    let mut last_entries = Vec::new();

    for (at, (name, group)) in survey.groups.iter().enumerate() {
        let health = Health::of(group);
        let gap = if at > 0 { "\n" } else { "" };
        writeln!(out, "{gap}{}: {}", printable(name), summary::headline(group))?;
        print_facts(group, &health, &mut out)?;

        // The problems come last, so that the screen ends with what to do.
        let mut lines = notes(group, &health);
        let entries = problems::entries(group, &health);
        match repeats_verdicts && survey.groups.len() == 1 {
            true => last_entries = entries,
            false => lines.extend(entries),
        }
        if elections {
            print_elections(group, &mut out)?;
        }
        if !lines.is_empty() {
            writeln!(out, "\n{}", lines.join("\n"))?;
        }
    }

    if repeats_verdicts {
        write!(out, "{}", verdicts(survey))?;
    }
    last_entries.iter().try_for_each(|entry| writeln!(out, "{entry}"))?;
    print_unanswered(survey, &mut out)?;
    Ok(String::from_utf8_lossy(&out).into_owned())
}

#[cfg(test)]
pub(crate) fn print(survey: &Survey, elections: bool, out: &mut dyn Write) -> io::Result<()> {
    out.write_all(text_of(survey, elections, false)?.as_bytes())
}

/// Prints the verdict, the voters, and the tables of members and jobs.
fn print_facts(group: &Group, health: &Health, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "  {health}")?;

    let mut lines = Vec::from_iter(health.progress());
    lines.extend(group.reporter().and_then(summary::jobs::waiting_move));
    lines.extend(history(group, health));
    if !health.has_problem() {
        lines.extend(routine(group));
    }
    for line in lines.into_iter().chain(voters::describe(group, health)) {
        writeln!(out, "  {line}")?;
    }

    for rows in [members::rows(group), jobs::rows(crate::cluster::jobs::of(group), store::now())] {
        if rows.len() > 1 {
            writeln!(out)?;
            table(&rows, out)?;
        }
    }
    Ok(())
}

fn notes(group: &Group, health: &Health) -> Vec<String> {
    let mut lines = Vec::from_iter(partial::note(group));
    lines.extend(notes::of_jobs(group, health, store::now()));
    lines.extend(notes::of_work(group, health));
    if !health.has_problem() {
        lines.extend(notes::missing_traces(group));
    }
    lines
}

fn print_elections(group: &Group, out: &mut dyn Write) -> io::Result<()> {
    let Some(status) = group.reporter() else { return Ok(()) };
    for election in &status.elections {
        write!(out, "\n{} ago, seen by {}: ", format_age(election.ago_ms), status.node)?;
        let steps = election.told.trim_end().lines().skip(1).map(summary::rounded);
        for line in [summary::election_summary(group, election)].into_iter().chain(steps) {
            writeln!(out, "{}", printable(&line))?;
        }
    }
    Ok(())
}

fn print_unanswered(survey: &Survey, out: &mut dyn Write) -> io::Result<()> {
    if !survey.unanswered.is_empty() && !survey.groups.is_empty() {
        writeln!(out)?;
    }

    let with_remedy = survey.unanswered.iter().map(|it| (survey.remedy_for(&it.1), it));
    for (remedy, addresses) in grouped(with_remedy) {
        for (address, error) in addresses {
            writeln!(out, "{}", printable(&format!("{address}: {error}")))?;
        }
        writeln!(out, "  Do: {}", Advice::new(remedy).sentence(&Target::default()))?;
    }
    Ok(())
}

/// Describes the last election, the last gap in requests, and the election's trace.
fn history(group: &Group, health: &Health) -> Vec<String> {
    let mut lines = Vec::new();
    let has_election = !group.is_single() && is_election_relevant(group, health);
    if has_election {
        lines.extend(summary::last_election(group));
    }
    lines.extend(requests::last_gap(group));

    let trace = group.reporter().and_then(|status| status.election_trace_id.as_deref());
    if has_election || !health.has_problem() {
        lines.extend(trace.map(|id| format!("trace of the election: {}", printable(id))));
    }
    lines
}

/// Under a problem, only an election that came after the loss of a member explains anything. While
/// the work keeps failing, each election is only its next retry.
fn is_election_relevant(group: &Group, health: &Health) -> bool {
    if !health.has_problem() {
        return true;
    }

    let mut problems = health.judgement.problems.iter();
    group.leader().is_some()
        && work::failing_members(group).is_empty()
        && problems.any(|problem| problem.report.is_none() && problem.area() == Area::Cluster)
}

/// Describes the lease, and the first certificate to expire.
fn routine(group: &Group) -> Vec<String> {
    let mut lines = Vec::new();
    let pace = group.reporter().and_then(|status| status.heartbeat_ms.zip(status.promise_ms));
    if let Some((beat, lease)) = pace
        && !group.is_single()
    {
        lines.push(format!("heartbeats every {beat} ms, lease {lease} ms"));
    }

    let statuses = group.statuses.values();
    let expiries = statuses.filter_map(|it| Some((it.certificate_remaining_ms?, &it.node)));
    if let Some((ms, node)) = expiries.min() {
        lines.push(format!("first certificate expiry: {node}, {} left", format_age(ms)));
    }
    lines
}

/// Repeats each distinct verdict with its groups. The worst comes last, next to the prompt.
fn verdicts(survey: &Survey) -> String {
    let mut all = Vec::from_iter(survey.groups.iter().map(|(name, it)| (Health::of(it), name)));
    all.sort_by_key(|(health, _)| (health.judgement.severity, health.judgement.blocks_rollout()));

    let all = grouped(all.iter().map(|(health, name)| (health.to_string(), printable(name))));
    all.iter().fold("\n".to_owned(), |text, (verdict, names)| {
        format!("{text}{}: {verdict}\n", listed(names))
    })
}

/// A group fails if a problem blocks a rollout. It is inconclusive if, behind a forwarded port, the
/// state of some member cannot be learned.
fn group_verdict(group: &Group) -> Verdict {
    let health = Health::of(group);
    match group.partial {
        _ if health.judgement.blocks_rollout() => Verdict::Failed,
        Some(PartialView::Forwarded) if health.lacks_a_member() => Verdict::Inconclusive,
        _ => Verdict::Success,
    }
}
