//! The public form of a diagnosed fault: its cause, with evidence and advice in words.

use serde_json::{Value, json};

use super::words::list;
use crate::advice::Advice;
use crate::explain::diagnosis::{Cause, Doubt, Fault};
use crate::explain::timeline::{Moment, iso};
use crate::{Name, plain};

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
    pub advice: Advice,
}

impl Finding {
    pub(crate) fn of(fault: &Fault, now: Moment) -> Finding {
        let diagnosis = Diagnosis::of(fault, now);
        let advice = fault.advice(diagnosis.advice());
        Finding { diagnosis, at: fault.at, candidates: fault.candidates(), advice }
    }

    /// Returns the JSON representation.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let mut json = self.diagnosis.to_json();
        json["at"] = iso(self.at).into();
        json["advice"] = self.advice.to_string().into();
        json["candidates"] = self.candidates.iter().map(|cause| cause.code()).collect();
        json
    }
}

impl Diagnosis {
    pub(crate) fn of(fault: &Fault, now: Moment) -> Diagnosis {
        let about = match &fault.direction {
            Some(sides) => sides.iter().map(|side| Name::from(&*list(side))).collect(),
            None => fault.members.clone(),
        };
        Diagnosis {
            cause: fault.cause,
            about,
            support: fault.signs.iter().map(|sign| sign.describe(now)).collect(),
            against: fault.doubts.iter().map(Doubt::describe).collect(),
        }
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "cause": self.cause.code(),
            "about": self.about.iter().map(|name| &**name).collect::<Vec<_>>(),
            "for": self.support,
            "against": self.against,
            "advice": self.advice().to_string(),
        })
    }

    pub(crate) fn summary(&self) -> String {
        format!("{}: {}", self.headline(), self.support.join("; "))
    }

    /// Returns the summary under `label`, unless the cause is no finding.
    pub(super) fn line(&self, label: &str) -> Option<String> {
        self.cause.is_finding().then(|| format!("{label}: {}.", self.summary()))
    }

    /// Returns a headline such as `SLOW DISK of c`.
    #[must_use]
    pub fn headline(&self) -> String {
        let who = list(&self.about);
        let label = plain(self.cause.code()).to_uppercase();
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
                | Cause::NoWorker
                | Cause::CertificateExpired
                | Cause::WorkSilent
                | Cause::StartFailed
                | Cause::CommitStalled,
                [_, ..],
            ) => {
                format!("{label} on {who}")
            }
            (Cause::JobUndeclared, _) => label,
            (Cause::Drained, [_, ..]) => format!("{who} DRAINED"),
            (Cause::NoQuorum, [_, ..]) => format!("NO QUORUM without {who}"),
            (Cause::ColdStart | Cause::SplitVote | Cause::ShortTimeouts, _) | (_, []) => label,
            _ => format!("{label} of {who}"),
        }
    }

    /// Returns the recommended action.
    #[must_use]
    pub fn advice(&self) -> Advice {
        let who = match (self.cause, &*self.about) {
            (_, []) => "the members".to_owned(),
            (Cause::OneWayCut, [from, to]) => format!("from {from} to {to}"),
            (_, about) => list(about),
        };
        self.cause.advice(&self.about, &who)
    }
}
