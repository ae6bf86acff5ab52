//! Decides which lines of one member in one group must stay.
//!
//! Lines stay near either end of a streak (a series of lines of one kind), and around a break such
//! as a clock step or a missing sign of life. Times are in nanoseconds.
//!
//! `thinning.rs` calls `add` for each line, then `finish`, and writes the markers.

use std::collections::BTreeMap;

use super::line::{Body, Line, Sign};
use super::streaks::{EDGE, StreakId, Streaks};
use super::{CONTEXT, SECOND, key};
use crate::observe::reports::Report;

/// The smallest clock step; less is drift. The writer rereads the clocks after twice as much.
const CLOCK_STEP_MIN: u128 = 50_000_000;
/// The lower bound of `tail_lines` in `finish`, which limits the lines kept at the end of a streak.
const TAIL_LINES_MIN: usize = 200;

#[derive(Default)]
pub(super) struct Stream {
    items: Vec<Item>,
    /// The time and the line number at which each streak occurred last.
    ends: BTreeMap<StreakId, (u64, usize)>,
    /// The process's last sign of life, and its time.
    sign: Option<(Sign, u64)>,
    /// The term and the vote of the process's last event.
    vote: Option<(Option<u64>, Option<u32>)>,
    /// The disk and the incarnation of the last line.
    disk: (u32, u64),
    /// A break has occurred, so the next line is *notable*: kept with the lines around it.
    is_interrupted: bool,
}

/// The facts about one line that its marker needs.
#[derive(Default)]
pub(super) struct Item {
    pub(super) number: usize,
    /// The latest wall-clock time so far: a summary is written long after its events.
    pub(super) wall: u64,
    /// Wall clock minus monotonic clock.
    pub(super) offset: i128,
    /// Identifies the process that wrote the line.
    pub(super) start_id: Option<u64>,
    pub(super) term: Option<u64>,
    /// The first and last sequence number of the events that the line stands for.
    pub(super) sequences: Option<(u64, u64)>,
    pub(super) committed: Option<u64>,
    /// Whether it stands for events other than routine commits.
    pub(super) has_events: bool,
    pub(super) job: Option<Box<Report>>,
    pub(super) is_sign: bool,
    pub(super) is_failure: bool,
    pub(super) is_restart: bool,
    pub(super) is_kept: bool,
    is_notable: bool,
    streaks: Vec<StreakId>,
}

impl Item {
    fn new(number: usize, line: &Line<'_>) -> Item {
        let mut item = Item {
            number,
            wall: line.wall,
            offset: i128::from(line.wall) - i128::from(line.at),
            start_id: line.who.start_id(),
            term: line.term,
            sequences: line.sequences,
            is_failure: line.is_failure,
            job: line.job.clone(),
            ..Item::default()
        };
        match line.body {
            Body::Sign(_) => item.is_sign = true,
            Body::Event { .. } | Body::Repeated => item.has_events = true,
            Body::Jobs { committed, .. } => item.committed = committed,
            Body::Report { .. } | Body::Status => {}
        }
        item
    }

    /// Whether the line shows no change.
    pub(super) fn is_steady(&self) -> bool {
        self.streaks.is_empty()
    }
}

impl Stream {
    /// Adds the line with this `number`, and records its kinds in `streaks`.
    pub(super) fn add(&mut self, number: usize, line: &Line<'_>, streaks: &mut Streaks) {
        let mut item = Item::new(number, line);
        let restart = self.detect_restart(&mut item, line);

        // Not `||`: `violates_vote_rules` must record every vote.
        if self.is_sign_late(item.wall) | self.violates_vote_rules(line) {
            self.interrupt();
        }
        item.is_notable = std::mem::take(&mut self.is_interrupted);

        for kind in restart.into_iter().chain(self.kind(line, streaks)) {
            let (streak, must_keep) =
                streaks.add(scoped(kind, line), item.wall, line.text.as_deref());
            item.is_notable |= must_keep;
            item.streaks.push(streak);
            self.ends.insert(streak, (item.wall, number));
        }
        self.items.push(item);
    }

    /// Keeps the previous line and the next, so that no marker spans this place.
    pub(super) fn interrupt(&mut self) {
        self.is_interrupted = true;
        if let Some(previous) = self.items.last_mut() {
            previous.is_notable = true;
        }
    }

