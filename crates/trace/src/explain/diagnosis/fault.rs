//! A diagnosed fault: its cause, its members, its evidence and its remedy.

use super::cause::Cause;
use super::lost_steps::LostStep;
use super::sign::Sign;
use crate::Name;
use crate::explain::timeline::Moment;
use hustings::internal::conditions::ConditionKind;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) cause: Cause,
    pub(crate) members: Vec<Name>,
    /// For a one-way cut: the senders, and the members that did not receive.
    pub(crate) direction: Option<[Vec<Name>; 2]>,
    pub(crate) at: Moment,
    /// The pieces of evidence. There is at least one: the first, with which the fault was created.
    pub(crate) signs: Vec<Sign>,
    pub(crate) doubts: Vec<Doubt>,
    pub(crate) remedy: Remedy,
    /// Whether it is over, so that its remedy is one for the next time.
    pub(crate) is_past: bool,
}

/// The causes that the evidence does not exclude, and how to tell them apart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Doubt {
    pub(crate) candidates: Vec<Cause>,
    pub(crate) check: Check,
}

/// The evidence that would settle an unknown cause. `report/signs.rs` has the sentence for each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Check {
    JournalOrLog,
    Log,
    JournalsOrLoad,
    EarlierJournals,
    EarlierRecords,
    CompleteJournal,
    EarlierRecordsOrHost,
    Host,
    Load,
    RoundTrip,
    Addresses,
    Status,
    JournalsOf(Vec<Name>),
    /// The release that ran did not record it.
    Impossible,
}

/// The action to recommend. `report/remedies.rs` has the sentence for each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// The usual remedy for the cause.
    General,
    WaitUntilReady,
    ReadMemberLog(Name),
    ReadUnfitLog(Name),
    FindProgram,
    InspectTask(LostStep),
    FindFreeze,
    FindJobWait,
    FindKiller,
    StopCopies(Name),
    RestoreNoBackup(Name),
    KeepOneDirectory(Name),
    StoreState,
    CheckHost(Name),
    CheckAddresses,
    CheckTransport,
    /// The remedy in the table of conditions, for these members.
    Of(ConditionKind, Vec<Name>),
    /// So many leaders in a row were shut down.
    FindRestarter(usize),
    AlreadyRemoved,
    AddVoter,
    ShortenDowntime,
    LetRunsFinish,
    RepairCheck,
    FinishRequestsSooner,
    ShortenSetUp,
    UseSchedule,
    AddEvidence,
}

impl Fault {
    pub(crate) fn new(cause: Cause, about: &[&Name], at: Moment, sign: Sign) -> Fault {
        Fault {
            cause,
            members: owned(about),
            direction: None,
            at,
            signs: vec![sign],
            doubts: Vec::new(),
            remedy: Remedy::General,
            is_past: false,
        }
    }

    /// Adds the possible causes, and the check that would tell them apart.
    pub(crate) fn one_of(mut self, candidates: &[Cause], check: Check) -> Fault {
        self.doubts.push(Doubt { candidates: candidates.to_vec(), check });
        self
    }

    /// Adds a piece of evidence.
    pub(crate) fn and(mut self, sign: impl Into<Option<Sign>>) -> Fault {
        self.signs.extend(sign.into());
        self
    }

    pub(crate) fn with_remedy(self, remedy: Remedy) -> Fault {
        Fault { remedy, ..self }
    }

    /// Returns the possible causes of all its doubts, each once.
    pub(crate) fn candidates(&self) -> Vec<Cause> {
        let mut all = Vec::new();
        add_new(&mut all, self.doubts.iter().flat_map(|doubt| doubt.candidates.clone()));
        all
    }

    /// Whether it is a start or a planned change that needs no action.
    pub(crate) fn is_routine(&self) -> bool {
        matches!(self.cause, Cause::ColdStart | Cause::Planned) && self.remedy == Remedy::General
    }

    pub(crate) fn is_about_part_of(&self, other: &Fault) -> bool {
        self.members.iter().all(|node| other.members.contains(node))
    }

    pub(super) fn is_about_any_of(&self, nodes: &[Name]) -> bool {
        self.members.iter().any(|node| nodes.contains(node))
    }

    /// Whether it is a planned handover, without a shutdown.
    pub(crate) fn is_handover_only(&self) -> bool {
        self.is_routine() && !self.signs.iter().any(|sign| matches!(sign, Sign::ShutDown { .. }))
    }

    /// Whether it is a fault of the work, which can outlast any one election.
    pub(crate) fn is_of_work(&self) -> bool {
        use Cause::{Drained, NoWorker, WorkFinished, WorkSilent};
        matches!(self.cause, Drained | NoWorker | WorkFinished | WorkSilent)
            || matches!(self.signs[0], Sign::WorkFailed(_))
            || self.is_of_requests()
    }

    /// Whether it is a leader's own reason to admit no requests.
    pub(crate) fn is_of_requests(&self) -> bool {
        use Sign::{AwaitedRequests, CheckFailed, RequestsPaused, SetUpRan};
        matches!(
            self.signs[0],
            AwaitedRequests { .. } | CheckFailed { .. } | RequestsPaused | SetUpRan { .. }
        )
    }

    /// Adds another fault with the same cause.
    pub(crate) fn join(&mut self, other: Fault) {
        if self.remedy == Remedy::General && self.members == other.members {
            self.remedy = other.remedy;
        }

        add_new(&mut self.members, other.members);
        self.members.sort();
        add_new(&mut self.signs, other.signs);
        add_new(&mut self.doubts, other.doubts);
        self.at = self.at.min(other.at);
    }
}

pub(crate) fn owned(names: &[&Name]) -> Vec<Name> {
    names.iter().copied().cloned().collect()
}

/// Removes and returns the first fault that matches.
pub(super) fn take(found: &mut Vec<Fault>, is_wanted: impl FnMut(&Fault) -> bool) -> Option<Fault> {
    found.iter().position(is_wanted).map(|at| found.remove(at))
}

fn add_new<T: PartialEq>(all: &mut Vec<T>, more: impl IntoIterator<Item = T>) {
    for one in more {
        if !all.contains(&one) {
            all.push(one);
        }
    }
}
