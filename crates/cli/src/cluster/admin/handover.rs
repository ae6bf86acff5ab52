//! Sends a command that ends a member's work, and follows the handover in that member's status.
//!
//! The member replies only when its work has ended, which may take its whole drain limit.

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

use super::runs::Run;
use super::{AdminClient, REPLY_MAX};
use crate::cluster::survey::format_age;
use crate::terminal::output::stderr;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// Besides the work, a drain has three waits of two leases each.
const LEASES_MAX: u32 = 6;
/// A run is cut off up to this long before the drain limit, to leave time for its cleanup.
const CLEANUP_MAX: Duration = Duration::from_secs(2);

/// The handover of the groups that the member at `client.address` leads.
struct Handover<'a> {
    client: &'a AdminClient<'a>,
    began: Instant,
    groups: Vec<Progress>,
}

/// The progress of one group's handover.
struct Progress {
    /// The term that is to end.
    term: u64,
    status: Status,
    awaited: Vec<Run>,
    /// The time of the last line of progress, from the start of the command.
    shown_at: Option<Duration>,
}

/// Sends `order` to `client.address`, and waits for as long as that member's drain limit allows.
pub(crate) async fn send(
    client: &AdminClient<'_>,
    order: &Order,
    group: Option<&GroupId>,
) -> Result<String, OrderError> {
    let send = |limit| status::order(client.address, group, client.security, order, limit);
    let Ok(first) = client.fetch_status(group).await else {
        return send(client.timeout + REPLY_MAX).await;
    };

    let drain_limit = Duration::from_millis(first.drain_limit_ms.unwrap_or(0));
    let leases = Duration::from_millis(first.promise_ms.unwrap_or(0)) * LEASES_MAX;
    let limit = client.timeout + REPLY_MAX + drain_limit + leases;

    let mut handover = Handover::new(client, order, first).await;
    let mut reply = tokio::select! {
        reply = send(limit) => reply,
        () = handover.follow_until_silent() => return Err(CallError::Timeout.into()),
    };
    handover.poll().await;

    // A proxy may end a long request. The handover goes on.
    if matches!(reply, Err(OrderError::Call(_)))
        && handover.groups.iter().any(|group| group.shown_at.is_some())
        && timeout_at(handover.began + limit, handover.follow_to_end()).await == Ok(true)
    {
        reply = match order {
            Order::Drain { .. } | Order::Undrain { .. } => send(limit).await,
            _ => outcome(order, &handover.groups[0].status),
        };
    }
    reply
}

/// Returns the reply to a transfer or a resignation, from the former leader's status after it.
fn outcome(order: &Order, status: &Status) -> Result<String, OrderError> {
    let former = &status.node;
    let leader = status.leader.as_ref().unwrap_or(former);
    let is_intended = match order {
        Order::Resign | Order::ClearJobs => return Ok(format!("{former} has resigned")),
        Order::Transfer { to: Some(to) } => leader == to,
        _ => leader != former,
    };

    if is_intended {
        Ok(format!("{leader} leads"))
    } else {
        Err(OrderError::Refused(format!("the successor did not take over: {leader} was elected")))
    }
}

impl<'a> Handover<'a> {
    async fn new(client: &'a AdminClient<'a>, order: &Order, first: Status) -> Handover<'a> {
        let mut statuses = Vec::new();
        if matches!(order, Order::Drain { .. }) {
            for other in first.groups.iter().filter(|other| **other != first.group) {
                statuses.extend(client.fetch_status(Some(other)).await);
            }
        }
        statuses.push(first);

        let groups = statuses.into_iter().filter(leads).map(Progress::new).collect();
        Handover { client, began: Instant::now(), groups }
    }

    /// Shows progress. Returns only if the member stops answering, as when its host freezes.
    async fn follow_until_silent(&mut self) {
        let mut answered_at = Instant::now();
        while answered_at.elapsed() < REPLY_MAX {
            sleep(POLL_INTERVAL).await;
            if self.poll().await {
                answered_at = Instant::now();
            }
        }
    }

    /// Shows progress until every group has a new leader. Returns `false` if the member stops
    /// answering, or if no leader follows the end of its work.
    async fn follow_to_end(&mut self) -> bool {
        let mut stopping_at = Instant::now();
        while stopping_at.elapsed() < REPLY_MAX && self.poll().await {
            if self.groups.iter().all(Progress::has_new_leader) {
                return true;
            }
            if self.groups.iter().any(Progress::is_stopping) {
                stopping_at = Instant::now();
            }
            sleep(POLL_INTERVAL).await;
        }
        false
    }

    /// Reads the status of each group, and prints what is new. Returns whether the member answered.
    async fn poll(&mut self) -> bool {
        if self.groups.is_empty() {
            return self.client.fetch_status(None).await.is_ok();
        }

        for group in &mut self.groups {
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
            for line in group.update(status, self.began.elapsed()) {
                if self.client.shows_progress {
                    let _ = writeln!(stderr(), "{prefix}{}", printable(&line));
                }
            }
        }
        true
    }
}

impl Progress {
    fn new(status: Status) -> Progress {
        Progress { term: status.term, awaited: Run::in_progress(&status), status, shown_at: None }
    }

    /// Takes a newer status, and returns the lines to print.
    fn update(&mut self, status: Status, waited: Duration) -> Vec<String> {
        self.status = status;
        let limit = self.status.drain_limit_ms.map(Duration::from_millis);
        let is_at_limit = limit.is_some_and(|limit| waited + CLEANUP_MAX >= limit);

        let mut lines = Vec::new();
        self.awaited.retain(|run| {
            let Some(end) = run.describe_end(&self.status, is_at_limit) else { return true };
            lines.push(format!("{run} {end}"));
            false
        });

        if self.is_stopping() && self.shown_at.is_none_or(|at| waited >= at + PROGRESS_INTERVAL) {
            self.shown_at = Some(waited);
            self.awaited = Run::in_progress(&self.status);
            lines.push(self.describe_wait(waited));
        }
        lines
    }

    fn describe_wait(&self, waited: Duration) -> String {
        let runs: Vec<String> = self.awaited.iter().map(Run::to_string).collect();
        let awaited = if runs.is_empty() { "its work to end".to_owned() } else { runs.join(", ") };
        let waited = humantime::format_duration(Duration::from_secs(waited.as_secs()));
        let limit = self.status.drain_limit_ms.map_or("its drain limit".to_owned(), format_age);
        format!("{} waits for {awaited}: {waited} of at most {limit}", self.status.node)
    }

    fn is_stopping(&self) -> bool {
        let state = self.status.work.as_ref().map(|work| work.state.as_str());
        self.status.term == self.term && matches!(state, Some("stopping" | "stalled"))
    }

    fn has_new_leader(&self) -> bool {
        self.status.term > self.term && self.status.leader.is_some()
    }
}

pub(crate) fn leads(status: &Status) -> bool {
    status.leader.as_ref() == Some(&status.node)
}
