//! Tracks the kinds of line that keep occurring. The archive stores this between rotations, so that
//! a loop is still known in the next file, and after a restart. Times here are Unix seconds.
//!
//! Thinning keeps the ends of a streak, and omits its middle.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{SECOND, key};

/// The longest pause within a streak. A job that fails every five minutes comes back to one of three
/// members within this time.
pub(super) const GAP_MAX: u64 = 20 * 60;
/// The time at each end of a streak in which all lines are kept.
pub(super) const EDGE: u64 = 2 * 60;
/// The occurrences that stay at the start of a streak, however long they take.
const FIRST_KEPT: u64 = 10;
/// The error texts that a streak keeps at once. After them it keeps one an hour, because a text with
/// a request id is new every time.
const TEXTS_KEPT: usize = 8;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(in crate::observe::journal) struct Streaks {
    kinds: BTreeMap<u32, Streak>,
    /// The term of each job's last attempt, if that succeeded.
    successes: BTreeMap<u32, u64>,
}

/// The occurrences of one kind of line, with no long pause between them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Streak {
    first: u64,
    last: u64,
    /// The number of seconds in which it occurred.
    count: u64,
    /// The longest pause.
    gap: u64,
    /// The hashes of its error texts: first as they are, then without the words that have digits.
    #[serde(skip_serializing_if = "Option::is_none")]
    texts: Option<[Texts; 2]>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Texts {
    known: Vec<u32>,
    added_at: u64,
}

/// A kind, and the start of its streak.
pub(super) type StreakId = (u32, u64);

impl Streaks {
    /// Records an occurrence at `wall` nanoseconds. Returns its streak, and whether the line must
    /// stay because it is early in the streak or has a new error text.
    pub(super) fn add(&mut self, kind: u32, wall: u64, text: Option<&str>) -> (StreakId, bool) {
        let now = wall / SECOND;
        let streak = self.kinds.entry(kind).or_default();
        if streak.count == 0 || streak.has_ended(now) {
            *streak = Streak { first: now, last: now, count: 1, ..Streak::default() };
        }

        streak.count = streak.count.saturating_add(u64::from(now != streak.last));
        streak.gap = streak.gap.max(now.abs_diff(streak.last));
        streak.last = now;

        let is_new_text = text.is_some_and(|text| streak.add_text(text, now));
        ((kind, streak.first), is_new_text || streak.count <= FIRST_KEPT || streak.age() < EDGE)
    }

    /// Records an attempt. Returns whether the job's previous one was a success in the same term:
    /// in between terms, it may have failed on another member.
    pub(super) fn add_attempt(&mut self, job: u32, term: u64, is_failure: bool) -> bool {
        let previous = match is_failure {
            true => self.successes.remove(&job),
            false => self.successes.insert(job, term),
        };
        previous == Some(term)
    }

    pub(super) fn forget_ended(&mut self, wall: u64) {
        self.kinds.retain(|_, streak| !streak.has_ended(wall / SECOND));
    }

    /// Forgets at least a quarter of the entries. More lines are then kept than necessary.
    pub(in crate::observe::journal) fn shrink(&mut self) {
        for _ in 0..(self.kinds.len() + self.successes.len()).div_ceil(4) {
            if self.successes.pop_last().is_none() {
                self.kinds.pop_last();
            }
        }
    }
}

impl Streak {
    fn age(&self) -> u64 {
        self.last.saturating_sub(self.first)
    }

    fn has_ended(&self, now: u64) -> bool {
        // An old streak's usual pause is known. Four times its longest one means that it has ended.
        let gap_max = match self.age() < GAP_MAX {
            true => GAP_MAX,
            false => self.gap.saturating_mul(4).clamp(EDGE, GAP_MAX),
        };
        now.abs_diff(self.last) > gap_max
    }

    /// Returns whether an error text is new, exactly or in its wording. The two are limited
    /// separately, so texts that differ only in numbers cannot crowd out one with new words.
    fn add_text(&mut self, text: &str, now: u64) -> bool {
        let [exact, wording] = self.texts.get_or_insert_default();
        let words = text.split(' ').filter(|word| !word.bytes().any(|byte| byte.is_ascii_digit()));
        exact.add(key([text]), now) | wording.add(key(words), now)
    }
}

impl Texts {
    /// Remembers the hash of a text. Returns `false` if it is known, or exceeds `TEXTS_KEPT`.
    fn add(&mut self, text: u32, now: u64) -> bool {
        let is_full = self.known.len() >= TEXTS_KEPT;
        if self.known.contains(&text) || (is_full && now.abs_diff(self.added_at) < 3600) {
            return false;
        }

        if is_full {
            self.known.remove(0);
        }
        self.known.push(text);
        self.added_at = now;
        true
    }
}
