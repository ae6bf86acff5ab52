//! Diagnoses the faults of each process and its disk. Each finding needs a record that only its
//! cause produces; a member that is merely silent gets an unknown cause. A *sign of life* is a
//! member's periodic status report, and an *era* is a term that had a leader.

use std::time::Duration;

use super::cause::{Cause, Finding, HANDOVER_CAUSES};
use super::context::IncidentContext;
use super::eras::Era;
use super::members::{CLOCK_ERROR, Process, REFUSED};
use super::moment::{Moment, spoken};
use super::work_causes::failed;
use super::{Fact, Name, plain};

/// The number of crashes that make a restart loop, and of stalls that make CPU starvation.
pub(super) const REPEATED: usize = 3;
/// The window for counting restarts. Orchestrators wait up to five minutes before one.
const RESTARTS_WITHIN: Duration = Duration::from_secs(900);
const STALLS_WITHIN: Duration = Duration::from_secs(60);

impl<'h> IncidentContext<'h> {
    pub(super) fn member_faults(&self, node: &Name) -> Vec<Finding> {
        let copy = match self.copy_finding(node) {
            // The earlier process steps down and exits, which would read as a planned restart.
            Some((finding, true)) => return vec![finding],
            copy => copy.map(|(finding, _)| finding),
        };
        let found = [
            self.handover_finding(node).or_else(|| self.received_handover_finding(node)),
            self.disk_finding(node),
            self.stall_finding(node),
            self.exit_finding(node),
            copy,
        ];
        let mut found: Vec<Finding> = found.into_iter().flatten().collect();
        if found.is_empty() {
            found.extend(self.silence_finding(node));
        }
        found
    }

    /// The process that ran when the incident began, or else the first one in it; and the next.
    fn process(&self, node: &Name) -> Option<(&'h Process, Option<&'h Process>)> {
        let processes = self.members.processes(node);
        let at = processes.partition_point(|process| process.first < self.from).saturating_sub(1);
        let process =
            processes.get(at).filter(|process| process.first <= self.until.after(self.timeout))?;
        Some((process, processes.get(at + 1)))
    }

    pub(super) fn is_refusing(&self, node: &Name) -> bool {
        let refusals = || self.failures_to_reach(node).filter(|miss| miss.cause == REFUSED);
        match self.process(node) {
            Some((process, _)) => {
                process.refused_at.is_some_and(|at| refusals().any(|miss| miss.at >= at))
            }
            None => refusals().next().is_some(),
        }
    }

    /// Finds two processes on copies of one data directory, and whether both ran during the
    /// incident. Afterwards, the later one matters only if it is not at the member's address.
    fn copy_finding(&self, node: &Name) -> Option<(Finding, bool)> {
        let processes = self.members.processes(node);
        let begun = &processes[..processes.partition_point(|it| it.first <= self.until)];
        let at = begun.iter().rposition(|it| it.is_outlived && it.is_duplicate && it.is_stopped)?;
        let (earlier, later) = (&processes[at], processes.get(at + 1));
        let later = later.filter(|later| later.first < earlier.last);
        let since = later.map_or(earlier.last.before(2 * self.timeout), |later| later.first);
        let both_ran = since <= self.until && self.from <= earlier.last.after(CLOCK_ERROR);
        let is_elsewhere = later.is_some_and(|later| {
            let alone = earlier.last..later.last.before(CLOCK_ERROR);
            self.failures_to_reach(node).any(|it| it.cause == REFUSED && alone.contains(&it.at))
        });
        let text = format!(
            "two processes ran on copies of the data directory of {node}, and one stopped at {}",
            earlier.last.clock()
        );
        let mut finding = self.finding(Cause::Misconfigured, &[node], text);
        finding.advice = format!(
            "stop every process of {node}, and start one at the address that the other members \
             have for it. Never start a copy of a data directory."
        );
        (both_ran || is_elsewhere).then_some((finding, both_ran))
    }

    fn handover_finding(&self, node: &Name) -> Option<Finding> {
        let era = self.before.filter(|era| era.leader == *node && era.ended_voluntarily())?;
        if let Some(run) = era.runs.all.last().filter(|run| run.has_failed()) {
            return failed(&[(node, run)], false);
        }
        if era.hides_failure() {
            let text = format!("{node} gave up leadership because its work failed or stalled");
            return Some(self.finding(Cause::Unknown, &[node], text).one_of(
                &[Cause::WorkFailed, Cause::WorkStalled],
                "to find out, add its records from a few seconds earlier",
            ));
        }
        let revoked = era.revoked.as_ref().map(|(_, cause)| &**cause);
        let (to, cause) = era.transfer.as_ref().map(|(to, cause)| (to, cause.as_deref())).unzip();
        // Release 0.1.0 (b7a8ccd) records an operator's drain as a transfer on request.
        let standby = self.members.standby(node, era.led_until());
        let reason = era.handover.as_deref().or(standby).or(cause.flatten()).or(revoked);
        let reason = reason.or(era.end.as_deref())?;
        let to = to.map(|to| format!(" to {to}")).unwrap_or_default();
        let text = format!("{node} gave up leadership{to} ({})", describe_handover(reason));
        let mut finding = self.finding(Cause::Planned, &[node], text);
        if matches!(reason, "unfit" | "failure" | "work_stalled") || revoked == Some("work_stalled")
        {
            finding.advice = format!(
                "read the application's log on {node}: its work stalled, or it reported itself unfit."
            );
        }
        Some(finding)
    }

