//! What really happened in an incident. It comes from the harness's own actions and from what the
//! members' work wrote, never from a journal or a span.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

/// Names of members.
pub type Names = BTreeSet<String>;

/// The content of `truth.json`. Times are seconds since the first start.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Truth {
    pub name: String,
    pub members: Names,
    /// The wall clock when the evidence was copied.
    pub copied_unix_ns: u64,
    /// When the evidence was copied, or when the last member ceased to run.
    pub end_s: f64,
    /// What was injected, and must be named.
    pub faults: Vec<Fault>,
    /// What is true as well and may be named, with any of its members: a crash in a restart loop.
    pub implied: Vec<Fault>,
    /// Faults that ended the last running members. The rest of the truth is that just before them.
    pub unseen: Vec<Fault>,
    /// Why no evidence can show the cause of the unseen faults, or of those that are not over.
    pub undecidable: Option<String>,
    /// From the first start to the first leader, or to the end.
    pub bootstrap: Outage,
    /// Each later time without a leader.
    pub outages: Vec<Outage>,
    /// The right words for the end state: `healthy`, `degraded`, `leaderless` or `stopped`.
    pub status: Names,
    /// Whose work ran at the end.
    pub leader: Option<String>,
    /// Who is down at the end, or out of the leader's reach.
    pub missing: Names,
    /// Who may be called missing as well, since a lasting or unseen fault involves it.
    pub impaired: Names,
    /// What the harness saw and did not inject. Such a recording is not scored.
    pub disturbances: Vec<String>,
}

/// One fault, or several of one cause.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Fault {
    /// The code of the cause.
    pub cause: String,
    /// Of a one-way cut, the senders.
    pub members: Names,
    /// Of a one-way cut.
    #[serde(default, skip_serializing_if = "Names::is_empty")]
    pub receivers: Names,
    pub from_s: f64,
    /// `None` while it is not over.
    pub to_s: Option<f64>,
}

/// A time without a leader. The harness knows its length only within bounds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Outage {
    /// When work ran last.
    pub from_s: f64,
    /// The time in which no member took itself for the leader.
    pub min_s: f64,
    /// The time without work.
    pub max_s: f64,
    pub is_over: bool,
}

impl Truth {
    /// Whether every member takes part at the end, and no fault lasts.
    pub fn is_whole(&self) -> bool {
        self.leader.is_some()
            && self.missing.is_empty()
            && self.unseen.is_empty()
            && self.faults_are_over()
    }

    pub fn faults_are_over(&self) -> bool {
        self.faults.iter().all(|fault| fault.to_s.is_some())
    }
}

impl Fault {
    /// Its members, on both sides.
    pub fn involved(&self) -> impl Iterator<Item = &String> {
        self.members.iter().chain(&self.receivers)
    }
}

/// `[a b]`
pub fn list(names: &Names) -> String {
    format!("[{}]", names.iter().map(String::as_str).collect::<Vec<_>>().join(" "))
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.cause, list(&self.members))?;
        if !self.receivers.is_empty() {
            write!(f, " to {}", list(&self.receivers))?;
        }
        Ok(())
    }
}

impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rest = if self.is_over { "" } else { ", not over" };
        write!(f, "{:.2} to {:.2} s{rest}", self.min_s, self.max_s)
    }
}

impl fmt::Display for Truth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for fault in &self.faults {
            let end = fault.to_s.map_or("not over".to_owned(), |to| format!("until {to:.1} s"));
            write!(f, "{fault} from {:.1} s, {end}; ", fault.from_s)?;
        }
        self.unseen.iter().try_for_each(|fault| write!(f, "{fault} at the end, unseen; "))?;
        let unfinished = Some(&self.bootstrap).filter(|it| !it.is_over);
        let mut outages = unfinished.into_iter().chain(&self.outages);
        outages.try_for_each(|outage| write!(f, "no leader for {outage}; "))?;
        let leader = self.leader.as_deref().unwrap_or("nobody");
        write!(f, "ends {}, {leader} leads, {} missing", list(&self.status), list(&self.missing))
    }
}
