//! Carries an order to the leader and waits for its result, while leaders change and members die.
//!
//! A failing job moves leadership all the time, which is just when an operator wants to pause it.
//! An order takes effect once for its id, so it is sent until a leader commits or refuses it.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use hustings::internal::Order;
use hustings::internal::codes::OrderCode;
use hustings::internal::grpc::Security;
use hustings::internal::grpc::status;
use hustings::internal::grpc::status::OrderError;
use hustings::status::{Code, JobOrder, JobOrderStatus, JobOutcome, OrderedRunStatus, Status};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::{Failure, warn};
use crate::cluster::admin::{AdminClient, Target, was_not_sent};
use crate::cluster::survey::{Group, Surveyor};

const RESEND_INTERVAL: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time after which the operator is warned that no leader has confirmed the order.
const WARN_AFTER: Duration = Duration::from_secs(2);
/// The wait for a leader's reply, on top of one lease grant. The leader gives up after ten seconds.
const REPLY_MAX: Duration = Duration::from_secs(12);
/// How long an order is sent again, on top of two lease grants.
const RESEND_MAX: Duration = Duration::from_secs(30);
/// How long `--wait` goes on while no member reports the order.
const UNREPORTED_MAX: Duration = Duration::from_mins(1);

/// The members of one group.
pub(super) struct Cluster<'a> {
    target: &'a Target,
    security: Security,
    /// The given address and those that members have listed. The first is asked next.
    addresses: VecDeque<String>,
    /// The last status that a member has sent.
    status: Status,
}

/// Why one attempt to send an order has not committed it.
enum SendError {
    /// The leader's scheduler has refused it, and so has no record of an earlier attempt either.
    Refused(String),
    /// This leader takes no orders, or none from this operator.
    NotAccepted(String),
    /// It has reached no leader.
    NoLeader(String),
    /// It may have been committed.
    Unconfirmed(String),
}

/// The body of a member's refusal.
#[derive(Deserialize)]
struct Refusal {
    error: Code<OrderCode>,
    message: String,
}

