//! Sends a command that ends a member's work, and follows the handover in that member's status.
//!
//! A command that waits for the runs is repeated until none is in progress, so the member stores
//! nothing. Then the member replies only when its work has ended, which may take its drain limit.

use std::io::Write;
use std::time::Duration;

use hustings::internal::Order;
use hustings::internal::grpc::status;
use hustings::internal::grpc::status::OrderError;
use hustings::message::CallError;
use hustings::status::Status;
use hustings::types::GroupId;
use hustings_trace::internal::printable;
use tokio::time::{Instant, sleep, timeout_at};

use super::progress::Progress;
pub(crate) use super::progress::leads;
use super::{AdminClient, REPLY_MAX};
use crate::cluster::survey::check_identity;
use crate::terminal::output::stderr;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Besides the work, a drain has three waits of two leases each.
const LEASES_MAX: u32 = 6;

/// The handover of the groups that the member at `client.address` leads.
struct Handover<'a> {
    client: &'a AdminClient<'a>,
    order: &'a Order,
    group: Option<&'a GroupId>,
    /// The longest time that the member may take, once no run is in progress.
    limit: Duration,
    deadline: Instant,
    /// Whether the member has answered that a run is in progress.
    has_waited: bool,
    groups: Vec<Progress>,
}

/// What follows one request.
enum Next {
    End(Result<String, OrderError>),
    Repeat,
    /// Leadership has moved, but not to the intended member. This is the new leader's address.
    SendTo(String),
}

/// Sends `order` to `client.address`. Waits for the runs if the order says so, and then for as long
/// as that member's drain limit allows.
pub(crate) async fn send(
    client: &AdminClient<'_>,
    order: &Order,
    group: Option<&GroupId>,
) -> Result<String, OrderError> {
    let mut address = client.address.to_owned();
    loop {
        let client = AdminClient { address: &address, ..*client };
        let mut handover = Handover::new(&client, order, group).await;
        address = loop {
            match handover.request().await {
                Next::End(reply) => return reply,
                Next::Repeat => {}
                Next::SendTo(leader) => break leader,
            }
        };
    }
}

impl<'a> Handover<'a> {
    async fn new(
        client: &'a AdminClient<'a>,
        order: &'a Order,
        group: Option<&'a GroupId>,
    ) -> Handover<'a> {
        let mut limit = client.timeout + REPLY_MAX;
        let mut statuses = Vec::new();
        if let Ok(first) = client.fetch_status(group).await {
            limit += Duration::from_millis(first.drain_limit_ms.unwrap_or(0));
            limit += Duration::from_millis(first.promise_ms.unwrap_or(0)) * LEASES_MAX;

            if matches!(order, Order::Drain { .. }) {
                for other in first.groups.iter().filter(|other| **other != first.group) {
                    statuses.extend(client.fetch_status(Some(other)).await);
                }
            }
            statuses.push(first);
        }

