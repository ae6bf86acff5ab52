//! Assigns the acts of a task to lanes. The lanes are numbered from the top: the members, one lane
//! for all tasks, and then the agents.

use crate::agents::{Act, Ancestors, Kind, Request};
use crate::render::group::GroupChart;

/// The most acts that are drawn of one task.
const ACTS_MAX: usize = 200;

pub(super) struct TaskLanes<'g> {
    group: &'g GroupChart,
    ancestors: Ancestors<'g>,
}

/// Returns the acts that the page shows of `task`, in time order.
pub(super) fn drawn_acts(task: &Request) -> &[Act] {
    &task.acts[..task.acts.len().min(ACTS_MAX)]
}

impl<'g> TaskLanes<'g> {
    pub(super) fn of(group: &'g GroupChart, task: &'g Request) -> TaskLanes<'g> {
        TaskLanes { group, ancestors: Ancestors::of(&task.acts) }
    }

    /// Returns the lane of the member or agent that acted, or else the tasks' own lane.
    pub(super) fn of_act(&self, act: &'g Act) -> usize {
        let performer = match act.kind {
            Kind::Worked => act.about.as_ref(),
            _ => self.ancestors.find(act, |act| act.by.as_ref()),
        };
        performer.and_then(|name| self.by_name(name)).unwrap_or(self.of_all_tasks())
    }

    pub(super) fn by_name(&self, name: &str) -> Option<usize> {
        if let Some(member) = self.group.node(name) {
            return Some(member);
        }
        let agent = self.group.tasks.agents.iter().position(|agent| agent.name == name)?;
        Some(self.of_all_tasks() + 1 + agent)
    }

    fn of_all_tasks(&self) -> usize {
        self.group.nodes.len()
    }
}
