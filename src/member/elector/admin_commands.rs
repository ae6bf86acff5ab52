//! Executes admin commands, and describes the result in a sentence for the operator.

use std::collections::BTreeMap;
use std::time::Duration;

use super::refusals;
use super::{DrainDone, DrainError, Elector, MembershipError, TransferDone, TransferError};
use crate::member::driver::{Obstacle, Standby, target};
use crate::member::work::link::Message;
use crate::observe::observer::HandoverReason;
use crate::observe::status::{NotDone, Order};
use crate::observe::work_state::WorkState;
use crate::raft::event::Role;
use crate::raft::node::MembershipRefused;
use crate::raft::types::{GroupId, NodeId};

/// How long a membership change waits for a new leader to be exclusive, on top of one lease grant.
const EXCLUSIVE_WAIT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long `Order::Trial` keeps the work here. Its sender repeats it for as long as it needs that.
const TRIAL_PIN: Duration = Duration::from_secs(10);
/// How long one order waits for the runs to end. Its sender repeats it, so that a sender which has
/// vanished leaves nothing behind.
const RUN_WAIT: Duration = Duration::from_secs(2);

/// Executes `order` in the group of `elector`. `is_named` is whether the operator named that group,
/// and `all` holds every group that this member runs. `certified` is the operator's proven name.
pub(super) async fn execute(
    elector: &Elector,
    is_named: bool,
    all: &[Elector],
    order: Order,
    certified: Option<String>,
) -> Result<String, NotDone> {
    let me = &elector.shared.handle.node;
    match &order {
        Order::Drain { member: Some(member), .. } | Order::Undrain { member: Some(member) }
            if member != me =>
        {
            Err(NotDone::Refused(format!(
                "this is {me}, not {member}. Nothing was changed: use the address of {member}"
            )))
        }
        Order::Transfer { to, waits: true } => transfer_after_runs(elector, to.as_ref()).await,
        Order::Drain { force: false, waits: true, .. } => {
            let done = elector.drain_after_runs(elector.shared.clock.now() + RUN_WAIT).await;
            let done = done.transpose().ok_or(NotDone::RunInProgress)?;
            describe_drain(elector, all, done).await.map_err(NotDone::Refused)
        }
        _ => execute_now(elector, is_named, all, order, certified).await.map_err(NotDone::Refused),
    }
}

#[cfg(feature = "sim")]
impl Elector {
    /// Executes an operator's order as the member's port does. `None` if it waits for a run, and
    /// must be repeated.
    pub(crate) async fn execute(&self, order: Order) -> Option<Result<String, String>> {
        match execute(self, false, std::slice::from_ref(self), order, None).await {
            Ok(done) => Some(Ok(done)),
            Err(NotDone::Refused(reason) | NotDone::Overtaken(reason)) => Some(Err(reason)),
            Err(NotDone::RunInProgress) => None,
        }
    }
}