        let waits =
            matches!(order, Order::Transfer { waits: true, .. } | Order::Drain { waits: true, .. });
        let led = statuses.into_iter().filter(leads);
        let groups = led.map(|status| Progress::new(status, waits)).collect();
        let deadline = Instant::now() + limit;
        Handover { client, order, group, limit, deadline, has_waited: false, groups }
    }

    /// Sends the order once, and shows progress until the member replies.
    async fn request(&mut self) -> Next {
        let AdminClient { address, security, .. } = *self.client;
        let reply = tokio::select! {
            reply = status::order(address, self.group, security, self.order, self.limit) => reply,
            next = self.follow_until_silent() => return next,
        };

        // The repetition must follow at once, because the last run may end at any moment.
        if reply == Err(OrderError::RunInProgress) {
            self.record_wait();
            return Next::Repeat;
        }

        // The last run may end between the loss of the request and this poll.
        let awaited_runs = self.awaits_runs();
        let is_up = self.poll().await;
        match reply {
            Err(error @ (OrderError::Call(_) | OrderError::Overtaken(_))) => {
                let deadline = self.deadline;
                let recovery = self.recover(&error, is_up, awaited_runs);
                let next = timeout_at(deadline, recovery).await;
                next.ok().flatten().unwrap_or(Next::End(Err(error)))
            }
            reply => Next::End(reply),
        }
    }

    fn awaits_runs(&self) -> bool {
        self.groups.iter().any(Progress::awaits_runs)
    }

    fn record_wait(&mut self) {
        self.deadline = Instant::now() + self.limit;
        self.groups.iter_mut().for_each(Progress::record_wait);
        if std::mem::replace(&mut self.has_waited, true) {
            return;
        }

        let has_several_groups = self.groups.iter().any(|it| it.status.groups.len() > 1);
        let interrupt = match self.order {
            Order::Drain { .. } if has_several_groups => "Ctrl-C leaves the member undrained",
            _ => "Ctrl-C calls the move off",
        };
        self.show(&format!(
            "new long runs are held back meanwhile. {interrupt}; --now cuts the jobs off at the drain limit"
        ));
    }

    /// Finds out how to go on after the member has stopped or lost its leadership, or a proxy has
    /// ended a long request. Returns `None` if the error stands.
    async fn recover(
        &mut self,
        error: &OrderError,
        is_up: bool,
        awaited_runs: bool,
    ) -> Option<Next> {
        let may_have_waited = self.has_waited
            || matches!(error, OrderError::Overtaken(_))
            || awaited_runs
            || self.awaits_runs();
        match self.order {
            Order::Transfer { waits: true, .. } if may_have_waited => {
                return self.follow_transfer().await;
            }
            Order::Drain { waits: true, .. } if may_have_waited && is_up => {
                return Some(repeat_after_pause().await);
            }
            Order::Drain { waits: true, .. } if may_have_waited => {
                return self.confirm_drain().await.map(|done| Next::End(Ok(done)));
            }
            _ => {}
        }

        if !self.groups.iter().any(Progress::was_shown) || !self.follow_to_end().await {
            return None;
        }
        Some(match self.order {
            Order::Drain { .. } | Order::Undrain { .. } => repeat_after_pause().await,
            _ => Next::End(self.outcome(&self.groups[0].status)),
        })
    }

    /// Shows progress. Returns only if the member stops answering, as when its host freezes.
    async fn follow_until_silent(&mut self) -> Next {
        let mut answered_at = Instant::now();
        while answered_at.elapsed() < REPLY_MAX {
            sleep(POLL_INTERVAL).await;
            if self.poll().await {
                answered_at = Instant::now();
            } else if self.has_waited
                && matches!(self.order, Order::Transfer { .. })
                && let Some(next) = self.conclude_from(&self.ask_others().await).await
            {
                return next;
            }
        }
        Next::End(Err(CallError::Timeout.into()))
    }

    /// Shows progress until every group has a new leader. Returns `false` if the member stops
    /// answering, or if no leader follows the end of its work.
    async fn follow_to_end(&mut self) -> bool {
        let mut stopping_at = Instant::now();
        while stopping_at.elapsed() < REPLY_MAX && self.poll().await {
            if self.groups.iter().all(|group| group.is_ended_by(&group.status)) {
                return true;
            }
            if self.groups.iter().any(Progress::is_stopping) {
                stopping_at = Instant::now();
            }
            sleep(POLL_INTERVAL).await;
        }
        false
    }

    /// Like `follow_to_end` for a transfer that waits, whose member may also go on working, or exit.
    async fn follow_transfer(&mut self) -> Option<Next> {
        let mut stopping_at = Instant::now();
        while stopping_at.elapsed() < REPLY_MAX {
            let is_up = self.poll().await;
            let group = self.groups.first()?;
            if is_up && group.is_stopping() {
                stopping_at = Instant::now();
            } else if is_up && group.still_leads() {
                return Some(repeat_after_pause().await);
            }

            let answers = if is_up {
                vec![(self.client.address.to_owned(), group.status.clone())]
            } else {
                self.ask_others().await
            };
            if answers.is_empty() {
                return None;
            }
            if let Some(next) = self.conclude_from(&answers).await {
                return Some(next);
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }

    /// Describes the drain of a member that has exited before its reply, once it has a successor.
    async fn confirm_drain(&self) -> Option<String> {
        let [group] = &self.groups[..] else { return None };
        let began = Instant::now();
        while group.status.drained && began.elapsed() < REPLY_MAX {
            let answers = self.ask_others().await;
            let (_, newest) = answers.iter().max_by_key(|(_, status)| status.term)?;
            if group.is_ended_by(newest) {
                let (former, leader) = (&group.status.node, newest.leader.as_ref()?);
                return Some(format!(
                    "{former} was drained, and no longer answers; {leader} leads"
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }

    /// Returns the address and the status of each other member that answers.
    async fn ask_others(&self) -> Vec<(String, Status)> {
        let AdminClient { security, timeout, is_alone, .. } = *self.client;
        let Some(own) = self.groups.first().map(|group| &group.status) else { return Vec::new() };
        if is_alone {
            return Vec::new();
        }

        let mut answers = Vec::new();
        for other in own.members.iter().filter(|member| member.node != own.node) {
            let Some(address) = &other.address else { continue };
            let answer = status::ask(address, Some(&own.group), security, timeout).await;
            if check_identity(&answer, &own.cluster, &other.node).is_ok() {
                answers.extend(answer.map(|status| (address.clone(), status)));
            }
        }
        answers
    }

    /// Ends a waiting transfer, or passes it on, if one of `answers` names a new leader.
    async fn conclude_from(&self, answers: &[(String, Status)]) -> Option<Next> {
        let group = self.groups.first()?;
        let (address, status) = answers.iter().find(|(_, status)| group.is_ended_by(status))?;
        let outcome = self.outcome(status);
        if outcome.is_ok() || self.client.is_alone {
            return Some(Next::End(outcome));
        }

        self.show(&format!("{} was elected meanwhile", status.leader.as_ref()?));
        let leader = AdminClient { address, ..*self.client }.leader_address(status).await;
        Some(leader.map_or(Next::End(outcome), Next::SendTo))
    }

    /// Returns the reply to a transfer or a resignation, from a member's status after it.
    fn outcome(&self, status: &Status) -> Result<String, OrderError> {
        let former = &self.groups[0].status.node;
        let leader = status.leader.as_ref().unwrap_or(former);
        let is_intended = match self.order {
            Order::Resign | Order::ClearJobs => return Ok(format!("{former} has resigned")),
            Order::Transfer { to: Some(to), .. } => leader == to,
            _ => leader != former,
        };

        if is_intended {
            return Ok(format!("{leader} leads"));
        }
        Err(OrderError::Refused(format!("the successor did not take over: {leader} was elected")))
    }

    /// Reads the status of each group, and prints what is new. Returns whether the member answered.
    async fn poll(&mut self) -> bool {
        if self.groups.is_empty() {
            return self.client.fetch_status(None).await.is_ok();
        }

        for at in 0..self.groups.len() {
            let group = &mut self.groups[at];
            let Ok(status) = self.client.fetch_status(Some(&group.status.group)).await else {
                return false;
            };
            // A load balancer may answer with another member.
            if status.node != group.status.node {
                continue;
            }

            let prefix = match status.groups.len() {
                0 | 1 => String::new(),
                _ => format!("{}: ", status.group),
            };
            for line in group.update(status) {
                self.show(&format!("{prefix}{line}"));
            }
        }
        true
    }

    fn show(&self, line: &str) {
        if self.client.shows_progress {
            let _ = writeln!(stderr(), "{}", printable(line));
        }
    }
}

/// The pause keeps a request that fails at once from being repeated in a tight loop.
async fn repeat_after_pause() -> Next {
    sleep(POLL_INTERVAL).await;
    Next::Repeat
}
