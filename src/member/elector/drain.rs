//! Drains a member, as for maintenance: checks that another can run the work, and waits for the
//! handover.

use std::future::poll_fn;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use super::{CollectiveState, Elector, MemberState, Willingness};
use crate::member::driver::{Command, DrainChange, Handle, Obstacle, target};
use crate::member::work::current;
use crate::raft::codes::codes;
use crate::raft::types::{GroupId, NodeId, Time};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The shortest timeout for each wait of a drain. Twice the lease grant applies if that is longer.
const WAIT_MIN: Duration = Duration::from_secs(2);
/// A drain that waits for runs relies on reports from this many heartbeat intervals before, so that
/// the successor can start as soon as the runs have ended.
const LOOKBACK: u32 = 3;

/// The result of a successful [`Elector::drain`]: no work runs on this member.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DrainDone {
    /// Each group, with its leader if one is known. That is this member only if no other can lead.
    pub leaders: Vec<(GroupId, Option<NodeId>)>,
    /// The groups in which no other member was found that can run work.
    pub without_work: Vec<GroupId>,
    /// Whether the drain survives a restart. It does with a data directory.
    pub is_durable: bool,
}

/// The error of taking a member out of service ([`Elector::drain`]) or of putting it back.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DrainError {
    /// No other member is known that [can run the work](crate::guide::work#planned-moves) of this
    /// group. Nothing was changed.
    #[error(
        "no other member that can run the work of group {group} is in contact. Nothing was changed: start, \
         undrain or repair another member first, or force the drain, which may stop the work"
    )]
    LastMember {
        /// The first such group.
        group: GroupId,
    },
    /// The storage failed. The running member is unchanged; what a restart finds is unknown.
    #[error("the change could not be stored, and is not in effect: {0}")]
    Storage(String),
    /// The member is drained and starts no work, but has not finished handing over.
    #[error(
        "this member is drained, but still leads or runs work in group {group}: see its log, and drain again to wait longer"
    )]
    Unfinished {
        /// The first such group.
        group: GroupId,
    },
    /// The caller is the work whose end this call waits for. The member is drained.
    #[error("this member is drained: it hands over when the calling work returns")]
    AfterThisWork,
    /// The elector has stopped. The change may have been stored.
    #[error("the elector has stopped")]
    Stopped,
}

codes! {
    impl DrainError {
        LastMember => "last_member",
        Storage => "storage",
        Unfinished => "unfinished",
        AfterThisWork => "after_this_work",
        Stopped => "stopped",
    }
}

impl Elector {
    /// Stops this member from running work in any of its groups, until [`Elector::undrain`]. The
    /// member still votes and stays ready. In each group that it leads, it asks the work to end and
    /// hands leadership over before this returns. Unlike `hustings drain`, this gives the runs in
    /// progress only the `drain_limit`.
    ///
    /// With a data directory the drain survives restarts. A repeated drain changes nothing.
    ///
    /// # Errors
    /// [`DrainError::LastMember`] if no other member can take over; [`Elector::force_drain`] skips
    /// that check. The other variants document whether the member is drained.
    ///
    /// # Cancel safety
    /// Not cancel safe: once the drain is being stored, it takes effect even if the future is
    /// dropped. [`Elector::is_drained`] tells, and the call can be repeated.
    pub async fn drain(&self) -> Result<DrainDone, DrainError> {
        self.drain_with(false).await
    }

    /// Stops this member from running work, like [`Elector::drain`], but proceeds even if no other
    /// member can take over. The work then runs on a member that is unfit or has failed recently,
    /// or else nowhere.
    ///
    /// # Errors
    /// [`DrainError`]; each variant documents whether the member is drained.
    ///
    /// # Cancel safety
    /// Not cancel safe, like [`Elector::drain`].
    pub async fn force_drain(&self) -> Result<DrainDone, DrainError> {
        self.drain_with(true).await
    }

    /// Reverses [`Elector::drain`]: this member may run work again, in all groups. Leadership moves
    /// as a result only if the current leader runs none, or if
    /// [`failback_after`](super::ElectorBuilder::failback_after) is set.
    ///
    /// # Errors
    /// [`DrainError::Storage`], [`DrainError::Stopped`].
    ///
    /// # Cancel safety
    /// Not cancel safe: a dropped call may still take effect. It can be repeated.
    pub async fn undrain(&self) -> Result<(), DrainError> {
        self.set_drained(false).await?;

        // The leader learns of the change from this member's reply to its next heartbeat.
        let leader_knows = |state: &_, since| is_leader(state) || is_following(state, since);
        self.wait_in_each_group(self.all_groups(), leader_knows, Duration::ZERO).await;
        Ok(())
    }