    /// Uses the reason that the leader sent to a follower, if its own records lack the handover.
    fn received_handover_finding(&self, node: &Name) -> Option<Finding> {
        let era = self.before.filter(|era| era.leader == *node && era.end.is_none())?;
        let (reason, has_stalled) = era.received_handover.as_ref()?;
        let (cause, why) = match &**reason {
            "failure" if *has_stalled => {
                (Cause::WorkStalled, "its work stalled, for a time that the gap omits".to_owned())
            }
            "failure" => (Cause::WorkFailed, "its work failed".to_owned()),
            // The disk may be slow or failed.
            "storage" => return None,
            other => (Cause::Planned, describe_handover(other)),
        };
        let text = format!("{node} gave up leadership ({why}), and its own records are missing");
        Some(self.finding(cause, &[node], text))
    }

    fn exit_finding(&self, node: &Name) -> Option<Finding> {
        let horizon = self.until.after(self.timeout);
        let is_refusing = self.is_refusing(node);
        let refused = is_refusing.then(|| format!("connections to {node} were refused"));
        let Some((process, next)) = self.process(node) else {
            // In a recording without signs of life, an idle leader leaves no record.
            let is_evident = self.is_lost_leader(node)
                && self.members.interval().is_none()
                && !self.has_resigned();
            let finding = self.finding(Cause::Crash, &[node], refused.filter(|_| is_evident)?);
            return Some(finding.and(format!("{node} did not resign")));
        };
        let was_missed = self.is_lost_leader(node)
            || self.failures_to_reach(node).any(|miss| miss.at >= process.last);
        let was_replaced = next.is_some_and(|next| next.first <= horizon || was_missed);
        let has_ended = process.last <= self.until.after(CLOCK_ERROR)
            && (process.is_stopped || is_refusing || was_replaced);
        // Followers may have heard a leader after its own last record.
        let led = self.before.filter(|era| era.leader == *node && era.end.is_none());
        let at = process.last.max(led.map_or(self.from, Era::led_until));
        if let Some(new) = next.filter(|next| has_ended && next.has_lost_disk) {
            let text = format!("{node} restarted at {} {}", new.first.clock(), new.describe_disk());
            return Some(lost_disk(node, new, at, text));
        }
        if !has_ended {
            let text =
                format!("{node} started at {} {}", process.first.clock(), process.describe_disk());
            let is_relevant = process.first >= self.from
                || self.alarms().any(|(_, alarm, _)| alarm == "disk_admission_impossible");
            return (process.has_lost_disk && is_relevant)
                .then(|| lost_disk(node, process, process.first, text));
        }
        let back = next.map(|next| format!(", and restarted at {}", next.first.clock()));
        let back = back.unwrap_or_default();
        if process.is_stopped {
            let text = format!("{node} shut down cleanly{back}");
            return Some(Finding::new(Cause::Planned, &[node], at, text));
        }
        // The record of a stop may be among those that are missing.
        let may_have_stopped =
            if self.is_lost_leader(node) { self.has_resigned() } else { process.is_incomplete };
        if may_have_stopped {
            let last = process.last.clock();
            let text = format!("{node} exited{back}, but its records end earlier, at {last}");
            let finding = Finding::new(Cause::Unknown, &[node], at, text);
            let decides = "to find out, add its complete journal";
            return Some(finding.one_of(&[Cause::Crash, Cause::Planned], decides));
        }
        let text = format!("{node} exited without recording a shutdown{back}");
        let crash = Finding::new(Cause::Crash, &[node], at, text);
        Some(self.restart_loop(node).unwrap_or_else(|| crash.and(refused)))
    }

    /// Whether the followers saw a resignation or transfer, which rules out a crash.
    pub(super) fn has_resigned(&self) -> bool {
        // Later terms are ignored: a successor that is a witness (runs no work) resigns at once.
        let is_later = |term: &u64| self.before.is_some_and(|era| era.term < *term);
        self.events.iter().any(|event| match &event.record.fact {
            Fact::LeaderLost { cause, term, .. } => *cause == "resigned" && !is_later(term),
            Fact::ElectionStarted { previous: Some((_, term)), .. } if is_later(term) => false,
            Fact::ElectionStarted { trigger, .. } => {
                *trigger == "transfer" || *trigger == "leader_resigned"
            }
            _ => false,
        })
    }

