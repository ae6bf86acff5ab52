//! The causes of incidents (leader changes, member faults), with their evidence and advice. *The
//! work* is the application code that runs only on the leader.

use serde_json::{Value, json};

use super::Name;
use super::moment::{Moment, iso};

pub(super) const HANDOVER_CAUSES: [Cause; 5] =
    [Cause::Planned, Cause::WorkFailed, Cause::WorkStalled, Cause::SlowDisk, Cause::FailedDisk];

/// The cause of an incident.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Cause {
    /// The members were started, and elected their first leader.
    ColdStart,
    /// A member handed over leadership or restarted cleanly.
    Planned,
    /// A process exited without recording a shutdown.
    Crash,
    /// A process crashed repeatedly.
    RestartLoop,
    /// A process or its host was paused.
    Paused,
    /// A process stalled repeatedly.
    StarvedCpu,
    /// Messages passed in one direction only.
    OneWayCut,
    /// A network partition: no messages passed.
    Cut,
    /// A link failed repeatedly.
    FlappingLink,
    /// The network is slower than the timeouts allow for.
    ShortTimeouts,
    /// A disk took too long.
    SlowDisk,
    /// A disk refused writes.
    FailedDisk,
    /// Several candidates split the votes.
    SplitVote,
    /// Too few voters were running for a quorum.
    NoQuorum,
    /// The evidence does not determine the cause.
    Unknown,
    /// A member came back with an empty disk, or with an older copy of its own.
    LostDisk,
    /// Names, addresses, certificates or timing of the members do not fit together.
    Misconfigured,
    /// The leader's work returned an error, exited with a nonzero status, or died of a signal.
    WorkFailed,
    /// The work showed no progress within the `work_timeout`.
    WorkStalled,
    /// The work ended without an error, and was not started again.
    WorkFinished,
    /// An operator had told the members that could have run the work to run none.
    Drained,
    /// There was a leader, but no reachable member asked to run the leader-only work.
    NoWorker,
    /// Members refused each other's certificates, which had expired.
    CertificateExpired,
}