    /// Whether [`Elector::drain`] has taken this member out of service: it still votes, but starts
    /// no work until [`Elector::undrain`].
    #[must_use]
    pub fn is_drained(&self) -> bool {
        self.shared.handle.is_drained.load(Ordering::Relaxed)
    }

    /// Whether this member is a [witness](super::ElectorBuilder::witness), which only votes.
    #[must_use]
    pub fn is_witness(&self) -> bool {
        self.shared.options.is_witness
    }

    pub(super) async fn drain_with(&self, force: bool) -> Result<DrainDone, DrainError> {
        let may_refuse = !force && !self.is_drained() && !self.is_witness();
        let without_work = self.check_successors(self.all_groups(), may_refuse, 0).await?;
        self.drain_unchecked(without_work).await
    }

    /// Drains this member at the first moment without scheduled runs, or returns `None` if none
    /// comes before `until`. Meanwhile, it is drained provisionally in each group that has no run.
    /// That, and the hold on new long runs, last for a few seconds, for a repetition.
    pub(super) async fn drain_after_runs(
        &self,
        until: Time,
    ) -> Result<Option<DrainDone>, DrainError> {
        let clock = &self.shared.clock;
        if self.is_drained() || self.is_witness() {
            return self.drain_with(false).await.map(Some);
        }

        let mut busy = self.all_groups();
        let mut closures = Vec::new();
        loop {
            let is_delayed = busy.iter().any(|group| group.run_gate.delays_moves(clock.now()));
            let lookback = if is_delayed { LOOKBACK } else { 0 };
            self.check_successors(busy.clone(), true, lookback).await?;

            let mut idle = Vec::new();
            for group in std::mem::take(&mut busy) {
                match group.run_gate.close(clock.now()) {
                    Some(closure) => {
                        closures.push(closure);
                        idle.push(group);
                    }
                    None => busy.push(group),
                }
            }
            if busy.is_empty() {
                return self.drain_unchecked(Vec::new()).await.map(Some);
            }

            for group in idle {
                group.send(Command::DrainProvisionally);
            }
            if clock.timeout(until.since(clock.now()), first_idle(&busy)).await.is_none() {
                return Ok(None);
            }
        }
    }

    async fn drain_unchecked(&self, without_work: Vec<GroupId>) -> Result<DrainDone, DrainError> {
        let is_durable = self.set_drained(true).await?;
        if self.shared.all_groups.iter().any(|handle| current::of(&handle.link).is_some()) {
            return Err(DrainError::AfterThisWork);
        }
        self.await_handovers(&without_work).await?;

        let running = self.shared.all_groups.iter().filter(|handle| !handle.ended.is_cancelled());
        let leaders = running.map(group_and_leader).collect();
        Ok(DrainDone { leaders, without_work, is_durable })
    }

    /// Returns those of `groups` in which no other member is found to lead, or to be able to take
    /// over. With `may_refuse`, that is an error. Reports may be `lookback` heartbeat intervals old.
    async fn check_successors(
        &self,
        groups: Vec<&Handle>,
        may_refuse: bool,
        lookback: u32,
    ) -> Result<Vec<GroupId>, DrainError> {
        let work_continues = |state: &CollectiveState, began: Time| {
            let since = began.before(state.heartbeat * lookback);
            is_following(state, since) || has_successor(state, since, may_refuse)
        };
        let timed_out = self.wait_in_each_group(groups, work_continues, Duration::ZERO).await;

        match timed_out.first() {
            Some(state) if may_refuse => Err(DrainError::LastMember { group: group(state) }),
            _ => Ok(timed_out.iter().map(group).collect()),
        }
    }