    /// Returns the items of the first `lines` lines, with `is_kept` set. Later lines were added
    /// only to show which streaks go on.
    pub(super) fn finish(mut self, lines: usize) -> Vec<Item> {
        // The end of each streak stays. Limit it in lines as well as in time: a fast loop can fill
        // a small file within `EDGE`, and would then never be thinned.
        let tail_lines = (lines / 2).max(TAIL_LINES_MIN);
        for item in &mut self.items {
            let mut ends = item.streaks.iter().filter_map(|streak| self.ends.get(streak));
            item.is_notable |= ends.any(|(wall, number)| {
                wall.saturating_sub(item.wall) < EDGE * SECOND && number - item.number < tail_lines
            });
        }

        keep_context(self.items.iter_mut());
        keep_context(self.items.iter_mut().rev());
        self.items.retain(|item| item.number < lines);
        self.items
    }

    /// Relates a line to the previous one. Returns the kind of restart between them, if any.
    fn detect_restart(&mut self, item: &mut Item, line: &Line<'_>) -> Option<u32> {
        let disk = (key([line.who.disk]), line.who.incarnation);
        let former_disk = std::mem::replace(&mut self.disk, disk);
        let previous = self.items.last()?;

        let has_stepped = previous.offset.abs_diff(item.offset) >= CLOCK_STEP_MIN;
        if !has_stepped {
            item.wall = item.wall.max(previous.wall);
        }
        if previous.start_id == item.start_id {
            if has_stepped {
                self.interrupt();
            }
            return None;
        }

        item.is_restart = true;
        self.sign = None;
        self.vote = None;

        // A new process may have another monotonic clock, and one with volatile storage has a new
        // disk each time. So these are part of the kind, rather than breaks: a restart loop can
        // still be thinned.
        let clock = if has_stepped { "other clock" } else { "" };
        let is_same_disk = disk.0 == former_disk.0 && disk.1 > former_disk.1;
        Some(key(["restart", clock, if is_same_disk { "" } else { "other disk" }]))
    }

    /// Whether the next sign of life is more than half an interval late.
    fn is_sign_late(&self, wall: u64) -> bool {
        self.sign.is_some_and(|(sign, at)| {
            wall.saturating_sub(at) > sign.interval.saturating_add(sign.interval / 2)
        })
    }

    /// Whether the term fell, or the vote changed within a term. Both violate safety rules (S4 and
    /// S5), so `hustings check` must see these lines.
    fn violates_vote_rules(&mut self, line: &Line<'_>) -> bool {
        let Body::Event { vote, .. } = line.body else { return false };
        let Some((term, former)) = self.vote.replace((line.term, vote)) else { return false };
        line.term < term || (line.term == term && former.is_some() && vote != former)
    }

    /// Returns the line's kind, or `None` if it shows no change: a status, a sign of life like the
    /// previous one, or a job's routine attempt after a success in the same term.
    fn kind(&mut self, line: &Line<'_>, streaks: &mut Streaks) -> Option<u32> {
        match &line.body {
            Body::Event { kind, .. } | Body::Report { kind } => Some(*kind),
            Body::Status => None,
            Body::Repeated => Some(key(["repeated"])),
            Body::Sign(sign) => {
                let previous = self.sign.replace((*sign, line.wall));
                if sign.has_stalled {
                    return Some(key(["stall"]));
                }
                let (previous, _) = previous?;
                (previous.state != sign.state || previous.health != sign.health)
                    .then_some(sign.health)
            }
            Body::Jobs { attempt, .. } => {
                let attempt = attempt.as_ref()?;
                let job = scoped(attempt.job, line);
                let follows_success = streaks.add_attempt(job, line.term?, line.is_failure);
                (!attempt.is_routine || !follows_success).then_some(attempt.kind)
            }
        }
    }
}

/// Makes a kind specific to the line's member and group, so that a loop in one group does not hide
/// the first failure in another.
fn scoped(kind: u32, line: &Line<'_>) -> u32 {
    kind.wrapping_add(key(line.who.stream().iter().map(|name| &**name)))
}

/// Keeps each notable line, and those that follow it closely in the iterator's direction.
fn keep_context<'a>(items: impl Iterator<Item = &'a mut Item>) {
    let mut notable_at = None;
    for item in items {
        if item.is_notable {
            notable_at = Some(item.wall);
        }
        item.is_kept |= notable_at.is_some_and(|at| item.wall.abs_diff(at) <= CONTEXT);
    }
}
