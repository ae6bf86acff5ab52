//! `hustings state`: the members and agents at one moment, or the difference between two.
//!
//! The states are reconstructed offline, from journals and spans.

use std::collections::BTreeMap;
use std::io::{self, Write};

use clap::Args;
use hustings_trace::internal::MomentInternals;
use hustings_trace::internal::explain::{
    self as trace, AgentState, Histories, History, Impasse, MemberState, Moment, WorkerState,
    WorkerStates,
};
use serde_json::{Value, json};

use crate::evidence::agents::note_limit;
use crate::evidence::histories::{
    ReportArgs, finish_histories, group_key, group_name, heading, note_left_out,
};
use crate::evidence::input::{parse_beside, parse_past};
use crate::terminal::table::table;
use crate::verdict::Verdict;

#[derive(Debug, Args)]
pub(crate) struct State {
    /// The time, in UTC: 2026-12-20T08:18:37Z, or 08:18:37 [default: end of input]
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Show only what differs at this second time.
    #[arg(long, value_name = "TIME")]
    diff: Option<String>,
    #[command(flatten)]
    asked: ReportArgs,
}

const NO_AGENT_STATES: &str =
    "the journals show no agents at this time. If you run agents, pass their spans too.";

/// The cells of each row, by its name.
type Rows = BTreeMap<String, Vec<String>>;

/// A group's members and all workers at one moment.
struct Snapshot {
    /// The time in the report's heading.
    heading_at: Moment,
    members: Vec<MemberState>,
    workers: Vec<WorkerState>,
}

struct Evidence {
    histories: Vec<History>,
    workers: WorkerStates,
    /// Says which states of workers were left out at the limit.
    left_out: Option<String>,
    /// The times given with `--at` and `--diff`.
    at: Option<Moment>,
    diff: Option<Moment>,
}

pub(super) fn run(arguments: &State, out: &mut dyn Write) -> io::Result<Verdict> {
    let Evidence { histories, workers, left_out, at, diff } =
        read(arguments).map_err(io::Error::other)?;
    let input = &arguments.asked.input;

    // Workers have no journals, so they are never judged at a time that Tempo hides.
    let horizon = input.horizon();
    let shown = |at: Moment| horizon.map_or(at, |it| it.at.min(at));

    // Print a report for each group. Input without a group gets one report, of the workers.
    let workers_only = histories.is_empty().then_some(None);
    for history in histories.iter().map(Some).chain(workers_only) {
        // `--at` defaults to the end of the input.
        let workers_end = workers.end().map(|end| input.until().map_or(end, |it| it.min(end)));
        let workers_end = workers_end.map(shown);
        let end = history.map(|history| history.span().1).max(workers_end).unwrap_or_default();
        let snapshot = |at, heading_at| Snapshot {
            heading_at,
            members: history.map(|history| trace::states(history, at)).unwrap_or_default(),
            workers: workers.at(shown(at), shown(end)),
        };

        // At a time that Tempo hides, every member would look gone.
        let ends_report = horizon.is_some_and(|it| it.ends_report);
        let reported = |at| if ends_report && at > end { shown(at).max(end) } else { at };
        let (at, diff) = (at.map_or(end, reported), diff.map(reported));
        let first = snapshot(at, at);
        let second = diff.map(|diff| snapshot(diff, at));
        let agents_at = if first.workers.is_empty() { at } else { shown(at) };
        let impasses = workers.impasses(history, agents_at, shown(end));
        let group = history.and_then(group_key);

        if arguments.asked.json {
            let line = json!({
                "group": history.map(group_name),
                "at": at.to_string(),
                "members": first.members_json(),
                "workers": first.workers_json(),
                "impasses": impasses.iter().map(Impasse::to_json).collect::<Value>(),
                "diff": second.as_ref().map(Snapshot::members_json),
                "workers_diff": second.as_ref().map(Snapshot::workers_json),
            });
            writeln!(out, "{}", input.with_missing(group, line))?;
            continue;
        }

        writeln!(out, "{} at {at} UTC", history.map_or("workers".to_owned(), heading))?;
        if let Some(diff) = diff {
            writeln!(out, "compared with {diff} UTC (first > second, = unchanged)")?;
        }

        let rows = |columns: &[&str], rows_of: fn(&Snapshot) -> Rows| {
            let rows = match &second {
                Some(second) => differences(&rows_of(&first), &rows_of(second), columns),
                None => rows_of(&first).into_values().collect(),
            };
            [vec![columns.iter().map(|column| (*column).to_owned()).collect()], rows].concat()
        };
        let has_members = !first.members.is_empty();
        if history.is_some() {
            if has_members || second.is_some() {
                table(&rows(&MemberState::COLUMNS, Snapshot::member_rows), out)?;
            } else {
                writeln!(out, "  No member has a record for this time.")?;
            }
        }
        // Omit the table if the group has no agents.
        let agents = rows(&AgentState::COLUMNS, Snapshot::agent_rows);
        if agents.len() > 1 {
            table(&agents, out)?;
        }

        impasses.iter().try_for_each(|impasse| writeln!(out, "  {impasse}"))?;
        if let Some((begin, _)) = history.map(History::span)
            && [Some(at), diff].iter().flatten().any(|time| !(begin..=end).contains(time))
        {
            writeln!(out, "Note: the evidence covers only {begin} to {end} UTC.")?;
        }
        if agents_at < at && !ends_report {
            writeln!(out, "Note: the workers are shown as of {agents_at} UTC.")?;
        }
        if has_members && history.is_some_and(|history| may_lack_agents(history, &first)) {
            writeln!(out, "Note: {NO_AGENT_STATES}")?;
        }
        // Name the members whose records are missing from the input.
        input.note_missing(group, out)?;
    }
    histories.iter().try_for_each(|history| note_left_out(history, arguments.asked.json, out))?;
    note_limit(left_out, !arguments.asked.json, out)?;
    Ok(Verdict::Success)
}