    /// Waits until this member's work has ended, and then until other members lead. It may stay the
    /// leader of the groups `without_work`, which have no successor.
    async fn await_handovers(&self, without_work: &[GroupId]) -> Result<(), DrainError> {
        let drain_limit = self.shared.options.drain_limit;
        let working = self
            .wait_in_each_group(self.all_groups(), |state, _| !runs_work(state), drain_limit)
            .await;
        if let Some(state) = working.first() {
            return Err(DrainError::Unfinished { group: group(state) });
        }

        let is_settled = |state: &CollectiveState, since| {
            let may_stay = is_leader(state) && without_work.contains(&state.who.group);
            may_stay || is_following(state, since)
        };
        let unsettled =
            self.wait_in_each_group(self.all_groups(), is_settled, Duration::ZERO).await;

        // A group without a known leader does not fail the drain: this member has given it up.
        match unsettled.iter().find(|state| is_leader(state)) {
            Some(state) => Err(DrainError::Unfinished { group: group(state) }),
            None => Ok(()),
        }
    }

    /// Sets whether this member is drained. Returns whether the change will survive a restart.
    async fn set_drained(&self, drained: bool) -> Result<bool, DrainError> {
        let change = |caller| Command::SetDrained(DrainChange { drained, caller });
        let saved = self.shared.handle.ask(change).await.ok_or(DrainError::Stopped)?;
        saved.map_err(DrainError::Storage)
    }

    fn all_groups(&self) -> Vec<&Handle> {
        self.shared.all_groups.iter().collect()
    }

    /// Polls each group until `condition` holds, and returns the states of the groups that timed
    /// out. `condition` also receives the start time of this call.
    async fn wait_in_each_group(
        &self,
        groups: Vec<&Handle>,
        condition: impl Fn(&CollectiveState, Time) -> bool,
        extra_wait: Duration,
    ) -> Vec<CollectiveState> {
        let clock = &self.shared.clock;
        let began = clock.now();

        let mut timed_out = Vec::new();
        for handle in groups {
            while let Some(state) = handle.ask(|caller| Command::CollectiveState { caller }).await {
                if condition(&state, began) {
                    break;
                }

                let timeout = WAIT_MIN.max(state.promise * 2).saturating_add(extra_wait);
                if state.at.since(began) >= timeout {
                    timed_out.push(state);
                    break;
                }
                clock.sleep(POLL_INTERVAL).await;
            }
        }
        timed_out
    }
}

/// Waits until one of `groups` has no run in progress.
async fn first_idle(groups: &[&Handle]) {
    let mut waits = Vec::from_iter(groups.iter().map(|group| Box::pin(group.run_gate.idle())));
    poll_fn(|context| {
        let is_any_idle = waits.iter_mut().any(|wait| wait.as_mut().poll(context).is_ready());
        if is_any_idle { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

fn group(state: &CollectiveState) -> GroupId {
    state.who.group.clone()
}

fn group_and_leader(handle: &Handle) -> (GroupId, Option<NodeId>) {
    (handle.gauges.who().group.clone(), handle.view.borrow().leader.clone())
}

fn is_leader(state: &CollectiveState) -> bool {
    state.leader.as_ref() == Some(&state.who.node)
}

fn runs_work(state: &CollectiveState) -> bool {
    state.member(&state.who.node).is_some_and(|own| {
        own.works == Some(true)
            || own.work_age.is_some()
            || own.willingness == Some(Willingness::WorkRunning)
    })
}

/// Whether another member leads, and has been in contact after `since`.
fn is_following(state: &CollectiveState, since: Time) -> bool {
    let leader = state.leader.as_ref().and_then(|leader| state.member(leader));
    !is_leader(state) && leader.is_some_and(|leader| heard_since(state, leader, since))
}

/// Whether this member leads, and another voter has reported after `since` that it can work.
fn has_successor(state: &CollectiveState, since: Time, may_refuse: bool) -> bool {
    if !is_leader(state) {
        return false;
    }

    let mut heard =
        target::candidates(state, None).filter(|other| heard_since(state, other, since));
    heard.any(|other| match Obstacle::of(state, other) {
        None => true,
        // It would still try the work, so it counts if the drain cannot be refused.
        Some(Obstacle::Unfit | Obstacle::Failed) => !may_refuse,
        Some(_) => false,
    })
}

/// Whether `member` was heard from after `since`. The first heartbeat interval does not count,
/// because a message that arrives then may have been sent earlier.
fn heard_since(state: &CollectiveState, member: &MemberState, since: Time) -> bool {
    member.contact_age.is_some_and(|age| age + state.heartbeat < state.at.since(since))
}
