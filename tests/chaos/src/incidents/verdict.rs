//! Compares what `hustings why --json` says of an incident with the truth.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::Value;

use super::SIGN_OF_LIFE;
use super::truth::{Fault, Names, Outage, Truth, list};

#[cfg(test)]
mod tests;

/// The allowed difference between an event's time and the work's record of it on another thread.
const SLACK_S: f64 = 0.05;
const UNKNOWN: &str = "unknown";
const COLD_START: &str = "cold_start";

/// The accuracy of an explanation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grade {
    Right,
    /// Nothing is false, but the evidence could show more.
    Unknown,
    False,
}

/// The false and the undecided statements of an explanation.
#[derive(Debug, Default)]
pub struct Verdict {
    pub falsehoods: Vec<String>,
    pub unknowns: Vec<String>,
}

/// The fields of `why --json` that are graded.
#[derive(Debug, Deserialize)]
struct Answer {
    cause: Option<Finding>,
    trigger: Option<Finding>,
    also: Vec<Finding>,
    /// The end of the incident, if it is over.
    to: Option<Value>,
    leaderless_s: Option<f64>,
    leaderless_min_s: Option<f64>,
    state: State,
    nothing_to_do: bool,
}

#[derive(Debug, Deserialize)]
struct Finding {
    cause: String,
    /// Lists of members. A one-way cut has two: the senders and the receivers.
    about: Vec<String>,
    /// The possible causes, if `cause` is `unknown`.
    candidates: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct State {
    status: String,
    leader: Option<String>,
    missing: Names,
}

/// A member or a link that a fault affects.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Target {
    member: String,
    /// For a one-way cut, the receiver that the member cannot reach.
    receiver: Option<String>,
}

impl Verdict {
    /// Judges the output of `why --json`.
    pub fn of(json: &Value, truth: &Truth) -> Verdict {
        let mut verdict = Verdict::default();
        let answer = match Answer::deserialize(json) {
            Ok(answer) => answer,
            Err(error) => {
                verdict.falsehoods.push(format!("the JSON is not as documented: {error}"));
                return verdict;
            }
        };

        for finding in answer.findings() {
            verdict.check_finding(finding, truth);
        }
        for fault in &truth.faults {
            verdict.check_fault_is_named(fault, &answer, truth);
        }
        verdict.check_end_state(&answer, truth);
        verdict.check_is_over(&answer, truth);
        verdict.check_outage_length(&answer, truth);
        verdict
    }

    pub fn grade(&self) -> Grade {
        match (self.falsehoods.is_empty(), self.unknowns.is_empty()) {
            (true, true) => Grade::Right,
            (true, false) => Grade::Unknown,
            (false, _) => Grade::False,
        }
    }

    /// Checks that a finding matches a real fault.
    fn check_finding(&mut self, finding: &Finding, truth: &Truth) {
        let Finding { cause, about, .. } = finding;
        if cause == UNKNOWN {
            self.check_candidates(finding, truth);
            return;
        }

        let faults: Vec<&Fault> =
            real_faults(truth).filter(|fault| fault.cause == *cause).collect();
        let affected: BTreeSet<Target> = faults.iter().flat_map(|fault| targets(fault)).collect();
        if faults.is_empty() || !finding.targets().is_subset(&affected) {
            self.falsehoods.push(format!("{cause} of {about:?} did not happen"));
        }
    }

    /// Checks that an undecided finding lists a real cause, and suspects only members involved.
    fn check_candidates(&mut self, finding: &Finding, truth: &Truth) {
        let Finding { cause, about, candidates } = finding;

        // Every cluster had a cold start, which must not excuse a suspicion of a member.
        let faults: Vec<&Fault> = real_faults(truth)
            .filter(|fault| fault.cause != COLD_START && candidates.contains(&fault.cause))
            .collect();
        let lists_cold_start = candidates.iter().any(|candidate| candidate == COLD_START);
        if faults.is_empty() && lists_cold_start {
            self.unknowns.push("the cold start is only a candidate".to_owned());
        }

        let lists_real_cause = lists_cold_start || !faults.is_empty();
        let involved: Names = faults.iter().flat_map(|fault| fault.involved()).cloned().collect();
        if !lists_real_cause || !finding.members().is_subset(&involved) {
            self.falsehoods
                .push(format!("{cause} of {about:?} among {candidates:?} did not happen"));
        }
    }

    /// Checks that the answer names an injected fault, with all its members.
    fn check_fault_is_named(&mut self, fault: &Fault, answer: &Answer, truth: &Truth) {
        let findings: Vec<&Finding> =
            answer.findings().filter(|finding| finding.cause == fault.cause).collect();
        // A slow network is about no member in particular.
        if fault.cause == "short_timeouts" && !findings.is_empty() {
            return;
        }

        let named: BTreeSet<Target> = findings.into_iter().flat_map(Finding::targets).collect();
        let unnamed: Vec<Target> =
            targets(fault).filter(|target| !named.contains(target)).collect();
        if unnamed.is_empty() {
            return;
        }

        let undecided: Vec<&Finding> = answer
            .findings()
            .filter(|finding| finding.cause == UNKNOWN && finding.candidates.contains(&fault.cause))
            .collect();
        if undecided.is_empty() {
            self.falsehoods.push(format!("{fault} is not named, or not with all its members"));
            return;
        }

        // Where no evidence can show the cause, it is enough to suspect the right members.
        let is_undecidable = truth.undecidable.is_some() && truth.unseen.is_empty();
        let suspects: Names = undecided.into_iter().flat_map(Finding::members).collect();
        let suspects_all = unnamed.iter().all(|target| suspects.contains(&target.member));
        if !is_undecidable || !suspects_all {
            self.unknowns.push(format!("{fault} is only a candidate"));
        }
    }

