//! Judges a run by the children's writes. It reads no log or status of a supervisor.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::processes::Process;
use super::store::Write;

/// The test had stopped the child with this fence, and its grandchild, during that time.
#[derive(Debug)]
pub(super) struct Freeze {
    pub(super) fence: u64,
    pub(super) during: Range<Duration>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Violation {
    /// A child or grandchild was still writing `by` after its successor's first write.
    Overlap { fence: u64, successor: u64, by: Duration },
    /// The store accepted a write that began after a successor's.
    LateWriteAccepted { fence: u64, successor: u64 },
    /// Two children had the same fence.
    FenceReused { fence: u64 },
    /// A child began after one with a higher fence.
    FenceFell { fence: u64, after: u64 },
}

/// The writes under one fence.
struct Tenure {
    first: Duration,
    last: Duration,
    last_accepted: Option<Duration>,
    children: BTreeSet<Process>,
}

pub(super) fn violations(writes: &[Write], freezes: &[Freeze]) -> Vec<Violation> {
    let tenures = tenures(writes);
    let mut found = Vec::new();
    for (&fence, old) in &tenures {
        if old.children.len() > 1 {
            found.push(Violation::FenceReused { fence });
        }
        for (&successor, new) in tenures.range(fence + 1..) {
            let was_frozen =
                freezes.iter().any(|it| it.fence == fence && it.during.contains(&new.first));
            if old.first > new.first {
                found.push(Violation::FenceFell { fence, after: successor });
            } else if old.last > new.first && !was_frozen {
                found.push(Violation::Overlap { fence, successor, by: old.last - new.first });
            } else if old.last_accepted > Some(new.first) {
                found.push(Violation::LateWriteAccepted { fence, successor });
            }
        }
    }
    found
}

fn tenures(writes: &[Write]) -> BTreeMap<u64, Tenure> {
    let mut tenures = BTreeMap::new();
    for write in writes {
        let at = write.at;
        let new = Tenure { first: at, last: at, last_accepted: None, children: BTreeSet::new() };
        let tenure = tenures.entry(write.fence).or_insert(new);
        tenure.first = tenure.first.min(at);
        tenure.last = tenure.last.max(at);
        if write.accepted {
            tenure.last_accepted = tenure.last_accepted.max(Some(at));
        }
        if !write.is_grandchild {
            tenure.children.insert(write.writer);
        }
    }
    tenures
}

#[derive(Debug)]
#[expect(dead_code, reason = "some counts are only printed")]
pub(super) struct Summary {
    fences: usize,
    writes: usize,
    pub(super) refused: usize,
    /// Children that wrote after they had received SIGTERM.
    pub(super) ignored_sigterm: usize,
}

impl Summary {
    pub(super) fn of(writes: &[Write]) -> Summary {
        let stubborn = writes.iter().filter(|write| write.after_sigterm && !write.is_grandchild);
        Summary {
            fences: tenures(writes).len(),
            writes: writes.len(),
            refused: writes.iter().filter(|write| !write.accepted).count(),
            ignored_sigterm: stubborn.map(|write| write.fence).collect::<BTreeSet<_>>().len(),
        }
    }
}

mod tests {
    use super::Violation::*;
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn write(at: u64, fence: u64) -> Write {
        Write {
            at: ms(at),
            fence,
            node: "a".to_owned(),
            writer: Process { id: 100, started: fence },
            is_grandchild: false,
            after_sigterm: false,
            accepted: true,
        }
    }

    fn refused(at: u64, fence: u64) -> Write {
        Write { accepted: false, ..write(at, fence) }
    }

    #[test]
    fn a_late_write_is_an_overlap_even_if_refused_or_by_a_grandchild() {
        assert_eq!(violations(&[write(0, 1), write(9, 1), write(10, 2)], &[]), []);
        for late in [write(13, 1), refused(13, 1), Write { is_grandchild: true, ..refused(13, 1) }]
        {
            let found = violations(&[write(0, 1), write(10, 2), late], &[]);
            assert_eq!(found, [Overlap { fence: 1, successor: 2, by: ms(3) }]);
        }
    }

    #[test]
    fn a_freeze_excuses_only_refused_writes_of_the_child_that_missed_its_successor() {
        let judge = |late, fence, until| {
            let freeze = Freeze { fence, during: ms(1)..ms(until) };
            violations(&[write(0, 1), write(10, 2), late], &[freeze])
        };
        let overlap = [Overlap { fence: 1, successor: 2, by: ms(3) }];
        assert_eq!(judge(refused(13, 1), 1, 12), []);
        assert_eq!(judge(write(13, 1), 1, 12), [LateWriteAccepted { fence: 1, successor: 2 }]);
        assert_eq!(judge(refused(13, 1), 2, 12), overlap);
        assert_eq!(judge(refused(13, 1), 1, 8), overlap);
    }

    #[test]
    fn a_fence_that_falls_or_is_reused_is_found() {
        let fell = violations(&[write(0, 2), refused(5, 1)], &[]);
        assert_eq!(fell, [FenceFell { fence: 1, after: 2 }]);
        let second = Write { writer: Process { id: 101, started: 9 }, ..write(5, 1) };
        assert_eq!(violations(&[write(0, 1), second], &[]), [FenceReused { fence: 1 }]);
    }
}