impl Cause {
    /// Returns the stable machine-readable name.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Cause::ColdStart => "cold_start",
            Cause::Planned => "planned",
            Cause::Crash => "crash",
            Cause::RestartLoop => "restart_loop",
            Cause::Paused => "paused",
            Cause::StarvedCpu => "starved_cpu",
            Cause::OneWayCut => "one_way_cut",
            Cause::Cut => "cut",
            Cause::FlappingLink => "flapping_link",
            Cause::ShortTimeouts => "short_timeouts",
            Cause::SlowDisk => "slow_disk",
            Cause::FailedDisk => "failed_disk",
            Cause::SplitVote => "split_vote",
            Cause::NoQuorum => "no_quorum",
            Cause::Unknown => "unknown",
            Cause::LostDisk => "lost_disk",
            Cause::Misconfigured => "misconfigured",
            Cause::WorkFailed => "work_failed",
            Cause::WorkStalled => "work_stalled",
            Cause::WorkFinished => "work_finished",
            Cause::Drained => "drained",
            Cause::NoWorker => "no_worker",
            Cause::CertificateExpired => "certificate_expired",
        }
    }

    fn label(self) -> String {
        self.code().replace('_', " ")
    }

    /// Returns the advice, with `{}` in place of the affected members.
    // tidy: a table, one arm each
    fn advice(self) -> &'static str {
        match self {
            Cause::ColdStart | Cause::Planned => "this event needs no action.",
            Cause::Crash => {
                "find out why {} exited: check the process log, the kernel log (out of memory) and \
                 the orchestrator's events."
            }
            Cause::RestartLoop => {
                "keep {} stopped until you know why it exits: check its log, exit code, memory limit \
                 and liveness probe."
            }
            Cause::Paused => {
                "find out what paused {}: a suspended VM, a debugger, a snapshot, a long garbage \
                 collection or CPU throttling."
            }
            Cause::StarvedCpu => {
                "give {} more CPU, or move other workloads off the host: check throttling and steal time."
            }
            Cause::OneWayCut => "check firewalls, security groups and routes {}.",
            Cause::Cut => "check the network of {}: interface, switch, firewall and routes.",
            Cause::FlappingLink => {
                "look for an intermittent fault in the network of {}: cable, interface or overloaded \
                 proxy. Meanwhile, `hustings transfer` moves leadership off that link."
            }
            Cause::ShortTimeouts => {
                "raise the heartbeat interval (`Timing::of`) on all members, or reduce the latency \
                 between them: `hustings stats` suggests a value."
            }
            Cause::SlowDisk => {
                "check the disk of {}: latency, burst credits and competing I/O. Until it is fixed, \
                 one more failure can stop the group."
            }
            Cause::FailedDisk => "check the disk of {}: free space, mount and kernel log.",
            Cause::SplitVote => {
                "nothing, if it is rare. Otherwise give each member a different `priority`, and keep \
                 `succession_slot` above one round trip plus one disk write."
            }
            Cause::NoQuorum => "bring {} back: an election starts as soon as a quorum is running.",
            Cause::Unknown => {
                "check whether {} can be reached (`hustings status`), and run this command again \
                 with the journals of all members."
            }
            Cause::LostDisk => {
                "find out why the data directory of {} did not survive the restart, and keep it on a \
                 persistent volume."
            }
            Cause::Misconfigured => {
                "compare the cluster name, peer addresses, certificates and timing of {} with those of \
                 the other members."
            }
            Cause::WorkFailed => {
                "read the work's own log on {}. If the failures began with a deploy, roll it back."
            }
            Cause::WorkStalled => {
                "find out what the work on {} waited for. If a step may take that long, set a \
                 higher `work_timeout`."
            }
            Cause::WorkFinished => {
                "to run a command again, use `hustings resign`, or `--restart always` for every \
                 exit. In Rust, call `while_leader` again."
            }
            Cause::Drained => "run `hustings undrain` on a member that is up and drained: {}.",
            Cause::NoWorker => {
                "start a member that runs the work and is no witness, or read in the application's \
                 log why it does not call `while_leader`."
            }
            Cause::CertificateExpired => {
                "renew the certificates of {}. Members load new files without a restart."
            }
        }
    }
}

/// A cause with its evidence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnosis {
    /// The cause.
    pub cause: Cause,
    /// The affected members. For a one-way cut, the senders and then the receivers.
    pub about: Vec<Name>,
    /// The supporting evidence.
    pub support: Vec<String>,
    /// Contrary evidence, and notes on alternative causes.
    pub against: Vec<String>,
}

/// A fault diagnosed from the records, or a symptom of unknown cause, with the recommended action.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The cause, the members and the evidence.
    pub diagnosis: Diagnosis,
    /// The start time.
    pub at: Moment,
    /// If the cause is unknown: those that the evidence does not exclude.
    pub candidates: Vec<Cause>,
    /// The recommended action.
    pub advice: String,
    /// The affected members, never grouped as in `Diagnosis::about`.
    pub(super) members: Vec<Name>,
}

impl Finding {
    pub(super) fn new(cause: Cause, about: &[&Name], at: Moment, support: String) -> Finding {
        let members: Vec<Name> = about.iter().map(|name| (*name).clone()).collect();
        let (about, support) = (members.clone(), vec![support]);
        let diagnosis = Diagnosis { cause, about, support, against: Vec::new() };
        Finding { advice: diagnosis.advice(), diagnosis, at, candidates: Vec::new(), members }
    }

    /// Lists the `candidates` for an unknown cause. `decides` says how to find out which it is.
    pub(super) fn one_of(mut self, candidates: &[Cause], decides: &str) -> Finding {
        let names: Vec<String> = candidates.iter().map(|cause| cause.label()).collect();
        self.candidates = candidates.to_vec();
        self.but(format!("possible causes: {}; {decides}", list(&names)))
    }

    pub(super) fn but(mut self, against: String) -> Finding {
        self.diagnosis.against.push(against);
        self
    }

