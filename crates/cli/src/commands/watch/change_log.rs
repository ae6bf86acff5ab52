//! Turns successive surveys into lines of text, and folds the changes that retries cause.
//!
//! Work that keeps failing changes leaders and roles with each retry. A periodic count of the
//! failures replaces those changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hustings::NodeId;
use hustings::status::Working;
use hustings_trace::internal::MomentInternals;
use hustings_trace::internal::explain::Moment;
use hustings_trace::internal::printable;

use super::{Fact, Topic, facts};
use crate::cluster::summary::headline;
use crate::cluster::summary::work::{failing_members, last_failure};
use crate::cluster::survey::{Group, Survey};
use crate::evidence::store;

/// The time between two lines about something that keeps repeating.
const SUMMARY_INTERVAL: Duration = Duration::from_secs(30);
/// The longest time after a failure in which a missing or contested leader is part of the retry.
const HANDOVER_MS_MAX: u64 = 2_000;

#[derive(Debug, Default)]
pub(crate) struct ChangeLog {
    /// The last printed fact of each subject, and when it was printed.
    printed: BTreeMap<String, (Fact, Duration)>,
    /// The runs of failures that are being folded, by group name.
    runs: BTreeMap<String, FailureRun>,
    /// The remedies that have been printed.
    remedies: BTreeSet<String>,
    /// The time of the first survey. The lines of later days have their date.
    began: Option<Moment>,
}

#[derive(Debug)]
struct FailureRun {
    /// The number of failures that each member last reported.
    counters: BTreeMap<NodeId, u64>,
    /// The number of failures since the last summary, which was printed at `reported_at`.
    unreported: u64,
    reported_at: Duration,
    /// Whether work ran at the last summary.
    was_working: bool,
}

impl ChangeLog {
    /// Returns a timestamped line for each change. `now` counts from any fixed instant.
    pub(crate) fn lines(&mut self, survey: &Survey, now: Duration) -> Vec<String> {
        let wall = store::now();
        let time = timestamp(wall, *self.began.get_or_insert(wall));
        let line = |subject: &str, state: &str| {
            format!("{time}  {}: {}", printable(subject), printable(state))
        };

        self.runs.retain(|name, _| survey.groups.contains_key(name));
        let mut summaries = Vec::new();
        for (name, group) in &survey.groups {
            summaries.extend(self.summary(name, group, now).map(|text| line(name, &text)));
        }

        // Report the subjects that have gone, except an overdue job, which returns at each retry.
        let facts = facts(survey);
        let mut gone = Vec::new();
        self.printed.retain(|subject, (fact, _)| {
            let may_return =
                matches!(&fact.topic, Topic::Overdue { group } if self.runs.contains_key(group));
            let is_kept = may_return || facts.contains_key(subject);
            if !is_kept {
                gone.push(line(subject, "no longer reported"));
            }
            is_kept
        });

        let mut facts = Vec::from_iter(facts);
        facts.sort_by_key(|(_, fact)| fact.rank());
        let mut changed = Vec::new();
        for (subject, fact) in facts {
            if self.should_print(&subject, &fact, now) {
                let remedy = fact.remedy.as_ref().filter(|it| self.remedies.insert((*it).clone()));
                let remedy = remedy.map(|remedy| format!(" {remedy}")).unwrap_or_default();
                changed.push(line(&subject, &format!("{}{}{remedy}", fact.state, fact.suffix)));
                self.printed.insert(subject, (fact, now));
            }
        }
        [changed, gone, summaries].concat()
    }

    /// Begins, continues or ends the folding of a group's retries. Returns the text that is due.
    fn summary(&mut self, name: &str, group: &Group, now: Duration) -> Option<String> {
        let is_retrying = is_retrying(group);
        let Some(run) = self.runs.get_mut(name) else {
            if !is_retrying {
                return None;
            }
            self.runs.insert(name.to_owned(), FailureRun::new(group, now));
            let seconds = SUMMARY_INTERVAL.as_secs();
            return Some(format!("retries of the work are summarized every {seconds} s"));
        };
        run.count(group);

        if !is_retrying {
            return self.runs.remove(name).map(|mut run| run.report(group, now));
        }
        let has_changed = run.unreported > 0 || run.was_working != is_working(group);
        (has_changed && now >= run.reported_at + SUMMARY_INTERVAL).then(|| run.report(group, now))
    }

