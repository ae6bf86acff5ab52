//! The actions of the simulated operator, who scales, restarts and repairs the cluster during a
//! run. They are generated in advance, so that the shrinker can drop some from a failing run.

use std::fmt;

use crate::sim::rng::Rng;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Deployment {
    /// By lists of names, over a transport that needs no addresses.
    #[default]
    Names,
    /// By lists of names and addresses. A member is reached only at its current address.
    Addresses,
    /// As a `StatefulSet`: the first pods bootstrap the cluster, and later ones join by themselves.
    Pods,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    ScaleUp,
    ScaleDown,
    Replace,
    Move,
    RemoveAfterCrash,
    WipeMinority,
    WipeMajority,
    /// This and `BootstrapAgain` only occur as the recovery from [`Action::WipeMajority`].
    RecoverAlone,
    BootstrapAgain,
    AddGroup,
    RemoveGroup,
    RollingRestart,
    FullRestart,
    /// This and the following mistakes only occur in the seeds that draw them. Each is undone.
    WrongDirectory,
    WrongRestore,
    WrongReplacement,
    WrongSetting,
    /// Only occurs during a mistake, or right after its undoing.
    CompareSpare,
}

impl Action {
    const ALL: [Action; 18] = [
        Action::ScaleUp,
        Action::ScaleDown,
        Action::Replace,
        Action::Move,
        Action::RemoveAfterCrash,
        Action::WipeMinority,
        Action::WipeMajority,
        Action::RecoverAlone,
        Action::BootstrapAgain,
        Action::AddGroup,
        Action::RemoveGroup,
        Action::RollingRestart,
        Action::FullRestart,
        Action::WrongDirectory,
        Action::WrongRestore,
        Action::WrongReplacement,
        Action::WrongSetting,
        Action::CompareSpare,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Action::ScaleUp => "scale up",
            Action::ScaleDown => "scale down",
            Action::Replace => "replace a member",
            Action::Move => "move a member",
            Action::RemoveAfterCrash => "remove a member right after a crash",
            Action::WipeMinority => "wipe a minority of the disks",
            Action::WipeMajority => "wipe half of the disks or more",
            Action::RecoverAlone => "recover from one disk",
            Action::BootstrapAgain => "bootstrap again above the last fence",
            Action::AddGroup => "add a group by a rollout",
            Action::RemoveGroup => "remove a group by a rollout",
            Action::RollingRestart => "rolling restart with stale peer lists",
            Action::FullRestart => "full restart with stale peer lists",
            Action::WrongDirectory => "start on an empty directory, and go back",
            Action::WrongRestore => "restore a backup, and take it back",
            Action::WrongReplacement => "replace a member, and return its first disk",
            Action::WrongSetting => "roll out a wrong setting, and roll it back",
            Action::CompareSpare => "crash the leader after counting spare voters",
        }
    }
}

/// One action of a run. Its kind is chosen when it starts, from those that are possible then.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Step {
    /// Decides the action and its members.
    pub(super) seed: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Schedule {
    pub(super) deployment: Deployment,
    /// The members start with a second group.
    pub(super) two_groups: bool,
    pub(super) steps: Vec<Step>,
}

impl Schedule {
    /// Returns a random schedule, and the number of bootstrap members.
    pub(super) fn draw(seed: u64) -> (Schedule, usize) {
        use Deployment::{Addresses, Names, Pods};
        let mut rng = Rng::stream(seed, "operator");
        let deployment = [Names, Addresses, Addresses, Pods, Pods][rng.index(5)];
        let sizes = if deployment == Pods { [1, 2, 3, 3, 3] } else { [3, 3, 3, 3, 5] };
        let members = sizes[rng.index(sizes.len())];
        let two_groups = rng.chance(0.2);
        let count = [2, 2, 3, 3, 5][rng.index(5)];
        let steps = (0..count).map(|_| Step { seed: rng.next_u64() }).collect();
        (Schedule { deployment, two_groups, steps }, members)
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let deployment = match self.deployment {
            Deployment::Names => "lists of names",
            Deployment::Addresses => "lists of addresses",
            Deployment::Pods => "a StatefulSet",
        };
        let groups = if self.two_groups { "two groups" } else { "one group" };
        write!(f, "{deployment}, {groups} at first, {} operator actions", self.steps.len())
    }
}

/// The number of operator actions of each kind in a run of [`operate`](super::operate).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Actions([u64; Action::ALL.len()]);

impl Actions {
    /// Returns each kind of simulated operator action by name, with how often it occurred.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, u64)> {
        Action::ALL.into_iter().map(Action::name).zip(self.0)
    }

    /// Adds each operator action count of `other`, from another simulated run, to this one's.
    pub fn add(&mut self, other: &Actions) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, count)| *sum += count);
    }

    pub(super) fn count(&mut self, action: Action) {
        self.0[action as usize] += 1;
    }
}
