//! `hustings stats`: failover, latency, job and task statistics, and the check of SLOs.
//!
//! It reads journals and spans.

mod jobs;

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use hustings_trace::Name;
use hustings_trace::agents::{Act, Request, requests};
use hustings_trace::internal::MomentInternals;
use hustings_trace::internal::agents::{Loss, Notes, TaskStats};
use hustings_trace::internal::explain::{
    self as trace, Histories, History, Moment, Objective, ObjectiveVerdict, Stats,
};
use serde_json::Value;

use self::jobs::JobStats;
use crate::evidence::agents::note_limit;
use crate::evidence::histories::{
    ReportArgs, finish_histories, group_name, note_left_out, plain_group,
};
use crate::evidence::input::Input;
use crate::evidence::text_file;
use crate::terminal::table::table;
use crate::verdict::Verdict;

#[derive(Debug, Args)]
pub(crate) struct StatsArgs {
    /// Check the service level objectives in this TOML file.
    #[arg(long, value_name = "FILE")]
    slo: Option<PathBuf>,
    #[command(flatten)]
    asked: ReportArgs,
}

const SLO_FILE_MIB_MAX: u64 = 1;
const HEADS: [&str; 5] = ["", "count", "median", "p99", "max"];

struct Measured {
    stats: Stats,
    jobs: JobStats,
    /// Whether a sampler may have dropped tasks or their calls.
    is_sampled: bool,
    /// Whether spans are among the evidence, which omit repeated elections.
    has_spans: bool,
    /// Whether one member is the whole group, so that there are no votes and no failovers.
    is_single: bool,
    replaced_at: Option<Moment>,
}

pub(super) fn run(arguments: &StatsArgs, out: &mut dyn Write) -> io::Result<Verdict> {
    let input = &arguments.asked.input;
    let objectives = read_objectives(arguments.slo.as_deref()).map_err(io::Error::other)?;
    let (groups, histories, notes) = measure(input, &objectives).map_err(io::Error::other)?;

    let mut verdict = Verdict::Success;
    for (at, measured) in groups.iter().enumerate() {
        let Measured { stats, jobs, is_sampled, has_spans, replaced_at, .. } = measured;
        // Statistics from agents' spans alone have no cluster name.
        let has_elections = !stats.cluster.is_empty();
        let group = plain_group(&histories, &stats.cluster, &stats.group);
        let group = has_elections.then_some((&*stats.cluster, group));
        let judged: Vec<_> = objectives.iter().map(|objective| objective.judge(stats)).collect();

        // Over all groups, a failed objective outweighs an undecided one.
        for judged in &judged {
            verdict = match (judged.verdict(), verdict) {
                (ObjectiveVerdict::Fail, _) | (_, Verdict::Failed) => Verdict::Failed,
                (ObjectiveVerdict::Undecided, _) => Verdict::Inconclusive,
                // Forgetting the members' files must not satisfy an objective on failovers.
                (ObjectiveVerdict::NoData, _) if input.strict || !has_elections => {
                    Verdict::Inconclusive
                }
                (_, verdict) => verdict,
            };
        }

        if arguments.asked.json {
            let mut json = stats.to_json();
            json["tasks"]["sampled"] = (*is_sampled).into();
            let lacks_tasks = *is_sampled || notes.is_truncated();
            json["tasks"]["lower_bound"] = (lacks_tasks || stats.tasks.is_lower_bound()).into();
            json["outcomes_lower_bound"] = (*has_spans).into();
            if let Some(at) = replaced_at {
                json["replaced_at"] = format!("{at}Z").replace(' ', "T").into();
                json["ongoing_outage_s"] = Value::Null;
                json["advice"] = Value::Array(Vec::new());
            }
            jobs.add_to(&mut json);
            json["slo"] = judged.iter().map(trace::Judged::to_json).collect();
            writeln!(out, "{}", input.with_missing(group, json))?;
            continue;
        }

        if at > 0 {
            writeln!(out)?;
        }
        if has_elections {
            print(measured, out)?;
        } else {
            print_without_elections(stats, out)?;
        }
        if *is_sampled {
            writeln!(
                out,
                "  the traces are sampled: task counts, tokens and costs are lower bounds"
            )?;
        }
        judged.iter().try_for_each(|judged| writeln!(out, "  {}", judged.told()))?;
        input.note_missing(group, out)?;
    }
    histories.iter().try_for_each(|history| note_left_out(history, arguments.asked.json, out))?;
    note_limit(notes.left_out_note(), !arguments.asked.json, out)?;
    Ok(verdict)
}

