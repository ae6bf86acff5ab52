//! `hustings disk`: shows a data directory, or recovers a cluster from one surviving disk.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use hustings::internal::recovery::{Contents, Plan, read};
use hustings::internal::slot::Slot;
use hustings::record::{HardState, Member, Record};
use hustings::storage::StorageError;
use hustings::types::GroupId;
use hustings_trace::internal::printable;
use serde_json::{Value, json};

use crate::terminal::output::stderr;
use crate::verdict::Verdict;

const JOB_STATE_IS_LOST: &str = "\
The state of the jobs is lost, with their pauses. Each job, even a paused one,
runs at its next due time, and no unfinished run is retried.";

const ONE_MEMBER_ONLY: &str = "\
Recover ONE member only. Each recovered member becomes a separate cluster, and
their leaders work at the same time.";

const NEXT_STEPS: &str = "\
Done. Start this member. Then start each other member with a new data directory
and --join (the setting `join`), and add it with `hustings add-member`.";

const NEXT_STEPS_WITH_SKIPPED_GROUPS: &str = "\
Done. Start this member, and add the others to the recovered groups. Keep their
data directories: the skipped groups may need them. See docs/recovery.md.";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Show the term, vote and members stored in a data directory.
    Show(Show),
    /// Turn ONE stopped member into a cluster of one, after a majority of disks was lost.
    Recover(Recover),
}