    /// Checks the reported status, leader and missing members at the end of the recording.
    fn check_end_state(&mut self, answer: &Answer, truth: &Truth) {
        let State { status, leader, missing } = &answer.state;
        if answer.nothing_to_do && !truth.is_whole() {
            self.falsehoods.push("nothing to do, but the cluster is not whole".to_owned());
        }
        if !missing.iter().all(|it| truth.missing.contains(it) || truth.impaired.contains(it)) {
            self.falsehoods.push(format!("not all of {} are missing", list(missing)));
        }

        if status == UNKNOWN {
            // Members that vanish together leave their state open.
            if truth.unseen.is_empty() {
                self.unknowns.push("the end state is unknown".to_owned());
            }
            if leader.is_some() && *leader != truth.leader {
                self.falsehoods.push(format!("the leader at the end is not {leader:?}"));
            }
            return;
        }

        if !truth.status.contains(status) {
            self.falsehoods.push(format!("the end state is not {status}"));
        }
        if *leader != truth.leader {
            self.falsehoods.push(format!("the leader at the end is not {leader:?}"));
        }
        // `stopped` says that all are gone.
        if status != "stopped" && !truth.missing.is_subset(missing) {
            self.falsehoods.push(format!("more than {} are missing", list(missing)));
        }
    }

    /// Checks that the incident is reported as over exactly if it is.
    fn check_is_over(&mut self, answer: &Answer, truth: &Truth) {
        let Some(finding) = &answer.cause else { return };

        let is_over = if finding.cause == UNKNOWN && !truth.unseen.is_empty() {
            // The answer is about the last fault, which no member survived to record.
            false
        } else if let Some(outage) = newest_outage(answer, truth) {
            outage.is_over
        } else {
            truth.faults_are_over()
        };

        if answer.to.is_some() != is_over {
            let text = if is_over { "it is over" } else { "it is not over" };
            self.falsehoods.push(text.to_owned());
        }
    }

    /// Checks the reported bounds of the time without a leader.
    fn check_outage_length(&mut self, answer: &Answer, truth: &Truth) {
        let newest = newest_outage(answer, truth);
        let stated = answer.leaderless_min_s.zip(answer.leaderless_s);
        let is_right = match (newest, stated) {
            (None, None) => answer.leaderless_s.is_none(),
            // Repeated faults may be reported as one incident.
            (Some(newest), Some(stated)) => {
                bounds_match(newest, stated)
                    || total_outage(truth).is_some_and(|total| bounds_match(total, stated))
            }
            _ => false,
        };

        if !is_right {
            let describe = |(min, max)| format!("no leader for {min:.2} to {max:.2} s");
            let stated = stated.map_or("a leader stayed".to_owned(), describe);
            let real = newest.map_or("a leader stayed".to_owned(), |it| it.to_string());
            self.falsehoods.push(format!("it says {stated}; really {real}"));
        }
    }
}

impl Answer {
    fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.cause.iter().chain(&self.trigger).chain(&self.also)
    }
}

impl Finding {
    fn members(&self) -> Names {
        self.about.iter().flat_map(|list| split(list)).collect()
    }

    fn targets(&self) -> BTreeSet<Target> {
        let (members, receivers) = match &*self.about {
            [from, to] if self.cause == "one_way_cut" => (split(from), split(to)),
            _ => (self.members(), Names::new()),
        };
        targets(&Fault { members, receivers, ..Fault::default() }).collect()
    }
}

/// Every fault that an answer may name.
fn real_faults(truth: &Truth) -> impl Iterator<Item = &Fault> {
    truth.faults.iter().chain(&truth.implied).chain(&truth.unseen)
}

fn targets(fault: &Fault) -> impl Iterator<Item = Target> {
    fault.members.iter().flat_map(|member| {
        let receivers: Vec<Option<String>> = if fault.receivers.is_empty() {
            vec![None]
        } else {
            fault.receivers.iter().cloned().map(Some).collect()
        };
        receivers.into_iter().map(|receiver| Target { member: member.clone(), receiver })
    })
}

/// The last outage. The bootstrap counts as one if it never ended, or the answer is about it.
fn newest_outage(answer: &Answer, truth: &Truth) -> Option<Outage> {
    if let Some(outage) = truth.outages.last() {
        return Some(*outage);
    }
    let blames_cold_start =
        answer.cause.as_ref().is_some_and(|finding| finding.cause == COLD_START);
    (blames_cold_start || !truth.bootstrap.is_over).then_some(truth.bootstrap)
}

fn total_outage(truth: &Truth) -> Option<Outage> {
    truth.outages.iter().copied().reduce(|sum, outage| Outage {
        min_s: sum.min_s + outage.min_s,
        max_s: sum.max_s + outage.max_s,
        ..outage
    })
}

/// Whether the stated bounds overlap the real ones, and exceed them by at most the interval
/// between signs of life.
fn bounds_match(real: Outage, (min_s, max_s): (f64, f64)) -> bool {
    let overlaps = min_s <= real.max_s + SLACK_S && real.min_s - SLACK_S <= max_s;
    let is_tight = max_s <= real.max_s + SIGN_OF_LIFE.as_secs_f64();
    min_s <= max_s && overlaps && is_tight
}

/// Reads `a, b and c`.
fn split(list: &str) -> Names {
    list.split(", ").flat_map(|part| part.split(" and ")).map(str::to_owned).collect()
}