/// Returns the statistics and the history of each group, or the statistics of the agents if there are no elections.
fn measure(
    input: &Input,
    objectives: &[Objective],
) -> Result<(Vec<Measured>, Vec<History>, Notes), String> {
    // Collects a timeline for each group. `lean` drops records that the statistics do not need.
    let mut histories = Histories::lean();
    let (acts, notes) = input.records_and_acts(&mut histories, Histories::add)?;
    let requests = requests(&acts);
    check_complete(objectives, &requests, &notes)?;

    let histories = match finish_histories(input, histories) {
        Err(_) if !requests.is_empty() => {
            let requests = Vec::from_iter(&requests);
            let mut stats = Stats::of_requests(&requests);
            stats.tasks.add_losses(&requests, &Vec::from_iter(&notes.losses));
            let is_sampled = !notes.sampled.is_empty() || acts.iter().any(Act::is_sampled);
            let jobs = JobStats::default();
            let measured = Measured {
                stats,
                jobs,
                is_sampled,
                has_spans: true,
                is_single: false,
                replaced_at: None,
            };
            return Ok((vec![measured], Vec::new(), notes));
        }
        histories => histories?,
    };

    let mut groups = Vec::new();
    for history in &histories {
        let group = group_name(history);
        // A request that no leader accepted names no group. Count it if there is only one.
        let is_own = |name: Option<&str>| name.map_or(histories.len() == 1, |name| name == group);
        let requests: Vec<&Request> = requests.iter().filter(|it| is_own(it.group())).collect();
        let losses: Vec<&Loss> = notes.losses.iter().filter(|it| is_own(group_of(it))).collect();

        let mut stats = trace::stats(history);
        stats.tasks = TaskStats::during(&requests, history);
        let mut is_sampled = requests.iter().flat_map(|it| &it.acts).any(Act::is_sampled);
        if !requests.is_empty() {
            stats.tasks.add_losses(&requests, &losses);
            is_sampled |= notes.sampled.iter().any(|it| is_own(group_of(it)));
        }
        let has_no_peers = history.silent().is_empty() && stats.latency.is_empty();
        groups.push(Measured {
            is_single: history.nodes().len() == 1 && has_no_peers,
            stats,
            jobs: JobStats::of(history),
            is_sampled,
            has_spans: history.has_spans(),
            replaced_at: history.replaced_at(),
        });
    }
    Ok((groups, histories, notes))
}

/// Fails if an objective is on tasks, and some were left out. The others cannot decide it.
fn check_complete(
    objectives: &[Objective],
    requests: &[Request],
    notes: &Notes,
) -> Result<(), String> {
    let Some(note) = notes.left_out_note() else { return Ok(()) };
    let of_tasks = Stats::of_requests(&Vec::from_iter(requests));
    let is_on_tasks = |it: &&Objective| it.judge(&of_tasks).verdict() != ObjectiveVerdict::NoData;
    match objectives.iter().find(is_on_tasks) {
        Some(objective) => Err(format!("[{}] cannot be judged: {note}", objective.name)),
        None => Ok(()),
    }
}

/// Returns `CLUSTER/GROUP` from the loss's election ID, which is `CLUSTER/GROUP/TERM`.
fn group_of(loss: &Loss) -> Option<&str> {
    Some(loss.election.as_ref()?.rsplit_once('/')?.0)
}

fn read_objectives(file: Option<&Path>) -> Result<Vec<Objective>, String> {
    let Some(file) = file else { return Ok(Vec::new()) };
    let text = text_file::read(file, SLO_FILE_MIB_MAX);
    let text = text.map_err(|error| format!("{error}: --slo takes a TOML file"));
    let objectives = text.and_then(|text| Objective::parse(&text));
    objectives.map_err(|reason| format!("{}: {reason}", file.display()))
}

/// Prints one group: a table of durations, then availability, elections, tasks, advice and jobs.
fn print(measured: &Measured, out: &mut dyn Write) -> io::Result<()> {
    let Measured { stats, jobs, is_single, replaced_at, .. } = measured;
    writeln!(out, "{}/{}, {}", stats.cluster, stats.group, period(stats))?;
    if let Some(at) = replaced_at {
        writeln!(out, "  a newer cluster replaced it at {at} UTC")?;
    }

    let mut rows = vec![HEADS.map(str::to_owned).to_vec()];
    let mut row = |name: String, spread: &trace::Spread| {
        if !(*is_single && spread.is_empty()) {
            rows.push(cells(name, spread));
        }
    };
    row("time to election".to_owned(), &stats.time_to_election);
    row("time to leadership".to_owned(), &stats.time_to_leadership);
    row("time without a leader".to_owned(), &stats.leaderless);
    row("time as leader".to_owned(), &stats.tenure);
    row("heartbeat gaps".to_owned(), &stats.gaps);
    stats
        .latency
        .iter()
        .for_each(|((from, to), spread)| row(format!("round trip {from} to {to}"), spread));
    stats.writes.iter().for_each(|(node, spread)| row(format!("disk write on {node}"), spread));
    if stats.tasks.count() > 0 {
        row("task duration".to_owned(), &stats.tasks.duration);
        row("time to resume a task".to_owned(), &stats.tasks.time_to_resume);
    }
    table(&rows, out)?;

    let share = |of| format!("{:.3} %", stats.share(of) * 100.0);
    writeln!(
        out,
        "  share of time: led {}, exclusive {}, working {}, unobserved {}",
        share(stats.led),
        share(stats.exclusive),
        share(stats.worked),
        share(stats.work_unobserved().max(stats.unobserved()))
    )?;
    jobs.warning().iter().try_for_each(|warning| writeln!(out, "    {warning}"))?;
    if let Some(lasted) = stats.ongoing_outage().filter(|_| replaced_at.is_none()) {
        writeln!(out, "  ongoing outage: no known leader for the last {}", trace::spoken(lasted))?;
    }

    if !is_single {
        print_elections(measured, out)?;
    }
    if let Some((node, took)) = stats.slowest() {
        writeln!(
            out,
            "  slowest member: {node}, {} for a round trip and a disk write",
            trace::spoken(took)
        )?;
    }
    print_tasks(&stats.tasks, out)?;
    if replaced_at.is_none() && !is_single {
        stats.advice().iter().try_for_each(|advice| writeln!(out, "  {advice}"))?;
    }
    jobs.print(stats.until, out)
}

