//! Groups the problems for a screen, so that each is shown once with its remedy.

use hustings::internal::conditions::ConditionKind;

use super::problem::Problem;
use crate::advice::Advice;

/// Each member words these in its own way, and one of them says enough.
const SAID_BY_ALL: [ConditionKind; 5] = [
    ConditionKind::ClocksDiffer,
    ConditionKind::NoLeader,
    ConditionKind::NoQuorum,
    ConditionKind::TooFar,
    ConditionKind::WaitsForMembers,
];

/// The problems that have one remedy.
#[derive(Debug)]
pub struct Entry<'j> {
    /// The worst first.
    pub problems: Vec<&'j Problem>,
    /// Their remedy.
    pub remedy: Option<&'j Advice>,
}

pub(super) fn of(problems: &[Problem]) -> Vec<Entry<'_>> {
    let mut entries = Vec::<Entry<'_>>::new();
    for problem in problems {
        let remedy = problem.remedy.as_ref();
        match entries.iter_mut().find(|entry| remedy.is_some() && entry.remedy == remedy) {
            Some(entry) => entry.problems.push(problem),
            None => entries.push(Entry { problems: vec![problem], remedy }),
        }
    }
    entries
}

impl<'j> Entry<'j> {
    /// Returns the problems whose texts describe this entry. The others only follow from these, or
    /// repeat them.
    #[must_use]
    pub fn described(&self) -> Vec<&'j Problem> {
        let mut roots =
            Vec::from_iter(self.problems.iter().copied().filter(|it| !it.is_consequence));

        // A member's own words have more details than those for the whole group.
        roots.sort_by_key(|problem| problem.node.is_none());

        let mut described = Vec::<&Problem>::new();
        for problem in roots {
            let is_said_by_all = problem.condition().is_some_and(|it| SAID_BY_ALL.contains(&it));
            if !(is_said_by_all && described.iter().any(|it| it.kind == problem.kind)) {
                described.push(problem);
            }
        }
        described
    }
}