#[cfg_attr(not(feature = "jobs"), allow(unused_variables, reason = "only job orders record it"))]
async fn execute_now(
    elector: &Elector,
    is_named: bool,
    all: &[Elector],
    order: Order,
    certified: Option<String>,
) -> Result<String, String> {
    let me = &elector.shared.handle.node;
    match &order {
        Order::Transfer { to, .. } => transfer(elector, to.as_ref(), HandoverReason::Request).await,
        Order::HandOverForRemoval => transfer(elector, None, HandoverReason::Removal).await,
        Order::Trial { member } => Ok(trial(elector, member).await),
        Order::Resign => {
            elector.resign().await.map_err(|error| error.to_string())?;
            Ok(format!("{me} has resigned"))
        }
        Order::ClearJobs => {
            // The job table is the group's proclaimed value.
            elector.proclaim("").await.map_err(|error| error.to_string())?;
            // This fails only if leadership has ended: the scheduler may have resigned first.
            let _ = elector.resign().await;
            Ok(format!("{me} has cleared the job table and resigned"))
        }
        Order::Campaign if elector.is_witness() => Err(standby_message(me, Standby::Witness)),
        Order::Campaign if elector.is_drained() => Err(standby_message(me, Standby::Drained)),
        Order::Campaign => {
            elector.campaign_now().map_err(|error| error.to_string())?;
            Ok(format!("{me} campaigns"))
        }
        Order::AddMember { node, address } => {
            change_members(elector, is_named, all, Change::Add { node, address }).await
        }
        Order::RemoveMember { node } => {
            change_members(elector, is_named, all, Change::Remove { node }).await
        }
        Order::Drain { force, .. } => {
            describe_drain(elector, all, elector.drain_with(*force).await).await
        }
        Order::Undrain { .. } => {
            elector.undrain().await.map_err(|error| error.to_string())?;
            if elector.is_witness() {
                return Ok(format!("{me} is undrained; as a witness, it still runs no work"));
            }
            if elector.work_state() == WorkState::Stopping {
                return Ok(format!(
                    "{me} may run work again, but its handover cannot be called off: its current work still ends at the drain limit"
                ));
            }
            let now = elector.shared.clock.now();
            if all.iter().any(|group| group.shared.handle.run_gate.delays_drain(now)) {
                return Ok(format!(
                    "{me} is not drained yet, and undrain does not call off the drain that waits for its jobs: end that command, as with Ctrl-C, unless you just have"
                ));
            }
            Ok(format!("{me} may run work again"))
        }
        #[cfg(feature = "jobs")]
        Order::Job(order) => {
            use serde_json::json;

            let done = elector.order_job_as(order.clone(), certified.as_deref()).await;
            done.map(|record| json!(record).to_string()).map_err(|error| {
                json!({ "error": error.code(), "message": error.to_string() }).to_string()
            })
        }
        #[cfg(not(feature = "jobs"))]
        Order::Job(_) => Err(format!(
            "{me} was built without the feature `jobs`. Nothing was changed: transfer leadership to a member that runs the jobs"
        )),
    }
}

async fn transfer(
    elector: &Elector,
    to: Option<&NodeId>,
    reason: HandoverReason,
) -> Result<String, String> {
    describe_transfer(elector, to, elector.transfer_for(to.cloned(), reason).await).await
}

async fn transfer_after_runs(elector: &Elector, to: Option<&NodeId>) -> Result<String, NotDone> {
    use TransferError::{InProgress, NotLeader, RunInProgress, Stopped};

    match elector.transfer_after_runs(to, elector.shared.clock.now() + RUN_WAIT).await {
        Err(RunInProgress) => Err(NotDone::RunInProgress),
        Err(error @ (NotLeader { .. } | InProgress | Stopped)) => {
            Err(NotDone::Overtaken(error.to_string()))
        }
        done => describe_transfer(elector, to, done).await.map_err(NotDone::Refused),
    }
}

/// Words the result of a transfer. A refusal names the obstacle of each possible successor.
async fn describe_transfer(
    elector: &Elector,
    to: Option<&NodeId>,
    done: Result<TransferDone, TransferError>,
) -> Result<String, String> {
    match done {
        Ok(done) => Ok(format!("{} leads", done.to)),
        Err(error) => Err(refusals::of_transfer(elector, to, &error).await),
    }
}

/// One step of `hustings trial`: keeps the work on `member`, or moves it there without cutting off
/// a run. An obstacle is returned as a message, not an error, because the sender repeats the order.
async fn trial(elector: &Elector, member: &NodeId) -> String {
    let me = &elector.shared.handle.node;
    let gate = &elector.shared.handle.run_gate;
    let began = elector.shared.clock.now();
    if member == me {
        gate.lock().pinned_until = began + TRIAL_PIN;
        elector.shared.handle.send(crate::member::driver::Command::Work(Message::Trial));
        return format!("{me} keeps its work");
    }

    if let Some(obstacle) = describe_obstacles(elector, Some(member)).await {
        return obstacle;
    }

    gate.lock().pinned_until = began;
    match elector.transfer_after_runs(Some(member), began + RUN_WAIT).await {
        Err(TransferError::RunInProgress) => format!("{me} has a run in progress"),
        done => describe_transfer(elector, Some(member), done).await.unwrap_or_else(|cause| cause),
    }
}

/// Words the result of a drain. A refusal names the obstacle of each possible successor.
async fn describe_drain(
    elector: &Elector,
    all: &[Elector],
    done: Result<DrainDone, DrainError>,
) -> Result<String, String> {
    let error = match done {
        Ok(done) => return Ok(drain_message(&elector.shared.handle.node, &done)),
        Err(error) => error,
    };
    let DrainError::LastMember { group } = &error else { return Err(error.to_string()) };

    let refusing = all.iter().find(|one| one.group() == group).unwrap_or(elector);
    Err(match describe_obstacles(refusing, None).await {
        Some(causes) => format!("{error} (--force). {causes}"),
        None => format!("{error} (--force)"),
    })
}