/// `2 days 5 h from 2026-12-06 12:41:37 UTC`
fn period(stats: &Stats) -> String {
    let length = trace::spoken(stats.until.since(stats.from));
    format!("{length} from {} UTC", stats.from.dated(stats.until))
}

fn print_elections(measured: &Measured, out: &mut dyn Write) -> io::Result<()> {
    let Measured { stats, has_spans, .. } = measured;
    let counts = |counts: &mut dyn Iterator<Item = (String, &u64)>| {
        counts.map(|(what, count)| format!("{count} {what}")).collect::<Vec<_>>().join(", ")
    };
    let words = |name: &Name| name.replace('_', " ");
    let outcomes = counts(&mut stats.outcomes.iter().map(|(name, count)| (words(name), count)));
    let votes = counts(&mut stats.votes.iter().map(|(name, count)| (words(name), count)));
    let took = |rounds: &u64| format!("took {rounds} round{}", if *rounds == 1 { "" } else { "s" });
    let rounds = counts(&mut stats.rounds.iter().map(|(rounds, count)| (took(rounds), count)));
    let bound = if *has_spans { "at least " } else { "" };
    let elections = format!("{bound}{outcomes}; {rounds}");
    let elections =
        if outcomes.is_empty() { "none recorded" } else { elections.trim_end_matches("; ") };
    writeln!(out, "  elections: {elections}")?;
    writeln!(out, "  votes: {}", if votes.is_empty() { "none recorded" } else { &votes })?;
    writeln!(
        out,
        "  leader changes: {}, of which {} replaced a running leader that had not resigned",
        stats.changes, stats.false_elections
    )
}

fn print_without_elections(stats: &Stats, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "no elections, {}", period(stats))?;
    let heads = HEADS.map(str::to_owned).to_vec();
    table(&[heads, cells("task duration".to_owned(), &stats.tasks.duration)], out)?;
    print_tasks(&stats.tasks, out)
}

/// Returns the row of one distribution, with the columns of `HEADS`.
fn cells(name: String, spread: &trace::Spread) -> Vec<String> {
    let at = |percent| spread.percentile(percent).map_or("-".to_owned(), trace::spoken);
    vec![name, spread.len().to_string(), at(50), at(99), at(100)]
}

fn print_tasks(tasks: &TaskStats, out: &mut dyn Write) -> io::Result<()> {
    if tasks.count() == 0 {
        return Ok(());
    }
    let outcomes = tasks.outcomes.iter().map(|(outcome, count)| format!("{count} {outcome}"));
    let open = [(tasks.stuck, "stuck"), (tasks.untold, "with no recorded end")];
    let open = open.into_iter().filter(|(count, _)| *count > 0);
    let ends = outcomes.chain(open.map(|(count, what)| format!("{count} {what}")));
    writeln!(out, "  tasks: {}", ends.collect::<Vec<_>>().join(", "))?;

    let median = |spread: &trace::Spread<f64>| spread.percentile(50).unwrap_or_default();
    let bound = if tasks.is_lower_bound() { "at least " } else { "" };
    let tokens = tasks.tokens.percentile(50).map(|tokens| format!("{bound}{tokens} tokens"));
    let money =
        tasks.cost.iter().map(|(currency, cost)| format!("{bound}{:.6} {currency}", median(cost)));
    let idle = format!("no agent working for {:.0} % of its time", median(&tasks.overhead) * 100.0);
    let costs: Vec<String> = tokens.into_iter().chain(money).chain([idle]).collect();
    writeln!(out, "  median task: {}", costs.join(", "))
}
