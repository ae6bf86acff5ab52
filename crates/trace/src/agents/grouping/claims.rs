//! Finds the tasks that claim a moment. One trace may have thousands of claims, and as many orphans
//! that ask, so the claims are swept once and each question is a binary search.
//!
//! The type of time is a parameter so that a test can count its comparisons.

use std::collections::BTreeMap;

/// A task's claim on the time from `from` up to, but without, `until`.
#[derive(Clone, Copy)]
pub(super) struct Claim<Time, Task> {
    pub(super) task: Task,
    pub(super) from: Time,
    pub(super) until: Time,
}

/// The tasks that claim one moment. A task with several claims on it counts once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Claimants<Task> {
    None,
    One(Task),
    Several,
}

pub(super) struct Claims<Time, Task> {
    /// The claimants from each time on, sorted by time. Of entries with one time, the last counts.
    changes: Vec<(Time, Claimants<Task>)>,
}

enum Edge {
    Opens,
    Closes,
}

impl<Time: Copy + Ord, Task: Copy + Ord> Claims<Time, Task> {
    pub(super) fn of(claims: impl IntoIterator<Item = Claim<Time, Task>>) -> Self {
        let mut edges = Vec::new();
        for Claim { task, from, until } in claims {
            if from < until {
                edges.push((from, task, Edge::Opens));
                edges.push((until, task, Edge::Closes));
            }
        }
        edges.sort_unstable_by_key(|(time, ..)| *time);

        // The number of open claims of each task that has any.
        let mut open: BTreeMap<Task, usize> = BTreeMap::new();
        let mut changes = Vec::with_capacity(edges.len());
        for (time, task, edge) in edges {
            let count = open.entry(task).or_default();
            match edge {
                Edge::Opens => *count += 1,
                Edge::Closes => *count -= 1,
            }
            if *count == 0 {
                open.remove(&task);
            }

            let claimants = match open.keys().next() {
                None => Claimants::None,
                Some(only) if open.len() == 1 => Claimants::One(*only),
                Some(_) => Claimants::Several,
            };
            changes.push((time, claimants));
        }
        Claims { changes }
    }

    pub(super) fn at(&self, time: Time) -> Claimants<Task> {
        let past = self.changes.partition_point(|(since, _)| *since <= time);
        self.changes[..past].last().map_or(Claimants::None, |(_, claimants)| *claimants)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::cmp::Ordering;
    use std::collections::BTreeSet;

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    thread_local! {
        static COMPARISONS: Cell<u64> = const { Cell::new(0) };
    }

    /// A time that counts how often it is compared.
    #[derive(Clone, Copy, PartialEq, Eq)]
    struct Counted(u64);

    impl Ord for Counted {
        fn cmp(&self, other: &Counted) -> Ordering {
            COMPARISONS.set(COMPARISONS.get() + 1);
            self.0.cmp(&other.0)
        }
    }

    impl PartialOrd for Counted {
        fn partial_cmp(&self, other: &Counted) -> Option<Ordering> {
            Some(self.cmp(other))
        }
    }

    #[test]
    fn a_question_does_not_scan_the_claims() {
        const TASKS: u64 = 2000;

        // The claims lie apart, and then all overlap.
        for length in [5, 10 * TASKS] {
            COMPARISONS.set(0);
            let claims = Claims::of((0..TASKS).map(|task| Claim {
                task,
                from: Counted(10 * task),
                until: Counted(10 * task + length),
            }));
            for task in 0..TASKS {
                assert_ne!(claims.at(Counted(10 * task + 1)), Claimants::None);
            }

            let per_task = COMPARISONS.get() / TASKS;
            assert!(per_task <= 100, "{per_task} comparisons for each of {TASKS} tasks");
        }
    }

    #[test]
    fn the_claimants_are_the_tasks_whose_claims_contain_the_time() {
        for seed in 0..200 {
            let mut random = StdRng::seed_from_u64(seed);
            let all = Vec::from_iter((0..seed % 8).map(|_| Claim::<u64, u64> {
                task: random.random_range(0..3),
                from: random.random_range(0..10),
                until: random.random_range(0..10),
            }));

            let claims = Claims::of(all.iter().copied());
            for time in 0..10 {
                let open = all.iter().filter(|claim| (claim.from..claim.until).contains(&time));
                let tasks = BTreeSet::from_iter(open.map(|claim| claim.task));
                let expected = match Vec::from_iter(tasks)[..] {
                    [] => Claimants::None,
                    [only] => Claimants::One(only),
                    _ => Claimants::Several,
                };
                assert_eq!(claims.at(time), expected, "seed {seed}, time {time}");
            }
        }
    }
}
