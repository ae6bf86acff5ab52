//! The ground truth of an incident. It comes from the harness's own actions and from the work's
//! histories, never from a journal or a span.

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
    /// The injected faults, which `why` must name.
    pub faults: Vec<Fault>,
    /// Other true causes that `why` may name, with any of their members, such as a crash in a
    /// restart loop.
    pub implied: Vec<Fault>,
    /// Faults that ended the last running members. The other fields describe the state just before
    /// them.
    pub unseen: Vec<Fault>,
    /// The reason, if any, why no evidence can show the cause of the unseen or ongoing faults.
    pub undecidable: Option<String>,
    /// From the first start to the first leader, or to the end.
    pub bootstrap: Outage,
    /// Each later time without a leader.
    pub outages: Vec<Outage>,
    /// The acceptable end states: `healthy`, `degraded`, `leaderless` or `stopped`.
    pub status: Names,
    /// The member whose work ran at the end.
    pub leader: Option<String>,
    /// The members that are down or out of the leader's reach at the end.
    pub missing: Names,
    /// Members that may also be reported as missing, because an ongoing or unseen fault involves
    /// them.
    pub impaired: Names,
    /// Faults that the harness observed but did not inject. A recording with any is not scored.
    pub disturbances: Vec<String>,
}

/// One fault, or several of one cause.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Fault {
    /// The code of the cause.
    pub cause: String,
    /// The affected members. For a one-way cut, the senders.
    pub members: Names,
    /// The receivers of a one-way cut.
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

/// Formats names as `[a b]`.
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