    pub(super) fn and(mut self, support: impl Into<Option<String>>) -> Finding {
        self.diagnosis.support.extend(support.into());
        self
    }

    pub(super) fn cause(&self) -> Cause {
        self.diagnosis.cause
    }

    pub(super) fn is_routine(&self) -> bool {
        matches!(self.cause(), Cause::ColdStart | Cause::Planned)
            && self.advice == self.diagnosis.advice()
    }

    pub(super) fn join(&mut self, other: Finding) {
        fn union<T: PartialEq>(all: &mut Vec<T>, more: Vec<T>) {
            for one in more {
                if !all.contains(&one) {
                    all.push(one);
                }
            }
        }
        let is_general = self.advice == self.diagnosis.advice();
        let is_same_members = self.members == other.members;
        union(&mut self.members, other.members);
        self.members.sort();
        self.diagnosis.about.clone_from(&self.members);
        union(&mut self.diagnosis.support, other.diagnosis.support);
        union(&mut self.diagnosis.against, other.diagnosis.against);
        union(&mut self.candidates, other.candidates);
        self.at = self.at.min(other.at);
        if is_general {
            self.advice = if is_same_members { other.advice } else { self.diagnosis.advice() };
        }
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let mut json = self.diagnosis.to_json();
        json["at"] = iso(self.at).into();
        json["advice"] = self.advice.clone().into();
        json["candidates"] = self.candidates.iter().map(|cause| cause.code()).collect();
        json
    }
}

impl Diagnosis {
    pub(super) fn to_json(&self) -> Value {
        json!({
            "cause": self.cause.code(),
            "about": self.about.iter().map(|name| &**name).collect::<Vec<_>>(),
            "for": self.support,
            "against": self.against,
            "advice": self.advice(),
        })
    }

    pub(in crate::trace) fn summary(&self) -> String {
        let against = self.against.iter().map(|against| format!("; {against}"));
        format!("{}: {}{}", self.headline(), self.support.join("; "), against.collect::<String>())
    }

    /// Returns a headline such as `SLOW DISK of c`.
    #[must_use]
    pub fn headline(&self) -> String {
        let (who, label) = (list(&self.about), self.cause.label().to_uppercase());
        match (self.cause, &*self.about) {
            (Cause::OneWayCut, [from, to]) => format!("ONE-WAY CUT from {from} to {to}"),
            (Cause::Cut, [one]) => format!("{one} CUT OFF"),
            (Cause::Cut, [_, _, ..]) => format!("NETWORK CUT affecting {who}"),
            (Cause::Paused, _) => format!("PAUSED PROCESS of {who}"),
            (Cause::Planned, [_, ..]) => format!("PLANNED, by {who}"),
            (Cause::Misconfigured, [_, ..]) => format!("MISCONFIGURATION of {who}"),
            (Cause::Unknown, [_, ..]) => format!("UNKNOWN, affecting {who}"),
            (
                Cause::WorkFailed
                | Cause::WorkStalled
                | Cause::WorkFinished
                | Cause::CertificateExpired,
                [_, ..],
            ) => {
                format!("{label} on {who}")
            }
            (Cause::Drained, [_, ..]) => format!("{who} DRAINED"),
            (Cause::NoQuorum, [_, ..]) => format!("NO QUORUM without {who}"),
            (Cause::ColdStart | Cause::SplitVote | Cause::ShortTimeouts, _) | (_, []) => label,
            _ => format!("{label} of {who}"),
        }
    }

    /// Returns the recommended action.
    #[must_use]
    pub fn advice(&self) -> String {
        let who = match (self.cause, &*self.about) {
            (_, []) => "the members".to_owned(),
            (Cause::OneWayCut, [from, to]) => format!("from {from} to {to}"),
            (_, about) => list(about),
        };
        self.cause.advice().replace("{}", &who)
    }
}

pub(super) fn list<T: std::fmt::Display>(names: &[T]) -> String {
    let names: Vec<String> = names.iter().map(T::to_string).collect();
    match names.split_last() {
        Some((last, first)) if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => names.concat(),
    }
}