#[derive(Debug, Args)]
pub(crate) struct Show {
    /// The member's data directory.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Recover {
    /// The data directory of the surviving member.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// The highest fencing token in use; new tokens will be higher.
    #[arg(long, value_name = "N", default_value_t = 0)]
    fence_floor: u64,
    /// Recover only this group; repeat it for each [default: every group].
    #[arg(long = "group", value_name = "NAME", value_parser = |name: &str| GroupId::new(name))]
    groups: Vec<GroupId>,
    /// Write the change; without this flag, only print it.
    #[arg(long)]
    yes: bool,
    /// Print one JSON object: the changes, and whether they were written.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(command: Command, out: &mut dyn Write) -> io::Result<Verdict> {
    let done = match command {
        Command::Show(Show { directory, json: false }) => show(&directory, out),
        Command::Show(Show { directory, json: true }) => show_json(&directory, out),
        Command::Recover(arguments) => recover(&arguments, out),
    };
    match done {
        Ok(verdict) => Ok(verdict),
        Err(Failure::Output(error)) => Err(error),
        Err(Failure::Disk(error)) => {
            out.flush()?;
            let _ = writeln!(stderr(), "error: {}", printable(&error.to_string()));
            Ok(Verdict::Failed)
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Disk(#[from] StorageError),
    #[error(transparent)]
    Output(#[from] io::Error),
}

fn read_states(directory: &Path) -> Result<Contents, StorageError> {
    let contents = read(directory)?;
    if contents.states.is_empty() {
        return Err(StorageError::Other(format!(
            "{} holds no state of any member",
            directory.display()
        )));
    }
    Ok(contents)
}

fn show(directory: &Path, out: &mut dyn Write) -> Result<Verdict, Failure> {
    let contents = read_states(directory)?;
    let held = if contents.held { "in use by a process" } else { "not in use" };
    writeln!(out, "{}: {held}", printable(&directory.to_string_lossy()))?;
    for Slot { owner, state, .. } in &contents.states {
        writeln!(out, "\nnode {}, group {} of cluster {}", owner.node, owner.group, owner.cluster)?;
        let vote = state
            .voted_for
            .as_ref()
            .map_or("no vote cast".to_owned(), |node| format!("voted for {node}"));
        writeln!(out, "  term     {}, {vote}", state.term.0)?;

        // `votes_above` is set once the disk is admitted.
        let vote_status = if state.votes_above.is_some() {
            "may vote"
        } else {
            "may not vote yet: no committed membership record lists this disk"
        };
        writeln!(
            out,
            "  disk     {:032x}, start count {}, {vote_status}",
            state.disk.0, state.incarnation.0
        )?;

        let Some(record) = &state.record else {
            writeln!(out, "  record   none: this member was never part of a cluster")?;
            continue;
        };
        let (term, index, len) = (record.id.term.0, record.id.index, record.proclaimed.len());
        writeln!(out, "  record   term {term}, index {index}, {len} bytes of proclaimed value")?;
        for member in &record.members {
            let voter = if member.voter { "" } else { ", non-voter" };
            let disk_mismatch = if member.node == owner.node && member.disk != state.disk {
                ", which is not this disk"
            } else {
                ""
            };
            writeln!(
                out,
                "  member   {} on disk {:032x}{voter}{disk_mismatch}",
                member.node, member.disk.0
            )?;
        }
    }
    Ok(Verdict::Success)
}

fn show_json(directory: &Path, out: &mut dyn Write) -> Result<Verdict, Failure> {
    let contents = read_states(directory)?;
    let member = |member: &Member| {
        let disk = format!("{:032x}", member.disk.0);
        json!({ "node": member.node, "disk": disk, "voter": member.voter })
    };
    let record = |record: &Record| {
        json!({
            "term": record.id.term.0,
            "index": record.id.index,
            "proclaimed_bytes": record.proclaimed.len(),
            "members": record.members.iter().map(member).collect::<Value>(),
        })
    };
    let group = |Slot { owner, state, .. }: &Slot| {
        json!({
            "cluster": owner.cluster,
            "group": owner.group,
            "node": owner.node,
            "term": state.term.0,
            "voted_for": state.voted_for,
            "disk": format!("{:032x}", state.disk.0),
            "incarnation": state.incarnation.0,
            "may_vote": state.votes_above.is_some(),
            "record": state.record.as_deref().map(record),
        })
    };
    let shown = json!({
        "directory": directory.to_string_lossy(),
        "in_use": contents.held,
        "groups": contents.states.iter().map(group).collect::<Value>(),
    });
    writeln!(out, "{shown}")?;
    Ok(Verdict::Success)
}

/// Prints the plan that makes this member the only one of its groups, and applies it with `--yes`.
/// Without that flag the command fails, since nothing was recovered.
fn recover(arguments: &Recover, out: &mut dyn Write) -> Result<Verdict, Failure> {
    let Recover { directory, fence_floor, groups, yes, json } = arguments;
    if read_states(directory)?.held {
        return Err(StorageError::Locked { path: directory.clone(), by_this_process: false }.into());
    }
    let plan = Plan::new(directory, groups, *fence_floor)?;
    if *json {
        return recover_json(arguments, plan, out);
    }

    let shown = directory.to_string_lossy();
    let shown = printable(&shown);
    for (slot, after) in plan.changes() {
        let (node, group) = (&slot.owner.node, &slot.owner.group);
        let removed = removed_members(slot).join(", ");
        let removed = if removed.is_empty() { "(there were no others)" } else { &removed };
        writeln!(out, "{shown}: {node} becomes the only member of group {group}")?;
        writeln!(
            out,
            "  term {} => {}: every new fencing token is higher",
            slot.state.term.0, after.term.0
        )?;
        writeln!(out, "  removed: {removed}")?;
    }
    for (group, why) in plan.skipped() {
        writeln!(out, "{shown}: group {group} is skipped: this member {why}")?;
    }
    writeln!(out, "\n{JOB_STATE_IS_LOST}\n\n{ONE_MEMBER_ONLY}")?;
    if !yes {
        writeln!(
            out,
            "\nNothing was written. Add --yes if no other member was recovered, and the removed\nmembers will never use their old state of these groups again."
        )?;
        return Ok(Verdict::Failed);
    }

    let next = if plan.skipped().is_empty() { NEXT_STEPS } else { NEXT_STEPS_WITH_SKIPPED_GROUPS };
    plan.apply()?;
    writeln!(out, "\n{next}")?;
    Ok(Verdict::Success)
}

fn recover_json(arguments: &Recover, plan: Plan, out: &mut dyn Write) -> Result<Verdict, Failure> {
    let change = |(slot, after): &(Slot, HardState)| {
        json!({
            "group": slot.owner.group,
            "node": slot.owner.node,
            "term_before": slot.state.term.0,
            "term_after": after.term.0,
            "removed": removed_members(slot),
        })
    };
    let skipped = |(group, why): &(GroupId, &str)| json!({ "group": group, "reason": format!("this member {why}") });
    let report = json!({
        "directory": arguments.directory.to_string_lossy(),
        "changes": plan.changes().iter().map(change).collect::<Value>(),
        "skipped": plan.skipped().iter().map(skipped).collect::<Value>(),
        "written": arguments.yes,
    });
    writeln!(stderr(), "{ONE_MEMBER_ONLY}")?;
    if arguments.yes {
        plan.apply()?;
    }
    writeln!(out, "{report}")?;
    Ok(if arguments.yes { Verdict::Success } else { Verdict::Failed })
}

fn removed_members(slot: &Slot) -> Vec<&str> {
    let members = slot.state.record.iter().flat_map(|record| &record.members);
    members.filter(|it| it.node != slot.owner.node).map(|it| it.node.as_str()).collect()
}