    fn restart_loop(&self, node: &Name) -> Option<Finding> {
        let processes = self.members.processes(node);
        let first =
            processes.partition_point(|process| process.last < self.from.before(RESTARTS_WITHIN));
        let horizon = self.until.after(RESTARTS_WITHIN);
        let near = processes[first..].windows(2).take_while(|pair| pair[1].first <= horizon);
        let starts: Vec<_> =
            near.filter(|pair| !pair[0].is_stopped).map(|pair| pair[1].first).collect();
        let within = spoken(starts.last()?.since(starts[0]));
        let text = format!(
            "{node} restarted {} times within {within} without recording a shutdown",
            starts.len()
        );
        (starts.len() >= REPEATED).then(|| self.finding(Cause::RestartLoop, &[node], text))
    }

    fn disk_finding(&self, node: &Name) -> Option<Finding> {
        let own = || self.events.iter().filter(|event| event.node() == node);
        let failure = own().find_map(|event| match &event.record.fact {
            Fact::PersistEnded { error: Some(error), .. } => {
                Some(format!("a disk write on {node} failed: {error}"))
            }
            Fact::Condition { condition, holds: true, .. } if *condition == "storage_failed" => {
                Some(format!("{node} reports that its storage failed"))
            }
            _ => None,
        });
        if let Some(text) = failure {
            return Some(self.finding(Cause::FailedDisk, &[node], text));
        }
        let stall = own().find(|event| matches!(event.record.fact, Fact::PersistStalled { .. }));
        let took = self.slow_writes().remove(node);
        let took = took.filter(|took| stall.is_some() || *took >= self.timeout)?;
        // A write also takes long while its process stalls.
        let stalls = self.members.stalls(node, self.from, self.until);
        let text = format!("a disk write on {node} was pending for {}", spoken(took));
        let is_running = stalls.iter().all(|stall| stall.lag < took / 2);
        is_running.then(|| self.finding(Cause::SlowDisk, &[node], text))
    }

    fn stall_finding(&self, node: &Name) -> Option<Finding> {
        // A follower's timers are late only once its election timeout has run out.
        let stalls = self.members.stalls(node, self.from, self.until.after(self.timeout));
        let is_involved = self.failures_to_reach(node).next().is_some()
            || self.before.is_some_and(|era| era.leader == *node);
        let stalls = stalls.iter().filter(|stall| stall.is_exact || is_involved);
        let stall = stalls.max_by_key(|stall| stall.lag)?;
        let (from, until) = (self.from.before(STALLS_WITHIN), self.until.after(STALLS_WITHIN));
        let near = self.members.stalls(node, from, until);
        let longest = spoken(near.iter().map(|stall| stall.lag).max()?);
        // Brief stalls of a busy host do not turn one long pause into starvation.
        let (cause, text) = match near.iter().filter(|other| other.lag * 4 >= stall.lag).count() {
            count @ REPEATED.. => {
                (Cause::StarvedCpu, format!("{node} stalled {count} times, for up to {longest}"))
            }
            _ => (
                Cause::Paused,
                format!("{node} stalled: its timers fired {} late", spoken(stall.lag)),
            ),
        };
        Some(Finding::new(cause, &[node], stall.from, text))
    }

    /// Whether so many voters stalled that no leader could keep its lease.
    fn has_quorum_stalled(&self) -> bool {
        let has_stalled = |node: &&Name| {
            self.members.stalls(node, self.from, self.until).iter().any(|stall| stall.is_exact)
        };
        self.members.blocks_quorum(self.voters().iter().filter(has_stalled).count(), self.from)
    }

