//! `hustings costs`: sums the tokens, cost and time of the calls of LLM agents.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use clap::{Args, ValueEnum};
use hustings_trace::Name;
use hustings_trace::agents::Shares;
use hustings_trace::agents::{Act, Kind};
use hustings_trace::internal::agents::{Costs, Notes, Row};
use serde_json::json;

use crate::evidence::agents::{
    CallTotals, LOSS_NOTE, SAMPLING_NOTE, is_sampled, json, not_found, note_limit, pluralize,
    requests_until_end,
};
use crate::evidence::input::Input;
use crate::terminal::table::table;
use crate::verdict::{Verdict, reject_input};

#[derive(Debug, Args)]
pub(crate) struct CostsArgs {
    /// What to group the rows by.
    #[arg(long, value_enum, default_value = "model")]
    by: GroupBy,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    input: Input,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum GroupBy {
    /// The calling agent.
    Agent,
    /// The model or tool.
    Model,
    /// The term of the leader.
    Leader,
    /// The scheduled or continuous job.
    Job,
}

/// The totals by row name. `None` collects the calls whose agent, leader or job is not known.
type Totals = BTreeMap<Option<Name>, CallTotals>;

/// Returns the totals for each agent, model, leader or job, and the grand total.
fn totals_by(acts: &[Act], notes: &Notes, by: GroupBy) -> (Totals, CallTotals) {
    let mut sums = match by {
        GroupBy::Agent => totals_of_rows(acts, |row| row.agent.clone()),
        GroupBy::Model => totals_of_rows(acts, |row| Some(row.of.clone())),
        GroupBy::Leader => totals_of_rows(acts, |row| row.election.clone()),
        GroupBy::Job => totals_of_jobs(acts),
    };
    let mut all = CallTotals::default();
    for sum in sums.values() {
        all.cost.merge(&sum.cost);
        all.without_usage += sum.without_usage;
    }

    // Lost work may have called any agent or model, and a dead leader may have run any job.
    let mut affects_all = matches!(by, GroupBy::Agent | GroupBy::Model);
    let mut affected = BTreeSet::new();

    // Skip resumed tasks: their lost work was the previous leader's, and `losses` has it already.
    for act in acts.iter().filter(|act| act.kind != Kind::Resumed && act.shows_loss()) {
        affected.insert(if by == GroupBy::Job { act.job() } else { act.election.as_deref() });
    }
    for loss in &notes.losses {
        let row = if by == GroupBy::Job { &loss.job } else { &loss.election };
        affects_all |= row.is_none();
        affected.insert(row.as_deref());
    }

    all.has_loss = !affected.is_empty();
    if affects_all {
        sums.values_mut().for_each(|sum| sum.has_loss = all.has_loss);
    } else {
        for name in affected {
            sums.entry(name.map(Name::from)).or_default().has_loss = true;
        }
    }

    // A dropped call may belong to any row.
    all.is_sampled = is_sampled(acts, notes);
    all.is_truncated = notes.is_truncated();
    for sum in sums.values_mut() {
        sum.is_sampled = all.is_sampled;
        sum.is_truncated = all.is_truncated;
    }
    (sums, all)
}

fn totals_of_rows(acts: &[Act], key: fn(&Row) -> Option<Name>) -> Totals {
    let mut sums = Totals::new();
    for row in &Costs::of(acts).rows {
        sums.entry(key(row)).or_default().cost.merge(&row.cost);
    }
    if acts.iter().any(Act::lacks_usage) {
        for row in &Costs::of_matching(acts, Act::lacks_usage).rows {
            sums.entry(key(row)).or_default().without_usage += row.cost.calls;
        }
    }
    sums
}

fn totals_of_jobs(acts: &[Act]) -> Totals {
    let mut jobs: BTreeMap<Option<&str>, Vec<Act>> = BTreeMap::new();
    for act in acts {
        jobs.entry(act.job()).or_default().push(act.clone());
    }
    let sums = jobs.iter().map(|(job, acts)| (job.map(Name::from), CallTotals::of(acts)));
    sums.filter(|(_, sum)| sum.cost.calls > 0).collect()
}

pub(super) fn run(arguments: &CostsArgs, out: &mut dyn Write) -> io::Result<Verdict> {
    let (acts, notes) = arguments.input.acts().map_err(io::Error::other)?;
    let (sums, all) = totals_by(&acts, &notes, arguments.by);
    if all.cost.calls == 0 {
        return reject_input(out, &not_found("model or tool calls", &acts, &notes));
    }

    let is_unpriced =
        |act: &&Act| act.kind == Kind::Model && act.error.is_none() && act.cost.is_none();
    let unpriced = acts.iter().filter(is_unpriced).count() as u64;

    let requests = requests_until_end(&acts, &notes);
    let (mut lasted, mut worked, mut waited) = (0.0, 0.0, 0.0);
    let mut shares = Shares::default();
    for request in &requests {
        shares.merge(&request.shares());
        lasted += request.lasted.as_secs_f64();
        worked += request.worked.as_secs_f64();
        waited += request.waited.as_secs_f64();
    }
    if arguments.json {
        let rows: Vec<_> = sums.iter().map(|(name, sum)| json::row(name.as_ref(), sum)).collect();
        let by = arguments.by.to_possible_value();
        let report = json!({
            "by": by.as_ref().map(|by| by.get_name()),
            "rows": rows,
            "total": json::sum(&all),
            "calls_without_cost": unpriced,
            "requests": {
                "count": requests.len(),
                "took_s": lasted,
                "worked_s": worked,
                "waited_s": waited,
                "shares": shares.to_json(),
            },
        });
        note_limit(notes.left_out_note(), false, out)?;
        return writeln!(out, "{report}").map(|()| Verdict::Success);
    }

    let heads = ["", "calls", "failed", "input tokens", "output tokens", "time", "cost"];
    let mut rows = vec![heads.map(str::to_owned).to_vec()];
    let unnamed = if arguments.by == GroupBy::Job { "(no job)" } else { "(unknown)" };
    rows.extend(sums.iter().map(|(name, sum)| sum.cells(name.as_deref().unwrap_or(unnamed))));
    rows.push(all.cells("all"));
    table(&rows, out)?;

    if all.has_loss {
        writeln!(out, "{LOSS_NOTE}")?;
    }
    if all.is_sampled {
        writeln!(out, "{SAMPLING_NOTE}")?;
    }
    if all.without_usage > 0 {
        writeln!(out, "No usage is recorded for {}.", pluralize(all.without_usage, "model call"))?;
    }
    if unpriced > 0 && !all.cost.money.is_empty() {
        writeln!(out, "No cost is recorded for {}.", pluralize(unpriced, "model call"))?;
    }
    writeln!(out, "{} took {lasted:.1} s: {shares}", pluralize(requests.len() as u64, "request"))?;
    note_limit(notes.left_out_note(), true, out)?;
    Ok(Verdict::Success)
}
