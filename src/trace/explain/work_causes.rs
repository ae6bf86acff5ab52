//! Diagnoses gaps in the work (the leader-only application code): it failed, stalled, finished or
//! had no member to run on. A *drained* member or a *witness* votes, but runs no work.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Name;
use super::applications::DownApplications;
use super::cause::{Cause, Finding, list};
use super::eras::Era;
use super::history::History;
use super::moment::{Moment, spoken};
use super::runs::{End, Run};
use super::work::Gap;
use crate::trace::printable;

/// A drained or witness leader that hands over within this time is not the cause of a gap.
const PASSING: Duration = Duration::from_secs(2);
/// The longest delay that is expected before failed work restarts.
const BACKOFF_MAX: Duration = Duration::from_secs(5);
const QUOTED_MAX: usize = 3;

impl History {
    pub(super) fn work_finding(&self, gap: &Gap) -> Option<Finding> {
        let since = gap.failures.last().map_or(gap.from, |(_, run)| run.until);
        self.idleness(gap, since).or_else(|| self.failure_finding(gap))
    }

    pub(super) fn failure_finding(&self, gap: &Gap) -> Option<Finding> {
        let failures = gap.failures.iter().map(|(era, run)| (&self.eras()[*era].leader, run));
        let is_partial = gap.failures.len() > 1 && self.may_lack_failures(gap);
        failed(&failures.collect::<Vec<_>>(), is_partial)
    }

    fn idleness(&self, gap: &Gap, since: Moment) -> Option<Finding> {
        let eras = &self.eras()[..self.eras().partition_point(|era| era.since < gap.until)];
        let mut within = eras.iter().rev().take_while(|era| era.led_until() >= since);
        let idle_until = |era: &Era| era.led_until().min(gap.until);
        let reports = |era: &Era, needs_finished: bool| {
            let mut reports =
                era.runs.idle.iter().filter(|(at, _)| (since..=gap.until).contains(at));
            reports.any(|(_, has_finished)| *has_finished || !needs_finished)
        };
        let era = within.find(|era| {
            let is_standby = self.members.standby(&era.leader, idle_until(era)).is_some();
            let lasts = idle_until(era).since(era.since.max(since)) >= PASSING;
            reports(era, false) || is_standby && (lasts || era.until.is_none())
        })?;
        let (leader, at) = (&era.leader, idle_until(era));
        // The drain that lets the work resume is recorded a moment before that.
        let at = if gap.after.is_some() { at.before(PASSING / 2).max(era.since) } else { at };
        let mut newest = eras.iter().rev();
        let ran =
            newest.find_map(|era| Some((era, era.runs.all.iter().rfind(|run| run.until <= at)?)));
        let finished = ran.filter(|(_, run)| run.end == End::Finished);
        let standby = self.members.standby(leader, at);
        if standby.is_none() && (reports(era, true) || finished.is_some()) {
            let (by, when) = finished.map_or((leader, String::new()), |(era, run)| {
                (&era.leader, format!(" at {}", run.until.clock()))
            });
            let leads = if gap.after.is_some() { "led, and did" } else { "leads, and does" };
            let text = format!(
                "the work on {by} ended without an error (a command exits with 0){when}; {leader} \
                 {leads} not start it again"
            );
            return Some(Finding::new(Cause::WorkFinished, &[by], gap.from, text));
        }

        // A shutdown that ends the leadership also ends the member's conditions.
        let before_end = era.until.map_or(at, |_| at.min(era.led_until().before(PASSING / 2)));
        let down = DownApplications::at(self, before_end);
        if let Some(advice) = down.advice()
            && (standby.is_some() || down.nodes().contains(&leader))
        {
            let text = format!("{leader} leads, and no work runs or waits there{down}");
            let finding = Finding::new(Cause::NoWorker, &[], gap.from, text);
            return Some(Finding { advice, ..finding });
        }
        if standby.is_none() && !gap.failures.is_empty() {
            return None;
        }
        let is_drained = |node: &&Name| self.members.standby(node, at) == Some("drained");
        let drained: Vec<&Name> = self.members.voters(at).iter().filter(is_drained).collect();
        let leads = match standby {
            Some("drained") => format!("{leader} leads but is drained"),
            Some(_) => format!("{leader} leads but is a witness"),
            None => format!("{leader} leads, and no work runs or waits there"),
        };
        if drained.is_empty() {
            // At a first start, a service may load for a while before it asks for leadership.
            let is_starting =
                gap.before.is_none() && gap.after.is_some() && self.eras()[0].term == 1;
            if is_starting && self.processes().all(|process| process.has_start) {
                return None;
            }
            return Some(Finding::new(Cause::NoWorker, &[], gap.from, leads));
        }
        let text = format!("{leads}, and no other member took over");
        Some(Finding::new(Cause::Drained, &drained, gap.from, text))
    }

