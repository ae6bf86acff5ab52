//! The inputs of a full-stack simulation. They are drawn in advance, so that the shrinker can
//! simplify them.

use std::time::Duration;

use super::operator::Operator;
use crate::raft::config::Timing;
use crate::raft::types::NodeId;
use crate::sim::environment::Environment;
use crate::sim::stack::actions::{Deployment, Schedule};
use crate::sim::stack::faults::{self, Fault, FaultKind};
use crate::sim::stack::options::Options;

const NAMES: [&str; 9] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];

/// The inputs of a run besides its seed.
#[derive(Debug, Clone, PartialEq, Default)]
pub(in super::super) struct Plan {
    /// The members' settings and distances, which replace the timing and `options.delay`.
    pub(in super::super) environment: Option<Environment>,
    pub(in super::super) options: Options,
    pub(in super::super) faults: Vec<Fault>,
    /// The length of the phase with faults.
    pub(in super::super) length: Duration,
    /// The operator's actions, or `None` in a run without an operator.
    pub(in super::super) schedule: Option<Schedule>,
}

impl Plan {
    pub(in super::super) fn draw(seed: u64) -> Plan {
        let environment = Environment::of(seed);
        let options = Options::draw(seed, environment.as_ref());
        let plan = Plan { environment, options, ..Plan::default() };

        let (faults, length) =
            faults::draw(seed, &plan.options, &plan.timing(), plan.has_mistakes());
        Plan { faults, length, ..plan }
    }

    /// A plan with an operator. No fault wipes a disk, or sends forged or replayed requests.
    pub(in super::super) fn operated(seed: u64) -> Plan {
        let environment = Environment::of(seed);
        let (schedule, members) = Schedule::draw(seed);
        // A `StatefulSet` keeps its size, since it may double. All its pods are configured alike.
        let listed = environment.as_ref().filter(|_| schedule.deployment != Deployment::Pods);
        let members = listed.map_or(members, |environment| environment.members.max(3));
        let witness = listed.and_then(|environment| environment.witnesses.first().copied());

        let hosts = Operator::names(&schedule, members).len();
        let options = Options::operated(seed, members, hosts).with_witnesses(witness.as_slice());
        let plan = Plan { environment, options, schedule: Some(schedule), ..Plan::default() };

        // Generate faults for all hosts. Each is mapped to a current member when it is due.
        let everybody = Options { members: hosts, ..plan.options.clone() };
        let (mut faults, length) = faults::draw(seed, &everybody, &plan.timing(), false);
        faults
            .retain(|fault| !matches!(fault.kind, FaultKind::LosesDisk | FaultKind::Flood { .. }));
        Plan { faults, length, ..plan }
    }

    /// A plan without faults, with this longest message delay and with slow observers.
    pub(in super::super) fn steady(delay: Duration, observer_takes: Duration) -> Plan {
        Plan { options: Options::steady(delay, observer_takes), ..Plan::default() }
    }

    pub(in super::super) fn timing(&self) -> Timing {
        self.environment.as_ref().map_or_else(Timing::default, |it| it.timing().clone())
    }

    pub(super) fn has_mistakes(&self) -> bool {
        self.environment.as_ref().is_some_and(|it| it.has_mistakes)
    }

    pub(super) fn names(&self) -> Vec<NodeId> {
        let Options { members, spare, .. } = self.options;
        if let Some(schedule) = &self.schedule {
            return Operator::names(schedule, members);
        }
        let names = NAMES.into_iter().take(members).chain(spare.then_some("x"));
        names.filter_map(|name| NodeId::new(name).ok()).collect()
    }
}