/// Whether no agent is shown and all events come from journals, which lack some agent states.
fn may_lack_agents(history: &History, first: &Snapshot) -> bool {
    first.agent_rows().is_empty() && history.events.iter().all(|it| it.record.source.span.is_none())
}

fn read(arguments: &State) -> Result<Evidence, String> {
    let mut histories = Histories::default();
    let input = &arguments.asked.input;
    let notes = input.records_and_workers(&mut histories)?;
    let left_out = notes.states_left_out_note();
    let workers = notes.workers;

    // Input without elections is an error only if it has no workers either.
    let histories = if workers.end().is_some() {
        histories.finish()
    } else {
        finish_histories(input, histories)?
    };

    let newest = histories.iter().map(|history| history.span().1).chain(workers.end()).max();
    let newest = newest.unwrap_or_default();
    let at = arguments.at.as_ref().map(|text| parse_past(text, newest)).transpose()?;
    let diff = arguments.diff.as_ref().map(|text| match at {
        Some(at) => parse_beside(text, at, newest),
        None => parse_past(text, newest),
    });
    Ok(Evidence { at, diff: diff.transpose()?, histories, workers, left_out })
}

impl Snapshot {
    fn members_json(&self) -> Value {
        self.members.iter().map(MemberState::to_json).collect()
    }

    fn workers_json(&self) -> Value {
        let worker = |worker: &WorkerState| {
            let agent = worker.state.as_ref().map(AgentState::to_json);
            json!({ "name": &*worker.name, "agent": agent, "last": worker.last.to_string() })
        };
        self.workers.iter().map(worker).collect()
    }

    fn member_rows(&self) -> Rows {
        let row = |member: &MemberState| {
            let [cells @ .., _last_record] = member.cells();
            let cells = cells.into_iter().chain([member.last.shown(self.heading_at)]);
            (member.node.to_string(), cells.collect())
        };
        self.members.iter().map(row).collect()
    }

    fn agent_rows(&self) -> Rows {
        let members = self.members.iter().filter_map(|member| {
            Some((format!("member {}", member.node), member.agent.as_ref()?.cells(&member.node)))
        });
        let workers = self.workers.iter().map(|WorkerState { name, state, .. }| {
            let gone = || [&**name, "gone", "-", "-", "-", "-", "-"].map(str::to_owned);
            (format!("worker {name}"), state.as_ref().map_or_else(gone, |state| state.cells(name)))
        });
        members.chain(workers).map(|(name, cells)| (name, cells.to_vec())).collect()
    }
}

/// Returns the rows that differ. A cell reads `follower > leader`, or `=` if it is unchanged.
fn differences(first: &Rows, second: &Rows, columns: &[&str]) -> Vec<Vec<String>> {
    // The time of the last record always differs, so it is not compared.
    let is_compared = |at: &usize| columns.get(*at) != Some(&"last record");
    let absent: Vec<String> = columns.iter().map(|_| "-".to_owned()).collect();
    let names: std::collections::BTreeSet<&String> = first.keys().chain(second.keys()).collect();

    let mut found = Vec::new();
    for name in names {
        let (one, other) =
            (first.get(name).unwrap_or(&absent), second.get(name).unwrap_or(&absent));
        if (0..columns.len()).filter(is_compared).all(|at| one.get(at) == other.get(at)) {
            continue;
        }
        let pairs =
            one.iter().zip(other).enumerate().map(|(at, (one, other))| match one == other {
                // The first column names the row.
                true if at == 0 => one.clone(),
                true => "=".to_owned(),
                false => format!("{one} > {other}"),
            });
        found.push(pairs.collect());
    }
    found
}