    /// Whether a fact is new, or has changed in a way that is not folded. The subject of a `Leader`
    /// fact is the group's name.
    fn should_print(&self, subject: &str, fact: &Fact, now: Duration) -> bool {
        let Some((printed, printed_at)) = self.printed.get(subject) else { return true };
        match &fact.topic {
            _ if fact.rating != printed.rating => true,
            _ if fact.state == printed.state => false,
            // A `Role` topic includes the member's readiness, so a change of that is never folded.
            _ if fact.topic != printed.topic => true,
            Topic::Leader => !self.runs.contains_key(subject),
            Topic::Verdict { group } => {
                let is_rated_alike = ["severity", "blocks_rollout"]
                    .iter()
                    .all(|key| fact.fields[key] == printed.fields[key]);
                let is_folded = is_rated_alike && self.runs.contains_key(group);
                !is_folded || now >= *printed_at + SUMMARY_INTERVAL
            }
            Topic::Role { group, .. } | Topic::Overdue { group } => !self.runs.contains_key(group),
            // The text of a condition can count attempts, and so change with every poll.
            Topic::Condition => {
                now >= *printed_at + SUMMARY_INTERVAL
                    || without_numbers(&fact.state).ne(without_numbers(&printed.state))
            }
            // A member or an address that gave no status.
            Topic::Contact => true,
        }
    }
}

impl FailureRun {
    fn new(group: &Group, now: Duration) -> FailureRun {
        FailureRun {
            counters: counters(group).collect(),
            unreported: 0,
            reported_at: now,
            was_working: false,
        }
    }

    /// Adds the failures that the members have counted since the last survey.
    fn count(&mut self, group: &Group) {
        for (node, failures) in counters(group) {
            let before = self.counters.insert(node, failures).unwrap_or(failures);

            // A member that has restarted counts from zero.
            let added = failures.checked_sub(before).unwrap_or(failures);
            self.unreported = self.unreported.saturating_add(added);
        }
    }

    fn report(&mut self, group: &Group, now: Duration) -> String {
        self.reported_at = now;
        self.was_working = is_working(group);

        let failures = match std::mem::take(&mut self.unreported) {
            0 => "no further failure".to_owned(),
            1 => "1 more failure".to_owned(),
            count => format!("{count} more failures"),
        };
        format!("{failures}; now {}", headline(group))
    }
}

fn is_working(group: &Group) -> bool {
    group.reporter().is_some_and(|status| status.working == Working::Yes)
}

fn counters(group: &Group) -> impl Iterator<Item = (NodeId, u64)> {
    let statuses = group.statuses.values();
    statuses.filter_map(|status| Some((status.node.clone(), status.work.as_ref()?.failures)))
}

/// Whether the work keeps failing, and its last failure explains the current leader or the lack of
/// one. A change of leader through a crash or a lost quorum is never folded.
fn is_retrying(group: &Group) -> bool {
    let Some(failure) = last_failure(group) else { return false };

    // A failure explains the leader of its own term, and that of the next by a handover.
    let follows_failure = group.leaders().len() <= 1
        && group.leader().is_some_and(|(_, term)| term <= failure.term.saturating_add(1));
    !failing_members(group).is_empty() && (follows_failure || failure.ago_ms < HANDOVER_MS_MAX)
}

/// Returns the words of `text` without counts, times and request IDs. Names such as `m1` stay.
fn without_numbers(text: &str) -> impl Iterator<Item = &str> {
    text.split_whitespace().filter(|word| {
        let first = word.chars().find(|c| c.is_alphanumeric());
        let digits = word.chars().filter(char::is_ascii_digit).count();
        first.is_some_and(char::is_alphabetic) && digits <= 3
    })
}

/// `12:03:04`, in UTC, with the date if that is not the day of `began`.
pub(super) fn timestamp(at: Moment, began: Moment) -> String {
    let shown = at.shown(began);
    shown.split('.').next().unwrap_or_default().to_owned()
}