    /// Whether failures continue: a restart is due, or the newest run is still short.
    pub(super) fn is_failing(&self, gap: &Gap) -> bool {
        let between = gap.failures.iter().skip(1).map(|(_, run)| run.until.since(run.from)).max();
        let lasted = self.span().1.since(gap.until);
        let goes_on = |longest: Duration| match gap.failures.last().filter(|_| gap.after.is_none())
        {
            Some((_, run)) => self.span().1.since(run.until) <= BACKOFF_MAX + PASSING,
            None => lasted <= longest.saturating_mul(2) + PASSING,
        };
        between.is_some_and(goes_on) && !self.is_stopped()
    }
}

/// `is_partial`: further failures may be missing from the records.
pub(super) fn failed(failures: &[(&Name, &Run)], is_partial: bool) -> Option<Finding> {
    let ((_, first), (_, last)) = (failures.first()?, failures.last()?);
    let nodes = Vec::from_iter(failures.iter().map(|(node, _)| *node).collect::<BTreeSet<_>>());
    let mut how: Vec<&str> = Vec::new();
    for (_, run) in failures.iter().rev() {
        if let End::Failed(text) = &run.end
            && how.len() < QUOTED_MAX
            && !how.contains(&&**text)
        {
            how.push(text);
        }
    }
    let has_stalled = failures.iter().any(|(_, run)| run.end == End::Stalled);
    let (cause, what) = match (how.is_empty(), has_stalled) {
        (true, true) => (Cause::WorkStalled, "stopped showing progress".to_owned()),
        (true, false) => (Cause::Unknown, "ended by itself".to_owned()),
        (false, _) => {
            how.extend(has_stalled.then_some("stalled"));
            (Cause::WorkFailed, format!("failed ({})", printable(&how.join("; "))))
        }
    };
    let mut text = format!("the work on {} {what}", list(&nodes));
    let (from, until) = (first.until.clock(), last.until.clock());
    text += &match failures.len() {
        1 if first.has_end => format!(" at {from}"),
        1 => format!(" before {from}"),
        count if is_partial => format!(" at least {count} times from {from} to {until}"),
        count => format!(" {count} times from {from} to {until}"),
    };
    if last.has_start && last.has_end {
        let run = if failures.len() == 1 { "it" } else { "the last run" };
        let had = if last.end == End::Stalled { "had shown progress" } else { "had run" };
        text += &format!("; {run} {had} for {}", spoken(last.until.since(last.from)));
    }
    let mut finding = Finding::new(cause, &nodes, first.until, text);
    if how.contains(&"exit status 127") {
        finding.advice.insert_str(0, "status 127 usually means that a program was not found or could not be started, which the member's log shows. Otherwise ");
    }
    if cause == Cause::Unknown {
        finding.advice = format!("read the work's log on {}.", list(&nodes));
        let candidates = [Cause::WorkFailed, Cause::WorkFinished];
        finding = finding.one_of(&candidates, "this release does not record which");
    }
    Some(finding)
}