async fn describe_obstacles(elector: &Elector, to: Option<&NodeId>) -> Option<String> {
    target::describe_obstacles(&elector.collective_state().await?, to)
}

fn standby_message(node: &NodeId, standby: Standby) -> String {
    Obstacle::Standby(standby).describe(node)
}

/// Describes a completed drain: `a is drained; b leads`, followed by any caveats.
fn drain_message(me: &NodeId, done: &DrainDone) -> String {
    let mut by_leader: BTreeMap<Option<&NodeId>, Vec<&str>> = BTreeMap::new();
    for (group, leader) in &done.leaders {
        by_leader.entry(leader.as_ref()).or_default().push(group.as_str());
    }

    // A member with a single group does not name it.
    let in_groups = |groups: &[&str]| match done.leaders.len() {
        1 => String::new(),
        _ => format!(" in {}", groups.join(", ")),
    };
    let mut parts = vec![format!("{me} is drained")];
    parts.extend(by_leader.iter().map(|(leader, groups)| match leader {
        Some(leader) => format!("{leader} leads{}", in_groups(groups)),
        None => format!("no leader is known{}", in_groups(groups)),
    }));

    if !done.without_work.is_empty() {
        let groups: Vec<&str> = done.without_work.iter().map(GroupId::as_str).collect();
        parts
            .push(format!("no other member that can run work is in contact{}", in_groups(&groups)));
    }
    if !done.is_durable {
        parts.push(
            "the drain will not survive a restart: this member's storage does not keep it".into(),
        );
    }
    parts.join("; ")
}

/// A membership change. Adding an existing voter changes its address.
#[derive(Clone, Copy)]
enum Change<'a> {
    Add { node: &'a NodeId, address: &'a str },
    Remove { node: &'a NodeId },
}

/// Applies a change to the named group, or to all groups if none was named.
async fn change_members(
    elector: &Elector,
    is_named: bool,
    all: &[Elector],
    change: Change<'_>,
) -> Result<String, String> {
    if all.len() > 1 && !is_named {
        return apply_to_all(all, change).await;
    }

    let done = match apply(elector, change).await {
        Ok(done) => done,
        Err(error) => return Err(refusals::of_membership(elector, &error).await),
    };
    let others = group_names(all.iter().filter(|other| other.group() != elector.group()));
    Ok(match done {
        Applied::Members(done) if !others.is_empty() => format!(
            "changed: {} ({done}); not changed: {others}. --all-groups changes every group",
            elector.group()
        ),
        Applied::Members(done) | Applied::Address(done) => done,
    })
}

/// A completed change, with its message for the operator.
enum Applied {
    /// A member was added to one group, or removed from it.
    Members(String),
    /// An address change, which applies to all groups.
    Address(String),
}

/// Applies a change to every group, and refuses unless this member leads them all: a retired host
/// that stays a member of some groups costs them their quorum later.
async fn apply_to_all(all: &[Elector], change: Change<'_>) -> Result<String, String> {
    let not_led = group_names(all.iter().filter(|one| one.view().role != Role::Leader));
    if !not_led.is_empty() {
        return Err(format!(
            "no group was named, and this member does not lead {not_led}. Nothing was changed: name a group, or use `hustings` with --all-groups"
        ));
    }

    let mut changed = Vec::new();
    let mut unchanged = Vec::new();
    let mut outcome = None;
    for (at, elector) in all.iter().enumerate() {
        match apply(elector, change).await {
            Ok(Applied::Members(done) | Applied::Address(done)) => {
                changed.push(elector);
                outcome = Some(Ok(done));
            }
            // This group needs no change. That is an error only if no group does.
            Err(MembershipError::Refused(
                refused @ (MembershipRefused::AlreadyMember | MembershipRefused::NotAMember),
            )) => {
                unchanged.push(elector);
                outcome.get_or_insert(Err(refused.to_string()));
            }
            Err(error) => {
                unchanged.extend(&all[at + 1..]);
                outcome = Some(Err(format!("group {}: {error}", elector.group())));
                break;
            }
        }
    }

    let mut suffix = String::new();
    for (label, groups) in [("changed", changed), ("not changed", unchanged)] {
        if !groups.is_empty() {
            suffix += &format!("; {label}: {}", group_names(groups));
        }
    }
    match outcome {
        Some(Ok(done)) => Ok(done + &suffix),
        Some(Err(error)) => Err(error + &suffix),
        None => Ok(suffix),
    }
}

