//! The interface between the benchmark's cluster and a system under test.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use hustings::types::Time;

use super::Failure;

/// A leader election system: how to start its members and parse their output.
pub trait System: Send {
    /// Creates the files that the members need in the cluster's directory.
    ///
    /// # Errors
    /// A file cannot be created.
    fn prepare(&self, _dir: &Path) -> Result<(), Failure> {
        Ok(())
    }

    /// Returns the command that starts or restarts the member at `index` of
    /// [`NAMES`](super::NAMES). Only its standard output is read, because reading takes CPU time
    /// from the election.
    fn command(&self, index: usize, addresses: &Addresses, dir: &Path) -> Command;

    /// Parses a line of a member's output into its time, group number and report.
    fn parse_line(&self, line: &str) -> Option<(Time, usize, Report)>;

    /// Returns the number of election groups on each member.
    fn groups(&self) -> usize {
        1
    }

    /// Returns the heartbeat interval of a system whose members do not report it.
    fn heartbeat(&self) -> Option<Duration> {
        None
    }

    /// Whether this is hustings, which reports all milestones and accepts transfer requests.
    fn is_hustings(&self) -> bool {
        false
    }

    /// Whether work begins before its leader is exclusive.
    fn works_when_elected(&self) -> bool {
        false
    }

    /// Whether leaders adapt their heartbeat interval, and report that with [`Report::Pace`].
    fn adapts_heartbeat(&self) -> bool {
        false
    }
}

/// The members' addresses, in the order of [`NAMES`](super::NAMES).
#[derive(Debug, Clone)]
pub struct Addresses {
    /// The address on which each member listens.
    pub listening: Vec<String>,
    /// The address at which the others reach it: the same, or that of a relay.
    pub advertised: Vec<String>,
}

/// An event that a member prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Report {
    /// The member has started a campaign.
    Campaigns,
    /// The member was elected.
    Leads,
    /// The member is not, or no longer, the leader.
    StepsDown,
    /// The member has learned of a leader.
    Follows,
    /// The member leads, and every former leader's lease has ended.
    IsExclusive,
    /// The leader's work has made its first write.
    Wrote,
    /// The leader's work was cancelled.
    WorkCancelled,
    /// The former leader's call of `transfer_to` has returned.
    TransferReturned,
    /// A disk sync, with its duration.
    Syncs(Duration),
    /// The term in which the member was elected, or campaigns.
    Term(u64),
    /// The heartbeat interval with which the member started.
    Timing(Duration),
    /// The time for which the member refuses votes after its start.
    Quarantine(Duration),
    /// The leader's new heartbeat interval.
    Pace(Duration),
}