    fn silence_finding(&self, node: &Name) -> Option<Finding> {
        let process = self.process(node).map(|(process, _)| process);
        let mut missed = self.failures_to_reach(node).map(|miss| miss.at);
        let first = missed.next().or(self.is_lost_leader(node).then_some(self.until))?;
        let is_silent = process.is_none_or(|process| match process.interval {
            Some(_) => process.last < first || missed.any(|at| process.is_overdue(at)),
            // Without signs of life, healthy members record nothing under a leader.
            None => process.last < first && self.is_change(),
        });
        // A member without records ran if it won. At the first election, it may have started late.
        let has_won = self.after.is_some_and(|era| era.leader == *node)
            && (!self.is_lost_leader(node) || self.has_quorum_stalled() && !self.is_refusing(node));
        let absent = self.history.absent.iter().find(|(absent, _)| absent == node);
        let is_absent = absent.is_some_and(|(_, since)| *since <= self.until.after(self.timeout));
        let is_start = self.is_change() && self.before.is_none() && self.after.is_some();
        if process.is_none() && (has_won || is_start && !is_absent && self.was_reached(node)) {
            return None;
        }
        let has_left = self.is_lost_leader(node) && self.has_resigned();
        // Nobody recorded how its leadership ended, as when the journals were rotated just then.
        let is_unseen = !has_left && self.failures_to_reach(node).next().is_none();
        let records = match self.members.processes(node).first() {
            Some(later) if later.has_lost_disk => {
                format!("its records begin at {}, {}", later.first.clock(), later.describe_disk())
            }
            Some(later) => format!("its records begin only at {}", later.first.clock()),
            None => "there are no records from it".to_owned(),
        };
        let text = match process {
            None if has_left => {
                format!("{node} gave up leadership, and {records}")
            }
            Some(process) => {
                format!("{node} does not answer, and its records end at {}", process.last.clock())
            }
            None if self.is_refusing(node) => {
                format!("connections to {node} were refused, and {records}")
            }
            None if is_unseen => format!("{node} stopped leading, and {records}"),
            None => format!("{node} does not answer, and {records}"),
        };
        let decides = match self.members.processes(node).first() {
            Some(later) if process.is_none() && !later.has_lost_disk => {
                "to find out, read its records from an earlier time, or check its host"
            }
            _ => "to find out, check the process and its host, or add a current journal",
        };
        // A paused process still accepts connections, and a leader that stops in order resigns.
        let is_lost = self.is_lost_leader(node) && !has_left;
        let after_handover = [&HANDOVER_CAUSES[..], &[Cause::Crash, Cause::Cut]].concat();
        let any_end = [&after_handover[..], &[Cause::Paused]].concat();
        let candidates: &[Cause] = match process {
            None if is_unseen => &any_end,
            _ if is_lost && self.is_refusing(node) => &[Cause::Crash, Cause::Cut],
            _ if is_lost => &[Cause::Crash, Cause::Paused, Cause::Cut],
            None if has_left => &after_handover,
            None if self.is_refusing(node) && self.was_reached(node) => {
                &[Cause::Crash, Cause::Planned, Cause::Cut]
            }
            Some(process) if !process.is_incomplete => &[Cause::Crash, Cause::Paused, Cause::Cut],
            _ => &[Cause::Crash, Cause::Planned, Cause::Paused, Cause::Cut, Cause::Misconfigured],
        };
        let mut finding = self.finding(Cause::Unknown, &[node], text);
        if self.is_refusing(node) && candidates.len() <= 3 {
            finding.advice = format!(
                "nothing listened at the address of {node}: check on its host why its process ended. \
                 If it still runs, look for a firewall or proxy that refuses connections."
            );
        }
        is_silent.then(|| finding.one_of(candidates, decides))
    }

    fn was_reached(&self, node: &Name) -> bool {
        let processes = self.voters().iter().filter_map(|other| Some(self.process(other)?.0));
        processes.into_iter().any(|process| process.reached.contains(node))
    }

    /// Returns each alarm and condition as (reporter, code, peer).
    pub(super) fn alarms(&self) -> impl Iterator<Item = (&'h Name, &'h str, Option<&'h Name>)> {
        self.events.iter().flat_map(|event| {
            let raised: Vec<(&Name, Option<&Name>)> = match &event.record.fact {
                Fact::Alarm { alarm, about } => vec![(alarm, about.as_ref())],
                Fact::Condition { condition, holds: true, .. } => vec![(condition, None)],
                Fact::Alive(sign) => sign.conditions.iter().map(|code| (code, None)).collect(),
                _ => Vec::new(),
            };
            raised.into_iter().map(|(code, about)| (event.node(), &**code, about))
        })
    }
}

fn lost_disk(node: &Name, process: &Process, at: Moment, text: String) -> Finding {
    let mut finding = Finding::new(Cause::LostDisk, &[node], at, text);
    if process.is_outlived {
        finding.advice = format!(
            "do not restore the data directory of {node} from a backup or snapshot: a copy lacks \
             the later votes."
        );
    }
    finding
}

fn describe_handover(reason: &str) -> String {
    match reason {
        "drain" | "drained" => "it was drained".to_owned(),
        "witness" => "it is a witness".to_owned(),
        "failback" => "failback to a higher priority".to_owned(),
        "balance" => "it led more than its share of the groups".to_owned(),
        "removal" => "it was being removed".to_owned(),
        "shutdown" => "it shut down".to_owned(),
        "request" | "resigning" => "on request".to_owned(),
        "api" => "a transfer".to_owned(),
        "finished" => "its work finished".to_owned(),
        "work_ended" => "its work ended".to_owned(),
        "idle" => "it had no work".to_owned(),
        other => plain(other),
    }
}
