//! Finds the task of a call whose step's span was lost, by the time at which the call began.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Bound::{Excluded, Unbounded};

use super::claims::{Claim, Claimants, Claims};
use super::{ByTask, Task};
use crate::Name;
use crate::agents::awards::lost_awards;
use crate::agents::{Act, Kind};

/// The attempts at steps in one trace whose spans are missing.
pub(super) struct LostSteps<'a> {
    all: StepIndex<'a>,
    /// Those that the leader ran itself.
    local: StepIndex<'a>,
}

struct LostStep<'a> {
    award: &'a Act,
    /// From the award to the start of the next attempt, or to the end of the task.
    claim: Claim<u64, Task<'a>>,
}

struct StepIndex<'a> {
    of_any_worker: Claims<u64, Task<'a>>,
    by_worker: HashMap<Option<&'a Name>, Claims<u64, Task<'a>>>,
}

/// An act of a task that can end an attempt.
#[derive(PartialEq, Eq, Hash)]
enum Ending<'a> {
    /// An award of this step.
    Award(Option<&'a Name>),
    Takeover,
    Report,
}

/// The start times of a task's endings.
struct Endings<'a>(HashMap<Ending<'a>, BTreeSet<u64>>);

impl<'a> LostSteps<'a> {
    pub(super) fn of(acts: &'a [Act], tasks: &ByTask<'a>) -> LostSteps<'a> {
        let mut steps = Vec::new();
        for (task, positions) in tasks {
            let Some(task) = *task else { continue };
            let endings = Endings::of(positions.iter().map(|at| &acts[*at]));
            for at in lost_awards(acts, positions, &HashSet::new()) {
                let award = &acts[at];
                let claim = Claim { task, from: award.start, until: endings.end_of(award) };
                steps.push(LostStep { award, claim });
            }
        }

        let all = StepIndex::of(&steps);
        steps.retain(|step| step.award.is_local_award());
        LostSteps { all, local: StepIndex::of(&steps) }
    }

    /// Returns the only task that had a lost step open when `top` began. `top` is the topmost act
    /// of a subtree without a task.
    pub(super) fn task_of(&self, top: &Act) -> Option<Task<'a>> {
        if top.is_orphan {
            return self.all.task_of(top);
        }

        // A step that the leader ran itself may also claim an act that is no orphan, unless that is
        // a root span.
        if top.parent == 0 { None } else { self.local.task_of(top) }
    }
}

impl<'a> StepIndex<'a> {
    fn of(steps: &[LostStep<'a>]) -> StepIndex<'a> {
        let mut by_worker: HashMap<_, Vec<_>> = HashMap::new();
        for step in steps {
            by_worker.entry(step.award.about.as_ref()).or_default().push(step.claim);
        }

        StepIndex {
            of_any_worker: Claims::of(steps.iter().map(|step| step.claim)),
            by_worker: by_worker.into_iter().map(|(name, own)| (name, Claims::of(own))).collect(),
        }
    }

    fn task_of(&self, top: &Act) -> Option<Task<'a>> {
        // Steps awarded to the agent that performed `top` take precedence.
        let of_performer = self.by_worker.get(&top.by.as_ref()).map(|own| own.at(top.start));
        let claimants = match of_performer {
            None | Some(Claimants::None) => self.of_any_worker.at(top.start),
            Some(claimants) => claimants,
        };

        match claimants {
            Claimants::One(task) => Some(task),
            Claimants::None | Claimants::Several => None,
        }
    }
}

impl<'a> Endings<'a> {
    fn of(task: impl Iterator<Item = &'a Act>) -> Endings<'a> {
        let mut starts: HashMap<_, BTreeSet<u64>> = HashMap::new();
        for act in task {
            let ending = match act.kind {
                Kind::Awarded => Ending::Award(act.detail.as_ref()),
                Kind::Resumed => Ending::Takeover,
                Kind::Reported => Ending::Report,
                _ => continue,
            };
            starts.entry(ending).or_default().insert(act.start);
        }
        Endings(starts)
    }

    /// Returns the time by which the attempt that `award` began was over.
    fn end_of(&self, award: &'a Act) -> u64 {
        let repeat = self.next(&Ending::Award(award.detail.as_ref()), award.start);
        let mut end = repeat.min(self.next(&Ending::Report, award.start));

        // A new leader ends a step that the former one ran itself.
        if award.is_local_award() {
            end = end.min(self.next(&Ending::Takeover, award.start));
        }
        end
    }

    /// Returns the first time of `ending` after `after`, or else `u64::MAX`.
    fn next(&self, ending: &Ending<'a>, after: u64) -> u64 {
        let Some(starts) = self.0.get(ending) else { return u64::MAX };
        starts.range((Excluded(after), Unbounded)).next().copied().unwrap_or(u64::MAX)
    }
}