/// Applies a change to one group. Retries while a new leader is not yet exclusive, or may still get
/// its first replies from the voters that a removal needs.
async fn apply(elector: &Elector, change: Change<'_>) -> Result<Applied, MembershipError> {
    let clock = &elector.shared.clock;
    let until = clock.now() + EXCLUSIVE_WAIT;
    loop {
        let done = try_apply(elector, change).await;
        // Whether the refusal may only mean that this leader is new.
        let is_early = match done {
            Err(
                MembershipError::NotLeader { .. }
                | MembershipError::Refused(MembershipRefused::NotExclusive),
            ) => true,
            Err(MembershipError::Refused(MembershipRefused::WouldLoseQuorum)) => {
                is_in_first_lease(elector).await
            }
            _ => false,
        };
        if !is_early || elector.view().role != Role::Leader {
            return done;
        }

        // A former lease may last for one lease grant (`promise`), so that is added to the wait.
        if clock.now() >= until {
            let promise = elector.collective_state().await.map(|state| state.promise);
            if clock.now() >= until + promise.unwrap_or_default() {
                return done;
            }
        }
        clock.sleep(POLL_INTERVAL).await;
    }
}

/// Whether this leader was elected less than one lease grant ago.
async fn is_in_first_lease(elector: &Elector) -> bool {
    let Some(state) = elector.collective_state().await else { return false };
    elector.view().leader_since.is_some_and(|since| state.at.since(since) < state.promise)
}

async fn try_apply(elector: &Elector, change: Change<'_>) -> Result<Applied, MembershipError> {
    match change {
        Change::Remove { node } => {
            elector.remove_member(node.clone()).await?;
            Ok(Applied::Members(format!("{node} is no longer a member")))
        }
        Change::Add { node, address } => {
            let was_voter =
                elector.members().iter().any(|member| member.node == *node && member.voter);
            elector.add_member(node.clone(), address).await?;

            if was_voter {
                Ok(Applied::Address(format!("the address of {node} is now {}", address.trim())))
            } else {
                Ok(Applied::Members(format!("{node} votes")))
            }
        }
    }
}

fn group_names<'a>(electors: impl IntoIterator<Item = &'a Elector>) -> String {
    let names: Vec<&str> = electors.into_iter().map(|elector| elector.group().as_str()).collect();
    names.join(", ")
}

#[cfg(all(feature = "testing", feature = "jobs"))]
#[cfg(test)]
mod wait_tests;

#[cfg(feature = "testing")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::app::testing::TestCluster;
    use crate::member::elector::Leadership;

    /// Hands over and removes the former leader, while the third member's replies take `delay`.
    async fn remove_leader(delay: Duration) -> Result<String, NotDone> {
        let work = |lead: Leadership| async move {
            lead.lost().await;
            Ok(())
        };
        let builder = TestCluster::builder(3)
            .configure(|_, builder| builder.tolerate_pauses(Duration::from_secs(2)));
        let cluster = builder.start(work).await.expect("it starts");

        let old = cluster.leader().await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        let others: Vec<_> = cluster.members().into_iter().filter(|node| *node != old).collect();
        cluster.network().shape(&others[1], &others[0], |link| link.delay = delay..2 * delay);

        let handover = Order::Transfer { to: Some(others[0].clone()), waits: false };
        execute(&cluster.elector(&old), true, &[], handover, None).await.expect("it hands over");

        let successor = cluster.elector(&others[0]);
        let removal = execute(&successor, true, &[], Order::RemoveMember { node: old }, None);
        cluster.within(Duration::from_secs(3), removal).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_waits_one_lease_for_the_voters_that_a_removal_needs() {
        let slow = remove_leader(Duration::from_millis(200)).await;
        assert!(slow.as_ref().is_ok_and(|done| done.ends_with("no longer a member")), "{slow:?}");
        let silent = remove_leader(Duration::from_mins(1)).await;
        assert_eq!(silent, Err(NotDone::Refused(MembershipRefused::WouldLoseQuorum.to_string())));
    }
}
