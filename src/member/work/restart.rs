//! Decides when it is the *turn* of a member with stuck work to fail its health probe, so that the
//! platform restarts it.
//!
//! A stalled database gets the work stuck on each member in turn, and a restarted replica may be
//! unable to start. So members go one at a time, in the order of the terms of their stuck work, and
//! within a term by name. A failed runtime counts as stuck work of the term in which it was found.
//!
//! There may be no leader to arrange that, so each stuck member asks all others for their state.
//!
//! If a restart would break the quorum, a member with a data directory waits as long as some member
//! can run the work. A volatile one waits even if none can, since a restart would lose its state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::raft::message::{Ability, Standing};
use crate::raft::quorum::quorum;
use crate::raft::types::{NodeId, Term, Time};

pub(crate) const RUNTIME_BLOCKED: &str = "the tokio runtime is blocked";

const ASK_EVERY: Duration = Duration::from_secs(1);
/// A blocked member may come before one that has its turn already. That one asks, and gives up the
/// turn, within this time.
const TIE_WAIT: Duration = Duration::from_secs(2);
/// The longest wait for a restarted member, which covers a database's failover.
const RETURN_LIMIT: Duration = Duration::from_mins(5);
/// The limit while no member can run the work, and another replica would still serve requests.
const RETURN_LIMIT_IN_OUTAGE: Duration = Duration::from_secs(30);

/// A runtime that has run no task for `after`, and was found in `term` to have failed the work.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FailedRuntime {
    pub(crate) term: Term,
    pub(crate) after: Duration,
}

/// The state and settings of this member, whose work of `term` is stuck.
#[derive(Debug)]
pub(crate) struct Own {
    pub(crate) node: NodeId,
    pub(crate) term: Term,
    /// Its runtime is blocked, which can happen to several members in one term.
    pub(crate) may_tie: bool,
    pub(crate) restarts: bool,
    pub(crate) is_volatile: bool,
    pub(crate) other_voters: Vec<NodeId>,
    /// A member that has not answered for this long, beyond the interval of the questions, is down.
    pub(crate) silence_max: Duration,
}

/// The reason why it is not this member's turn. Its text completes the phrase "/live passes".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Wait {
    #[error("until the other runs have ended, and leadership moves")]
    Handover,
    #[error("until the other members have answered")]
    Answers,
    #[error("until {0}, which is stuck too, is restarted")]
    EarlierTurn(NodeId),
    #[error("while the application on {0} is not back")]
    Return(NodeId),
    #[error("while too few members are up to elect a leader")]
    NoQuorum,
    #[error("while the quorum needs this member")]
    NeededForQuorum,
}

/// A stuck member's knowledge of the others.
#[derive(Debug)]
pub(crate) struct Survey {
    began: Time,
    ask_at: Time,
    answers: BTreeMap<NodeId, (Time, Standing)>,
    /// The members that are probably being restarted if they do not answer.
    restarting: BTreeSet<NodeId>,
    /// Since when this member has waited for one of them to return.
    waiting_since: Option<Time>,
}

impl Survey {
    /// `failed`: the members whose work has recently failed, or was stuck.
    pub(crate) fn new(now: Time, failed: BTreeSet<NodeId>) -> Survey {
        let answers = BTreeMap::new();
        Survey { began: now, ask_at: now, answers, restarting: failed, waiting_since: None }
    }

    pub(crate) fn ask_at(&self) -> Time {
        self.ask_at
    }

    /// Returns whether to ask the other members now.
    pub(crate) fn take_due(&mut self, now: Time) -> bool {
        let is_due = now >= self.ask_at;
        if is_due {
            self.ask_at = now + ASK_EVERY;
        }
        is_due
    }

    pub(crate) fn record(&mut self, now: Time, node: &NodeId, answer: Standing) {
        if matches!(answer.work, Ability::Starting | Ability::Stuck { .. }) {
            self.restarting.insert(node.clone());
        } else {
            self.restarting.remove(node);
        }
        self.answers.insert(node.clone(), (now, answer));
    }

    /// Succeeds while it is this member's turn.
    pub(crate) fn check_turn(&mut self, now: Time, own: &Own) -> Result<(), Wait> {
        let silence_max = own.silence_max + ASK_EVERY;
        self.answers
            .retain(|node, (at, _)| now < *at + silence_max && own.other_voters.contains(node));
        if self.answers.len() < own.other_voters.len() && now < self.began + silence_max {
            return Err(Wait::Answers);
        }
        if own.may_tie && !self.answers.is_empty() && now < self.began + TIE_WAIT {
            return Err(Wait::Answers);
        }

        if let Some(earlier) = self.earlier_member(own) {
            self.waiting_since = None;
            return Err(Wait::EarlierTurn(earlier));
        }
        self.check_returns(now, own)?;
        self.check_quorum(own)
    }

    /// Returns a member whose turn comes first. One that only an operator restarts does not hold up
    /// one that restarts by itself.
    fn earlier_member(&self, own: &Own) -> Option<NodeId> {
        let earlier = self.answers.iter().find(|(node, (_, answer))| match answer.work {
            Ability::Stuck { term, restarts } => {
                (term, *node) < (own.term, &own.node) && (restarts || !own.restarts)
            }
            _ => false,
        });
        earlier.map(|(node, _)| node.clone())
    }