impl<'a> Cluster<'a> {
    pub(super) async fn connect(target: &'a Target) -> Result<Cluster<'a>, Failure> {
        let Target { address, group, reach, .. } = target;
        let security = reach.security().map_err(io::Error::other)?;
        let status = status::ask(address, group.as_ref(), &security, reach.timeout()).await;
        let status = status.map_err(|error| Failure::NotDone(format!("{address}: {error}")))?;

        let mut cluster = Cluster { target, security, addresses: [address.clone()].into(), status };
        cluster.learn_addresses();
        Ok(cluster)
    }

    /// Returns the leader's status, or else the last one of any member.
    pub(super) async fn newest_status(&self) -> Status {
        let leader = async { self.ask(&self.leader_address().await?).await };
        leader.await.unwrap_or_else(|_| self.status.clone())
    }

    /// After [`await_result`](Cluster::await_result), returns the status that had the result.
    pub(super) fn last_status(&self) -> &Status {
        &self.status
    }

    /// Returns the status of every member that answers, and at least one.
    pub(super) async fn survey(&self) -> Group {
        let Status { cluster, group, node, .. } = &self.status;
        let first = [self.addresses[0].clone()];
        let timeout = self.target.reach.timeout();
        let mut all =
            Surveyor::new(&first, &self.security, timeout, self.target.alone).survey().await;

        let mut group = all.groups.remove(&format!("{cluster}/{group}")).unwrap_or_default();
        group.statuses.entry(node.clone()).or_insert_with(|| self.status.clone());
        group
    }

    /// Sends the order until a leader has committed or refused it.
    pub(super) async fn commit(
        &mut self,
        order: JobOrder,
        id: &str,
    ) -> Result<JobOrderStatus, Failure> {
        let order = Order::Job(order.id(id));
        let began = Instant::now();
        let limit = RESEND_MAX + self.lease() * 2;
        let mut may_be_committed = false;
        let mut cause = None;
        let mut has_warned = false;

        let cause = loop {
            // For the final error, prefer a member's reply to a failure to reach an address.
            let cause = match self.refresh().await {
                Err(unreachable) => cause.get_or_insert(unreachable),
                Ok(()) => match self.send(&order).await {
                    Ok(record) => return Ok(record),
                    Err(SendError::Refused(reason)) => return Err(Failure::NotDone(reason)),
                    Err(SendError::NotAccepted(reason)) => break reason,
                    Err(SendError::NoLeader(reason)) => cause.insert(reason),
                    Err(SendError::Unconfirmed(reason)) => {
                        may_be_committed = true;
                        cause.insert(reason)
                    }
                },
            };

            if self.target.alone || began.elapsed() >= limit {
                break cause.clone();
            }
            if !has_warned && began.elapsed() >= WARN_AFTER {
                has_warned = true;
                warn(&format!("no leader has confirmed order {id} yet: trying for {limit:.0?}"));
            }
            self.addresses.rotate_left(1);
            sleep(RESEND_INTERVAL).await;
        };

        if !may_be_committed {
            return Err(Failure::NotDone(cause));
        }
        Err(Failure::Unconfirmed { id: id.to_owned(), cause })
    }

    /// Polls the members until the run of a committed order has ended.
    pub(super) async fn await_result(&mut self, id: &str) -> Result<JobOrderStatus, Failure> {
        let mut reported_at = Instant::now();
        let mut shown_attempt = 0;
        while reported_at.elapsed() < UNREPORTED_MAX {
            let has_answered = self.refresh().await.is_ok();
            let record = self.status.job_orders.iter().find(|order| order.id == id);
            if has_answered && let Some(record) = record {
                // A member that has just restarted may show a table that is not committed.
                if record.result.is_some() && self.status.leader.is_some() {
                    return Ok(record.clone());
                }
                reported_at = Instant::now();

                // Retries can go on for hours.
                let job = self.status.jobs.iter().find(|job| job.name == record.job);
                if let Some(run) = job.and_then(|job| job.ordered.as_ref()) {
                    let ended = ended_attempts(run);
                    if ended > shown_attempt && run.error.is_some() {
                        shown_attempt = ended;
                        warn(&ordered_run(run));
                    }
                }
            }

            // Any one member may be cut off or behind.
            if !has_answered
                || record.is_none()
                || !self.status.ready
                || self.status.leader.is_none()
            {
                self.addresses.rotate_left(1);
            }
            sleep(POLL_INTERVAL).await;
        }

        Err(Failure::Unreported { id: id.to_owned(), waited: UNREPORTED_MAX })
    }

    /// Sends the order once, to the leader that the last status names.
    async fn send(&self, order: &Order) -> Result<JobOrderStatus, SendError> {
        let address = self.leader_address().await.map_err(SendError::NoLeader)?;
        let limit = self.target.reach.timeout() + REPLY_MAX + self.lease();
        let group = Some(&self.status.group);

        match status::order(&address, group, &self.security, order, limit).await {
            Ok(record) => serde_json::from_str(&record)
                .map_err(|error| SendError::Unconfirmed(format!("{address}: {error}"))),
            Err(OrderError::Refused(body)) => Err(self.classify_refusal(&address, &body).await),
            Err(OrderError::Call(error)) if was_not_sent(&error) => {
                Err(SendError::NoLeader(format!("{address}: {error}")))
            }
            Err(error) => Err(SendError::Unconfirmed(format!("{address}: {error}"))),
        }
    }

    async fn classify_refusal(&self, address: &str, body: &str) -> SendError {
        if let Ok(Refusal { error, message }) = serde_json::from_str(body) {
            let reason = format!("{address}: {message}");
            return match error.known() {
                Some(OrderCode::Refused) => SendError::Refused(message),
                Some(OrderCode::NotLeader | OrderCode::Stopped) => SendError::NoLeader(reason),
                Some(OrderCode::Unconfirmed) => SendError::Unconfirmed(reason),
                _ => SendError::NotAccepted(reason),
            };
        }

        // Not the scheduler's refusal: the member rejects this operator, or is leaving.
        match self.ask(address).await {
            Ok(_) => SendError::NotAccepted(format!("{address}: {body}")),
            Err(_) => SendError::NoLeader(format!("{address}: {body}")),
        }
    }

    async fn leader_address(&self) -> Result<String, String> {
        let address = &self.addresses[0];
        if self.target.alone {
            return Ok(address.clone());
        }

        let client = AdminClient::new(address, &self.security, self.target.reach.timeout());
        client.leader_address(&self.status).await.map_err(|error| error.to_string())
    }

    /// Replaces the status with that of the member at the first address.
    async fn refresh(&mut self) -> Result<(), String> {
        self.status = self.ask(&self.addresses[0]).await?;
        self.learn_addresses();
        Ok(())
    }

    async fn ask(&self, address: &str) -> Result<Status, String> {
        let timeout = self.target.reach.timeout();
        match status::ask(address, Some(&self.status.group), &self.security, timeout).await {
            Ok(status) if status.cluster == self.status.cluster => Ok(status),
            // Behind a forwarded port, a listed address may reach a different process.
            Ok(status) => Err(format!("{address} is answered by cluster {}", status.cluster)),
            Err(error) => Err(format!("{address}: {error}")),
        }
    }

    fn learn_addresses(&mut self) {
        for address in self.status.members.iter().filter_map(|member| member.address.as_ref()) {
            if !self.target.alone && !self.addresses.contains(address) {
                self.addresses.push_back(address.clone());
            }
        }
    }

    fn lease(&self) -> Duration {
        Duration::from_millis(self.status.promise_ms.unwrap_or(0))
    }
}

/// Counts the attempts whose end the member knows. In a handover, it may learn of an end late.
fn ended_attempts(run: &OrderedRunStatus) -> u32 {
    let is_unknown = run.outcome == Some(JobOutcome::Unknown.into());
    run.attempt.saturating_sub(u32::from(run.running_since.is_some() || is_unknown))
}

pub(super) fn ordered_run(run: &OrderedRunStatus) -> String {
    let Some(outcome) = &run.outcome else { return format!("ordered: waiting (due {})", run.due) };

    let mut text = format!("ordered: {outcome} (due {}, attempt {})", run.due, run.attempt);
    text.extend(run.retry_at.iter().map(|at| format!(", retry at {at}")));
    text.extend(run.error.iter().map(|error| format!(", last error: {error}")));
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_attempt_has_ended_only_with_a_known_outcome() {
        let at = "2027-01-09T02:30:00Z";
        let cases = [("running", Some(at), 1), ("unknown", None, 1), ("failed", None, 2)];
        for (outcome, since, ended) in cases {
            let run =
                json!({ "due": at, "attempt": 2, "outcome": outcome, "running_since": since });
            assert_eq!(ended_attempts(&serde_json::from_value(run).unwrap()), ended, "{outcome}");
        }
    }
}
