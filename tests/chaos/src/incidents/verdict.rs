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

#[derive(Debug, Deserialize)]
struct Answer {
    cause: Option<Finding>,
    trigger: Option<Finding>,
    also: Vec<Finding>,
    to: Option<Value>,
    leaderless_s: Option<f64>,
    leaderless_min_s: Option<f64>,
    state: State,
    nothing_to_do: bool,
}

#[derive(Debug, Deserialize)]
struct Finding {
    cause: String,
    about: Vec<String>,
    candidates: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct State {
    status: String,
    leader: Option<String>,
    missing: Names,
}

impl Verdict {
    /// Judges the output of `why --json`.
    pub fn of(json: &Value, truth: &Truth) -> Verdict {
        let mut verdict = Verdict::default();
        match Answer::deserialize(json) {
            Ok(answer) => {
                answer.findings().for_each(|finding| verdict.check_finding(finding, truth));
                truth
                    .faults
                    .iter()
                    .for_each(|fault| verdict.check_fault_is_named(fault, &answer, truth));
                verdict.check_end_state(&answer, truth);
                verdict.check_times(&answer, truth);
            }
            Err(error) => {
                verdict.falsehoods.push(format!("the JSON is not as documented: {error}"))
            }
        }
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
        let true_faults = || truth.faults.iter().chain(&truth.implied).chain(&truth.unseen);
        let is_true = if finding.cause == UNKNOWN {
            // Every cluster had a cold start, which must not excuse a suspicion of a member.
            let fitting = true_faults().filter(|it| finding.candidates.contains(&it.cause));
            let fitting: Vec<&Fault> = fitting.filter(|it| it.cause != "cold_start").collect();
            let involved: Names = fitting.iter().flat_map(|it| it.involved()).cloned().collect();
            let may_be_start = finding.candidates.iter().any(|it| it == "cold_start");
            if fitting.is_empty() && may_be_start {
                self.unknowns.push("the cold start is only a candidate".to_owned());
            }
            (may_be_start || !fitting.is_empty()) && finding.members().is_subset(&involved)
        } else {
            let same: Vec<&Fault> = true_faults().filter(|it| it.cause == finding.cause).collect();
            let parts: BTreeSet<Part> = same.iter().flat_map(|it| parts(it)).collect();
            !same.is_empty() && finding.parts().is_subset(&parts)
        };

        if !is_true {
            let Finding { cause, about, candidates } = finding;
            let among =
                if cause == UNKNOWN { format!(" among {candidates:?}") } else { String::new() };
            self.falsehoods.push(format!("{cause} of {about:?}{among} did not happen"));
        }
    }

    /// Checks that the answer names an injected fault, with all its members.
    fn check_fault_is_named(&mut self, fault: &Fault, answer: &Answer, truth: &Truth) {
        let same = || answer.findings().filter(|it| it.cause == fault.cause);
        let named: BTreeSet<Part> = same().flat_map(Finding::parts).collect();
        // A slow network is about no member in particular.
        let is_general = fault.cause == "short_timeouts" && same().next().is_some();
        let left: Vec<Part> = parts(fault).filter(|part| !named.contains(part)).collect();
        if left.is_empty() || is_general {
            return;
        }

        let open = answer.findings().filter(|it| it.cause == UNKNOWN);
        let open: Vec<&Finding> = open.filter(|it| it.candidates.contains(&fault.cause)).collect();
        let suspects: Names = open.iter().flat_map(|it| it.members()).collect();
        let is_undecidable = truth.undecidable.is_some() && truth.unseen.is_empty();
        if open.is_empty() {
            self.falsehoods.push(format!("{fault} is not named, or not with all its members"));
        } else if !is_undecidable || left.iter().any(|(member, _)| !suspects.contains(member)) {
            self.unknowns.push(format!("{fault} is only a candidate"));
        }
    }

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

    /// Checks whether the incident is reported as over, and the length of its outage.
    fn check_times(&mut self, answer: &Answer, truth: &Truth) {
        let is_of_start = answer.cause.as_ref().is_some_and(|it| it.cause == "cold_start");
        let is_bootstrap = !truth.bootstrap.is_over || is_of_start;
        let newest = truth.outages.last().copied().or(is_bootstrap.then_some(truth.bootstrap));

        // An incident with an outage ends with that, and any other with its faults.
        let is_over = newest.map_or(truth.faults_are_over(), |outage| outage.is_over);
        // The last fault, which nobody recorded, is not over either.
        let is_of_silence = answer.cause.as_ref().is_some_and(|it| it.cause == UNKNOWN);
        let is_over = is_over && (truth.unseen.is_empty() || !is_of_silence);
        if answer.cause.is_some() && answer.to.is_some() != is_over {
            let text = if is_over { "it is over" } else { "it is not over" };
            self.falsehoods.push(text.to_owned());
        }

        let stated = answer.leaderless_min_s.zip(answer.leaderless_s);
        let fits = |outage: Outage, (min, max): (f64, f64)| {
            let contains =
                min <= max && min <= outage.max_s + SLACK_S && outage.min_s - SLACK_S <= max;
            contains && max <= outage.max_s + SIGN_OF_LIFE.as_secs_f64()
        };
        let is_right = match (newest, stated) {
            (None, None) => answer.leaderless_s.is_none(),
            // Repeated faults may be reported as one incident.
            (Some(newest), Some(stated)) => {
                let all = truth.outages.iter().copied().reduce(|sum, it| Outage {
                    min_s: sum.min_s + it.min_s,
                    max_s: sum.max_s + it.max_s,
                    ..it
                });
                fits(newest, stated) || all.is_some_and(|all| fits(all, stated))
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

/// A member, and for a one-way cut the receiver that it cannot reach.
type Part = (String, Option<String>);

fn parts(fault: &Fault) -> impl Iterator<Item = Part> {
    fault.members.iter().flat_map(|member| {
        let receivers = fault.receivers.iter().cloned().map(Some);
        let receivers = receivers.chain(fault.receivers.is_empty().then_some(None));
        receivers.map(|receiver| (member.clone(), receiver))
    })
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

    fn parts(&self) -> BTreeSet<Part> {
        let (members, receivers) = match &*self.about {
            [from, to] if self.cause == "one_way_cut" => (split(from), split(to)),
            _ => (self.members(), Names::new()),
        };
        parts(&Fault { members, receivers, ..Fault::default() }).collect()
    }
}

/// Reads `a, b and c`.
fn split(list: &str) -> Names {
    list.split(", ").flat_map(|part| part.split(" and ")).map(str::to_owned).collect()
}