    /// Waits for a member that is being restarted, but not for ever: its host may be gone.
    fn check_returns(&mut self, now: Time, own: &Own) -> Result<(), Wait> {
        let Some(absent) = own.other_voters.iter().find(|node| self.is_away_for_restart(node))
        else {
            self.waiting_since = None;
            return Ok(());
        };

        let another_serves =
            self.answers().any(|it| !matches!(it.work, Ability::Starting | Ability::Witness));
        let is_urgent = another_serves && !self.can_another_work();
        let limit = if is_urgent { RETURN_LIMIT_IN_OUTAGE } else { RETURN_LIMIT };

        let since = *self.waiting_since.get_or_insert(now);
        if now < since + limit { Err(Wait::Return(absent.clone())) } else { Ok(()) }
    }

    fn check_quorum(&self, own: &Own) -> Result<(), Wait> {
        let needed = quorum(own.other_voters.len() + 1);
        if self.answers().filter(|answer| answer.is_ready).count() >= needed {
            return Ok(());
        }

        // The restarted member could not be elected, and this may be the last replica that serves.
        if self.answers.len() + 1 < needed {
            return Err(Wait::NoQuorum);
        }
        // The restart breaks the quorum. Allow that only if no work can run and no state is lost.
        if own.is_volatile || self.can_another_work() {
            return Err(Wait::NeededForQuorum);
        }
        Ok(())
    }

    fn is_away_for_restart(&self, node: &NodeId) -> bool {
        match self.answers.get(node) {
            Some((_, answer)) => answer.work == Ability::Starting,
            None => self.restarting.contains(node),
        }
    }

    fn can_another_work(&self) -> bool {
        self.answers().any(|answer| answer.work == Ability::Able)
    }

    fn answers(&self) -> impl Iterator<Item = &Standing> {
        self.answers.values().map(|(_, answer)| answer)
    }
}

#[cfg(test)]
mod tests {
    use super::Ability::{Able, Starting, Witness};
    use super::*;

    const EARLIER: Ability = Ability::Stuck { term: Term(4), restarts: true };
    const TIED: Ability = Ability::Stuck { term: Term(5), restarts: true };
    const LATER: Ability = Ability::Stuck { term: Term(6), restarts: true };

    #[derive(Clone, Copy)]
    enum Peer {
        Up(Ability),
        Down,
        DownAfterHang,
    }
    use Peer::{Down, DownAfterHang, Up};

    /// The second at which a member that is stuck in term 5 gets its turn, if within an hour.
    /// A peer that is down gets 2 s to answer. Any return limit (30 s or 300 s) starts after that.
    fn turn_after(peers: &[Peer], is_volatile: bool) -> Option<u64> {
        let other_voters =
            (0..peers.len()).map(|n| NodeId::new(format!("n{n}")).unwrap()).collect();
        let own = Own {
            node: NodeId::new("n0.own").unwrap(),
            term: Term(5),
            may_tie: peers.iter().any(|peer| matches!(peer, Up(TIED))),
            restarts: true,
            is_volatile,
            other_voters,
            silence_max: Duration::from_secs(1),
        };
        let named = || own.other_voters.iter().zip(peers);

        let failed = named().filter(|(_, peer)| matches!(peer, DownAfterHang));
        let mut survey = Survey::new(Time::ZERO, failed.map(|(node, _)| node.clone()).collect());
        (0..3600).find(|second| {
            let now = Time::ZERO + Duration::from_secs(*second);
            for (node, peer) in named() {
                if let Up(work) = *peer {
                    survey.record(now, node, Standing { is_ready: true, work });
                }
            }
            survey.check_turn(now, &own).is_ok()
        })
    }

    #[test]
    fn members_restart_in_the_order_of_their_terms() {
        assert_eq!(turn_after(&[Up(Able), Up(Able)], false), Some(0));
        assert_eq!(turn_after(&[Up(LATER), Up(LATER)], false), Some(0));
        assert_eq!(turn_after(&[Up(EARLIER), Up(LATER)], false), None);
    }

    #[test]
    fn a_tie_goes_to_the_first_name_once_the_other_has_given_way() {
        assert_eq!(turn_after(&[Up(TIED), Up(Able)], false), None);
        assert_eq!(turn_after(&[Up(Able), Up(TIED)], false), Some(2));
    }

    #[test]
    fn a_member_that_never_restarts_by_itself_holds_up_nobody() {
        let manual = Ability::Stuck { term: Term(4), restarts: false };
        assert_eq!(turn_after(&[Up(manual), Up(Able)], false), Some(0));
    }

    #[test]
    fn a_quorum_that_works_is_kept() {
        assert_eq!(turn_after(&[Down, Up(Able)], false), None);
        assert_eq!(turn_after(&[Up(Able)], false), None);
        assert_eq!(turn_after(&[Down, Up(Able), Up(Able), Up(Able)], false), Some(2));
    }

    #[test]
    fn a_quorum_that_cannot_work_is_given_up_unless_it_is_volatile() {
        for peers in [&[Down, Up(LATER)][..], &[Down, Up(Witness)], &[Up(LATER)], &[]] {
            assert!(turn_after(peers, false).is_some_and(|second| second <= 2));
            assert_eq!(turn_after(peers, true), None);
        }
        assert_eq!(turn_after(&[Up(LATER), Up(LATER)], true), Some(0));
    }

    #[test]
    fn a_restarted_member_gets_a_limited_time_to_return() {
        assert_eq!(turn_after(&[Up(Starting), Up(Able)], false), Some(300));
        assert_eq!(turn_after(&[DownAfterHang, Up(LATER)], false), Some(32));
    }

    #[test]
    fn the_last_replica_that_serves_is_spared() {
        assert_eq!(turn_after(&[DownAfterHang, DownAfterHang], false), None);
        assert_eq!(turn_after(&[Up(Starting), Up(Starting)], false), Some(300));
        assert_eq!(turn_after(&[DownAfterHang, Up(Witness)], false), Some(302));
    }
}
