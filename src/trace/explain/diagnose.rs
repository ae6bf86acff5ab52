//! Selects an incident's cause from the findings about members and links. A *finding* is one fault
//! with its evidence. An *obstacle* is a fault that prolonged the outage: it becomes the cause, and
//! the first fault becomes the trigger.

use std::time::Duration;

use super::cause::{Cause, Finding, HANDOVER_CAUSES, list};
use super::context::IncidentContext;
use super::incident::IncidentKind;
use super::members::REFUSED;
use super::moment::{Moment, spoken};
use super::phases::{ESTABLISHMENT, VOTES_ON_DISK, phases};
use super::{Event, Fact, Name};

#[derive(Debug)]
pub(super) struct Findings {
    pub(super) cause: Finding,
    pub(super) trigger: Option<Finding>,
    pub(super) others: Vec<Finding>,
}

impl IncidentContext<'_> {
    pub(super) fn diagnose(&self) -> Findings {
        let mut found = self.faults();
        let no_quorum = self.no_quorum(&found).filter(|_| !self.is_prompt_start());
        let subject = match &self.incident.kind {
            IncidentKind::Apart(member) | IncidentKind::Member(member) => Some(member),
            IncidentKind::Change { .. } => self.before.map(|era| &era.leader),
        };
        let own =
            subject.and_then(|node| take(&mut found, |finding| finding.members.contains(node)));
        // A leader that had no fault of its own lost its followers.
        let first = own
            .or_else(|| self.requested_election())
            .or_else(|| subject.and_then(|_| take(&mut found, |_| true)));
        let first = first.or_else(|| self.cold_start());
        let (cause, trigger) = match (self.obstacle(&mut found, first.as_ref(), no_quorum), first) {
            (Some(obstacle), first) => {
                (obstacle, first.filter(|first| first.cause() != Cause::ColdStart))
            }
            (None, Some(first)) => (first, None),
            (None, None) => {
                (take(&mut found, |_| true).unwrap_or_else(|| self.unexplained()), None)
            }
        };
        Findings { cause: self.with_early_restart(cause), trigger, others: found }
    }

    /// Adds to a long planned outage that a member stopped while another could not vote yet.
    fn with_early_restart(&self, finding: Finding) -> Finding {
        let from = self.incident.from;
        let is_long = self.after.is_some() && self.until.since(from) > self.timeout / 2;
        if finding.cause() != Cause::Planned || !self.is_change() || !is_long {
            return finding;
        }
        let during = from..self.until;
        let mut stops =
            self.history.processes().filter(|it| it.is_stopped && during.contains(&it.last));
        let early = stops.find_map(|stop| {
            let mut others = self.voters().iter().filter(|node| **node != stop.node);
            let unready = others.find(|node| self.has_just_restarted(node, stop.last))?;
            Some(format!("{} stopped before {unready} was ready again", stop.node))
        });
        let Some(text) = early else { return finding };
        let advice = "wait until a restarted member is ready before you stop the next.".to_owned();
        Finding { advice, ..finding.and(text) }
    }

    /// Whether `node` restarted within an election timeout before `at`, and did not stop then too.
    fn has_just_restarted(&self, node: &Name, at: Moment) -> bool {
        self.members.process(node, at).is_some_and(|process| {
            let is_restart = process.has_start && process.incarnation > 1;
            let keeps_running = process.last > at.after(self.timeout / 2);
            is_restart && keeps_running && at.since(process.first) < self.timeout
        })
    }

    fn faults(&self) -> Vec<Finding> {
        let mut found: Vec<Finding> = self.misconfiguration().into_iter().collect();
        let misconfigured =
            found.first().map(|finding| finding.members.clone()).unwrap_or_default();
        for finding in self.voters().iter().flat_map(|node| self.member_faults(node)) {
            match found.iter_mut().find(|known| known.cause() == finding.cause()) {
                _ if finding.cause() == Cause::Unknown
                    && misconfigured.contains(&finding.members[0]) => {}
                Some(known) => known.join(finding),
                None => found.push(finding),
            }
        }
        // These faults make calls fail although the process runs.
        let hinders = |finding: &&Finding| {
            use Cause::{CertificateExpired, FailedDisk, Misconfigured, SlowDisk, StarvedCpu};
            let cause = finding.cause();
            matches!(cause, Misconfigured | CertificateExpired | SlowDisk | FailedDisk | StarvedCpu)
        };
        let slow = self.slow_writes();
        let faulty: Vec<&Name> =
            found.iter().filter(hinders).flat_map(|f| &f.members).chain(slow.into_keys()).collect();
        let is_stalling =
            found.iter().any(|f| matches!(f.cause(), Cause::Paused | Cause::StarvedCpu));
        let network = self.slow_network().filter(|_| !is_stalling).or_else(|| self.cut(&faulty));
        found.extend(network);
        found.sort_by_key(|finding| (finding.cause() == Cause::Unknown, finding.at));
        found
    }

    fn requested_election(&self) -> Option<Finding> {
        let candidate = self.events.iter().find_map(|event| match &event.record.fact {
            Fact::ElectionStarted { trigger, .. }
                if *trigger == "transfer" || *trigger == "manual" =>
            {
                Some(event.node())
            }
            _ => None,
        })?;
        let (before, text) = (self.before?, format!("{candidate} campaigned on request"));
        // Failed work is handed over in the same way. Releases without periodic status reports
        // resigned instead.
        if before.end.is_none() && self.members.interval().is_some() && self.has_resigned() {
            let leader = &before.leader;
            let text =
                format!("{leader} handed leadership to {candidate}, and its records are missing");
            let finding = self.finding(Cause::Unknown, &[leader], text);
            let decides = "to find out, add its journal or read its log";
            return Some(finding.one_of(&HANDOVER_CAUSES, decides));
        }
        Some(self.finding(Cause::Planned, &[&before.leader], text))
    }

    fn cold_start(&self) -> Option<Finding> {
        let has_started = |node: &&Name| {
            let first = self.members.processes(node).first();
            first.is_some_and(|process| process.has_start && process.first <= self.until)
        };
        let started: Vec<&Name> = self.voters().iter().filter(has_started).collect();
        // A member that ran before the evidence begins has seen an earlier leader go.
        let ran_before = self
            .history
            .processes()
            .any(|process| !process.has_start && process.first <= self.until);
        let is_first = self.incident.is_start(self.history)
            && self.after.is_some_and(|era| {
                era.term == 1 || !ran_before && self.members.blocks_quorum(started.len(), self.from)
            });
        let text = format!("{} started, and there was no leader yet", list(&started));
        (is_first && !started.is_empty()).then(|| self.finding(Cause::ColdStart, &[], text))
    }

    /// Whether this is a cold start that soon had a leader. Members never start at the same moment,
    /// so the first refusals and failed elections are no fault.
    fn is_prompt_start(&self) -> bool {
        self.until.since(self.incident.from) < 2 * self.timeout && self.cold_start().is_some()
    }

    fn unexplained(&self) -> Finding {
        if let IncidentKind::Apart(node) | IncidentKind::Member(node) = &self.incident.kind {
            let text = format!("{node} was out of contact, and no record shows why");
            let candidates =
                [Cause::Cut, Cause::FlappingLink, Cause::Paused, Cause::Crash, Cause::Planned];
            let decides = "to find out, add the journals of all members, or check packet loss and CPU \
                           pressure at that time";
            return self.finding(Cause::Unknown, &[node], text).one_of(&candidates, decides);
        }
        if let Some(era) = self.before.filter(|_| self.incident.is_runoff(self.history)) {
            let text =
                format!("a rival's higher term deposed {} just after its election", era.leader);
            return self.finding(Cause::SplitVote, &[], text);
        }
        if let Some(era) = self.before.filter(|_| self.has_resigned()) {
            if era.revoked.as_ref().is_some_and(|(_, cause)| *cause == "storage_stalled") {
                let text = format!("{} resigned because a disk write did not complete", era.leader);
                return self
                    .finding(Cause::Unknown, &[&era.leader], text)
                    .one_of(&[Cause::SlowDisk, Cause::FailedDisk], "to find out, read its log");
            }
            let text = format!("{} resigned, and its record of the reason is missing", era.leader);
            let finding = self.finding(Cause::Unknown, &[&era.leader], text);
            let advice = format!("read the log of {} at that time.", era.leader);
            return Finding {
                advice,
                ..finding.one_of(&HANDOVER_CAUSES, "to find out, read its log")
            };
        }
        let text = "no record shows why the group had no leader".to_owned();
        let others = [Cause::Crash, Cause::Paused, Cause::Cut, Cause::ColdStart];
        let decides = "to find out, add the journals of all members from a few seconds earlier, or \
                       read their logs if the journals have rotated";
        self.finding(Cause::Unknown, &[], text)
            .and(self.failing_work_report())
            .one_of(&[&HANDOVER_CAUSES[..], &others].concat(), decides)
    }

    /// Describes the first status report with `work_failing`, up to one interval after the incident.
    fn failing_work_report(&self) -> Option<String> {
        let (events, end) = (&self.history.events, self.until.after(self.members.interval()?));
        let later = &events[events.partition_point(|event| event.at < self.from)..];
        later.iter().take_while(|event| event.at <= end).find_map(|event| {
            let Fact::Alive(sign) = &event.record.fact else { return None };
            let is_failing = sign.conditions.iter().any(|code| *code == "work_failing");
            is_failing.then(|| format!("{} reported that the work keeps failing", event.node()))
        })
    }

    /// Finds a loss of quorum during which at least one voter ran.
    fn no_quorum(&self, found: &[Finding]) -> Option<Finding> {
        let outage = self.history.outage(self.incident)?;
        let is_first_start = self.before.is_none() && outage.has_beginning;
        // Whether the node was down at the beginning of the records, and restarted later.
        let starts_later = |node: &Name| match self.members.process_at(node, self.from) {
            (None, Some(next)) => next.has_start && next.incarnation > 1 && !is_first_start,
            _ => false,
        };
        let has_ended = |node: &Name| {
            let ends = [Cause::Crash, Cause::RestartLoop, Cause::Planned];
            let has_finding =
                found.iter().any(|f| ends.contains(&f.cause()) && f.members.contains(node));
            // A member that left no record refuses connections also if its address is wrong.
            has_finding
                || is_first_start && self.members.process(node, self.from).is_none()
                || starts_later(node)
        };
        // The refused connections, each of which shows a voter down.
        let mut refusals =
            self.misses.iter().filter(|miss| miss.at <= self.until && miss.cause == REFUSED);
        let is_bootstrap = is_first_start && !outage.is_over;
        let gone: Vec<&Name> = refusals.find_map(|miss| {
            let is_down = |node: &&Name| {
                let process = self.members.process(node, miss.at);
                process.is_none_or(|process| process.last <= miss.at)
                    && has_ended(node)
                    && *node != miss.by
                    && (self.is_refusing(node) || process.is_some() || starts_later(node))
            };
            let gone: Vec<&Name> = self.voters().iter().filter(is_down).collect();
            let is_survivor = self.incident.until.is_none() || !has_ended(miss.by);
            let waits =
                is_bootstrap && self.alarms().any(|(_, alarm, _)| alarm == "waits_for_members");
            (is_survivor
                && !gone.is_empty()
                && (waits || self.members.blocks_quorum(gone.len(), self.from)))
            .then_some(gone)
        })?;
        let voters = self.voters().len();
        let needed = if is_bootstrap && gone.len() * 2 < voters {
            "bootstrap needs all of them".to_owned()
        } else {
            format!("{} are needed", voters / 2 + 1)
        };
        let text = format!("{} of {voters} voters ran, and {needed}", voters - gone.len());
        let is_brief = outage.is_over && outage.at_most < self.timeout;
        (!is_brief && !self.history.is_stopped())
            .then(|| self.finding(Cause::NoQuorum, &gone, text))
    }

    /// Returns the fault that prolonged the outage, if it accounts for most of the time.
    fn obstacle(
        &self,
        found: &mut Vec<Finding>,
        first: Option<&Finding>,
        no_quorum: Option<Finding>,
    ) -> Option<Finding> {
        if !self.is_change() {
            return None;
        }
        if self.alarms().any(|(_, alarm, _)| alarm == "disk_admission_impossible") {
            let is_lost = |finding: &Finding| finding.cause() == Cause::LostDisk;
            return take(found, is_lost)
                .or_else(|| no_quorum.filter(|_| !first.is_some_and(is_lost)));
        }
        let (failures, whole) = (self.failures(), self.until.since(self.incident.from));
        let failed: u64 = failures.values().sum();
        let (began, lost) = self.time_lost();
        let is_prolonged = self.incident.until.is_none()
            || lost * 2 >= whole && (failed > 0 || lost >= self.timeout);
        let misconfigured = is_prolonged.then(|| {
            take(found, |f| matches!(f.cause(), Cause::Misconfigured | Cause::CertificateExpired))
        });
        if let Some(finding) = misconfigured.flatten().or(no_quorum) {
            return Some(finding);
        }
        let count =
            |outcomes: [&str; 2]| -> u64 { outcomes.iter().filter_map(|o| failures.get(o)).sum() };
        let mut slow = self.slow_writes();
        slow.retain(|node, _| self.members.stalls(node, self.from, self.until).is_empty());
        if let Some((node, took)) = slow.into_iter().max_by_key(|(_, took)| *took)
            && first.is_none_or(|first| first.cause() != Cause::SlowDisk)
            && (failed == 0 && took * 2 >= whole
                || self.has_waited_for_writes(took, whole)
                || is_prolonged && count(["votes_late", "not_established"]) > 0)
        {
            let took = spoken(took);
            let text = format!("the election waited for a disk write on {node} that took {took}");
            let finding = Finding::new(Cause::SlowDisk, &[node], began, text);
            return take(found, |f| f.cause() == Cause::SlowDisk).or(Some(finding));
        }
        let split = count(["split_vote", "lost"]);
        let text =
            format!("in {split} of {failed} failed elections the votes went to several candidates");
        // A lone candidate also loses while voters hear their leader, and members that start
        // together often split their first vote.
        let is_routine = first.is_some_and(Finding::is_routine);
        let is_split = !(is_routine && lost < 2 * self.timeout)
            && (split > 1 || failures.contains_key("split_vote"))
            && split * 2 >= failed
            && first.is_none_or(|first| first.cause() != Cause::ShortTimeouts);
        let blocks =
            |f: &Finding| !matches!(f.cause(), Cause::Planned | Cause::Crash | Cause::RestartLoop);
        let obstacle = || {
            take(found, blocks)
                .or(is_split.then(|| Finding::new(Cause::SplitVote, &[], began, text)))
        };
        if is_prolonged {
            let text = format!("elections failed for {}", spoken(lost));
            return obstacle().or_else(|| self.hidden_obstacle(began, text));
        }

        // On a slow disk no election fails, but the one that is won takes long.
        let won_in = self.after?.established?.since(began.after(lost));
        if won_in < self.timeout || won_in * 2 < whole {
            return None;
        }
        self.hidden_obstacle(began, format!("the election took {}", spoken(won_in)))
    }

    /// Reports an unknown cause for a prolonged election, if a participating voter has no records.
    fn hidden_obstacle(&self, began: Moment, text: String) -> Option<Finding> {
        let silent = self.history.silent();
        self.after.filter(|_| !self.is_prompt_start())?;
        silent.iter().find(|node| !self.is_refusing(node))?;
        let candidates = [Cause::SlowDisk, Cause::Paused, Cause::Cut, Cause::SplitVote];
        let decides = format!("to find out, add the journal of {}", list(&silent));
        Some(Finding::new(Cause::Unknown, &[], began, text).one_of(&candidates, &decides))
    }

    /// Returns when the leader's loss was noticed, and the time from then to the winning campaign.
    fn time_lost(&self) -> (Moment, Duration) {
        let events = self.history.during(self.from, self.until);
        let campaigns = |event: &&Event| matches!(event.record.fact, Fact::ElectionStarted { .. });
        // Where the journal of a candidate is missing, its voters show that it campaigned.
        let notices = |event: &&Event| {
            campaigns(event)
                || matches!(&event.record.fact, Fact::LeaderLost { leader, .. } if leader != event.node())
        };
        let began = events.iter().find(notices).map_or(self.until, |event| event.at);
        let wins = |event: &&Event| self.after.is_some_and(|era| era.leader == *event.node());
        let won = events.iter().filter(campaigns).rfind(wins);
        (began, won.map_or(self.until, |event| event.at).since(began))
    }

    /// Whether the winner's votes and no-op took half of the incident, and writes of this length
    /// account for that. Each of the two may queue behind another write.
    fn has_waited_for_writes(&self, write: Duration, whole: Duration) -> bool {
        let waited: Duration = phases(self.history, self.incident)
            .into_iter()
            .filter(|(phase, _)| [VOTES_ON_DISK, ESTABLISHMENT].contains(phase))
            .map(|(_, took)| took)
            .sum();
        waited * 2 >= whole && write * 4 >= waited
    }
}

fn take(found: &mut Vec<Finding>, is_wanted: impl FnMut(&Finding) -> bool) -> Option<Finding> {
    found.iter().position(is_wanted).map(|at| found.remove(at))
}
