//! Adds the cancelled work of leaders, and the failed attempts of jobs, to the acts of agents.

use std::collections::HashSet;

use super::tree::Positions;
use crate::Name;
use crate::agents::Act;
use crate::agents::ancestry::Ancestry;
use crate::agents::workflows::Workflow;

/// Adds the outermost unfinished span around agents' work as an act. A cancelled span within an act
/// marks that act instead.
pub(super) fn add(
    mut unfinished: Vec<Act>,
    workflows: &[Workflow],
    ancestry: &Ancestry,
    acts: &mut Vec<Act>,
    positions: &mut Positions,
) {
    if unfinished.is_empty() {
        return;
    }

    let traces = traces_without_tasks(acts, workflows);
    let agent_jobs = ancestry.jobs_in(&traces);

    // The outermost first, so that the spans within it find it.
    unfinished.sort_by_cached_key(|work| ancestry.lineage(work.key()).count());
    for work in unfinished {
        if let Some(at) = positions.nearest(work.key(), ancestry) {
            acts[at].has_lost_spans |= work.is_cut_short();
        } else if traces.contains(&work.trace) || is_failed_attempt(&work, &agent_jobs) {
            positions.push(work, acts);
        }
    }
}

/// Returns the traces that have acts or workflows, and no task. In any other trace, an added span
/// would show up as a request of its own.
fn traces_without_tasks(acts: &[Act], workflows: &[Workflow]) -> HashSet<u128> {
    let mut traces: HashSet<u128> = acts.iter().map(|act| act.trace).collect();
    traces.extend(workflows.iter().map(|workflow| workflow.act.trace));
    for act in acts.iter().filter(|act| act.task.is_some()) {
        traces.remove(&act.trace);
    }
    traces
}

/// An attempt of a job may fail before its first call, and leave no act. It still counts if other
/// attempts show that the job runs agents. The attempt's `detail` is the name of its job.
fn is_failed_attempt(work: &Act, agent_jobs: &HashSet<&Name>) -> bool {
    !work.is_cut_short() && work.detail.as_ref().is_some_and(|job| agent_jobs.contains(job))
}
