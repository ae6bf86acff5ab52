//! Removes one node from a failing simulator script, to try it on a smaller cluster.

use crate::raft::node::{Control, Input};
use crate::sim::story::command::{Command, Edge, Inject, Misconfigured, Setting};

/// The setting and the commands without the node at `at`; the other nodes keep their order. `None`
/// if no bootstrap member would be left.
pub(super) fn without_node(
    setting: &Setting,
    commands: &[Command],
    at: usize,
) -> Option<(Setting, Vec<Command>)> {
    let mut setting = setting.clone();
    let name = setting.names().get(at)?.to_string();
    let founders = setting.founders() - usize::from(at < setting.founders());
    setting.nodes.remove(at);
    if founders == 0 {
        return None;
    }
    setting.founders = (founders < setting.nodes.len()).then_some(founders);

    let removal = NodeRemoval { at, name };
    setting.priorities = setting
        .priorities
        .iter()
        .filter_map(|(node, p)| Some((removal.node(*node)?, *p)))
        .collect();
    setting.witnesses = removal.nodes(&setting.witnesses).unwrap_or_default();
    let misconfigured = setting.misconfigured.iter().filter_map(|machine| {
        Some(Misconfigured { node: removal.node(machine.node)?, ..machine.clone() })
    });
    setting.misconfigured = misconfigured.collect();
    Some((setting, commands.iter().filter_map(|command| removal.command(command)).collect()))
}

struct NodeRemoval {
    at: usize,
    name: String,
}

impl NodeRemoval {
    /// The command with its nodes renumbered, or `None` if it must be dropped.
    fn command(&self, command: &Command) -> Option<Command> {
        Some(match command {
            Command::Start(nodes) => Command::Start(self.nodes(nodes)?),
            Command::Kill(nodes, death) => Command::Kill(self.nodes(nodes)?, *death),
            Command::Wipe(at) => Command::Wipe(self.node(*at)?),
            Command::Lose(at) => Command::Lose(self.node(*at)?),
            Command::Return(at) => Command::Return(self.node(*at)?),
            Command::Restore(at) => Command::Restore(self.node(*at)?),
            Command::Pause(at, length) => Command::Pause(self.node(*at)?, *length),
            Command::Input(at, input) => Command::Input(self.node(*at)?, self.input(input)?),
            Command::Links(edges, change) => Command::Links(self.edges(edges)?, change.clone()),
            Command::Reset(edges) => Command::Reset(self.edges(edges)?),
            Command::Refuse(edges) => Command::Refuse(self.edges(edges)?),
            Command::Disk(nodes, change) => Command::Disk(self.nodes(nodes)?, change.clone()),
            Command::Clock(at, ppm) => Command::Clock(self.node(*at)?, *ppm),
            Command::Boot(at, reading, ppm) => Command::Boot(self.node(*at)?, *reading, *ppm),
            Command::Work(nodes, options) => Command::Work(self.nodes(nodes)?, options.clone()),
            Command::Version(at, version) => Command::Version(self.node(*at)?, *version),
            Command::Inject(inject) => {
                let edge = (self.node(inject.edge.0)?, self.node(inject.edge.1)?);
                Command::Inject(Inject { edge, ..inject.clone() })
            }
            // Seeds never generate expectations, so their nodes need no renumbering.
            Command::RunUntil(..) | Command::Expect(_) => return None,
            Command::Set
            | Command::Retime(_)
            | Command::Faults(_)
            | Command::Calm
            | Command::Require(_)
            | Command::Run(_)
            | Command::Mark
            | Command::Show(_) => command.clone(),
        })
    }

    /// The node's new index, or `None` for the removed node.
    fn node(&self, node: usize) -> Option<usize> {
        match node.cmp(&self.at) {
            std::cmp::Ordering::Less => Some(node),
            std::cmp::Ordering::Equal => None,
            std::cmp::Ordering::Greater => Some(node - 1),
        }
    }

    fn nodes(&self, nodes: &[usize]) -> Option<Vec<usize>> {
        let left: Vec<usize> = nodes.iter().filter_map(|node| self.node(*node)).collect();
        (!left.is_empty()).then_some(left)
    }

    fn edges(&self, edges: &[Edge]) -> Option<Vec<Edge>> {
        let left: Vec<Edge> = edges
            .iter()
            .filter_map(|(from, to)| Some((self.node(*from)?, self.node(*to)?)))
            .collect();
        (!left.is_empty()).then_some(left)
    }

    fn input(&self, input: &Input) -> Option<Input> {
        let names_removed = match input {
            Input::Control(Control::SuccessorAfterFailure(Some(to)))
            | Input::Transfer(Some(to))
            | Input::AddMember(to)
            | Input::RemoveMember(to) => to.as_str() == self.name,
            _ => false,
        };
        (!names_removed).then(|| input.clone())
    }
}
