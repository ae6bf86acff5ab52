//! Adds the outermost workflows and chains, which give a request its length and its outcome.
//!
//! A workflow is no agent. It is added after the tree of acts is built, so that it becomes no
//! call's caller.

use std::collections::HashSet;

use super::Act;
use super::act::WorkflowRole;
use super::ancestry::Ancestry;

#[derive(Debug)]
pub(super) struct Workflow {
    pub(super) act: Act,
    /// Whether it is a framework's chain, which may also be as little as a prompt template.
    pub(super) is_chain: bool,
}

/// Adds the workflows that are below no act and no other workflow, and marks the acts below them.
pub(super) fn add_outermost(workflows: Vec<Workflow>, ancestry: &Ancestry, acts: &mut Vec<Act>) {
    if workflows.is_empty() {
        return;
    }

    let mut outermost = outermost(workflows, ancestry, acts);
    let parents = vec![None; outermost.len()];
    ancestry.attribute(&mut outermost, &parents);

    let keys: HashSet<_> = outermost.iter().map(Act::key).collect();
    for act in acts.iter_mut() {
        if ancestry.lineage(act.parent_key()).any(|span| keys.contains(&span)) {
            act.workflow = WorkflowRole::Inside;
        }
    }

    for act in &mut outermost {
        act.workflow = WorkflowRole::Outermost;
    }
    acts.append(&mut outermost);
}

fn outermost(workflows: Vec<Workflow>, ancestry: &Ancestry, acts: &[Act]) -> Vec<Act> {
    let traces: HashSet<u128> = acts.iter().map(|act| act.trace).collect();
    let with_tasks: HashSet<u128> =
        acts.iter().filter(|act| act.task.is_some()).map(|act| act.trace).collect();
    let workflow_keys: HashSet<_> = workflows.iter().map(|it| it.act.key()).collect();
    let mut act_keys: HashSet<_> = acts.iter().map(Act::key).collect();

    let mut outermost = Vec::new();
    for Workflow { act, is_chain } in workflows {
        let mut above = ancestry.lineage(act.parent_key());
        let is_nested = above.any(|key| workflow_keys.contains(&key) || act_keys.contains(&key));
        let is_idle_chain = is_chain && act.error.is_none() && !traces.contains(&act.trace);

        // A task has its own length and outcome.
        if is_nested || is_idle_chain || with_tasks.contains(&act.trace) {
            continue;
        }

        // A span may be read twice, and a cancelled one is an act already.
        if act_keys.insert(act.key()) {
            outermost.push(act);
        }
    }
    outermost
}
