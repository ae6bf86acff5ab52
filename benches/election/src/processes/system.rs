//! What a cluster needs to know of the system that it runs.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use hustings::types::Time;

use super::Failure;

/// What is measured.
pub trait System: Send {
    /// Makes what the members need in the folder of the cluster.
    ///
    /// # Errors
    /// It cannot be made.
    fn prepare(&self, _folder: &Path) -> Result<(), Failure> {
        Ok(())
    }

    /// What starts the member `at` this place of [`NAMES`](super::NAMES), also for another time. Only its standard
    /// output is read, since each line costs the machine a moment that an election may need.
    fn command(&self, at: usize, addresses: &[String], folder: &Path) -> Command;

    /// What a line of a member's output says, of when, and of which group.
    fn read(&self, line: &str) -> Option<(Time, usize, Said)>;

    /// How many groups each member has.
    fn groups(&self) -> usize {
        1
    }

    /// Whether members say more than who leads, and hand over when they are told to.
    fn is_hustings(&self) -> bool {
        false
    }

    /// Whether work begins before its leader is exclusive.
    fn works_when_elected(&self) -> bool {
        false
    }

    /// Whether leaders find their own interval between heartbeats, and say so.
    fn finds_pace(&self) -> bool {
        false
    }
}

/// What a member says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Said {
    /// It has decided to campaign.
    Campaigns,
    /// It was elected.
    Leads,
    /// It does not lead, or not any more.
    StepsDown,
    /// It knows who leads.
    Follows,
    /// It leads, and no former leader can act any more.
    IsExclusive,
    /// Its work has made a first guarded write.
    Wrote,
    /// Its work was cancelled.
    Cancelled,
    /// Its call that hands over has returned.
    Returned,
    /// It syncs its disk, which takes so long.
    Syncs(Duration),
    /// It leads this term.
    Term(u64),
    /// It has started, with this interval between heartbeats.
    Timing(Duration),
    /// It has started, and refuses votes for so long.
    Quarantine(Duration),
    /// It leads, and has gone to this interval between heartbeats.
    Pace(Duration),
}
