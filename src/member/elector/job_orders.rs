//! Gives an operator's orders to the leader's scheduler of jobs, and waits for their results.
//!
//! The scheduler checks an order against the job table, commits it, and replies. It is part of the
//! leader's work, so there is none before the lease is exclusive, or in the backoff after a failure.

use std::time::Duration;

use tokio::sync::oneshot::{self, error::TryRecvError};

use super::{Elector, RETRY_MAX, Shared, caller_context};
use crate::member::driver::OrderRequest;
use crate::member::driver::leader_hint;
use crate::observe::codes::OrderCode;
use crate::observe::job_table::{OrderRecord, Table};
use crate::observe::status::{JobOrder, JobOrderStatus};
use crate::raft::codes::codes;
use crate::raft::event::Role;
use crate::raft::types::NodeId;

const ID_LEN_MAX: usize = 64;
const OPERATOR_LEN_MAX: usize = 96;
/// How long an order waits for a scheduler and its commit, on top of one lease grant.
const COMMIT_WAIT: Duration = RETRY_MAX.saturating_mul(2);
/// How long a committed order may take to reach a member that knows a leader.
const REPLICATION_WAIT: Duration = Duration::from_secs(10);
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The error of [`Elector::order_job`] and [`Elector::wait_for_job_order`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JobOrderError {
    /// This node does not lead. Nothing was changed.
    #[error("this node does not lead{}", leader_hint(leader))]
    NotLeader {
        /// The leader, as far as this node knows.
        leader: Option<NodeId>,
    },
    /// The order is invalid, or does not fit the job's state. Nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// This node leads, but runs no jobs. Nothing was changed.
    #[error(
        "the leader runs no jobs. Nothing was changed: check that its application runs and declares \
         jobs, and that it is not drained"
    )]
    NoJobs,
    /// The order may or may not take effect: leadership ended, or the commit took too long.
    #[error("order {id} may or may not be committed: give it to the leader again, with that id")]
    Unconfirmed {
        /// The id with which the order is safe to repeat.
        id: String,
    },
    /// The job table has no order with this id.
    #[error(
        "no such order is recorded: it was not committed, or later orders have replaced its record. \
         See the job's status"
    )]
    NotFound,
    /// The elector has stopped. This call has changed nothing.
    #[error("the elector has stopped")]
    Stopped,
}

codes! {
    impl JobOrderError {
        NotLeader => OrderCode::NotLeader.code(),
        Refused => OrderCode::Refused.code(),
        NoJobs => OrderCode::NoJobs.code(),
        Unconfirmed => OrderCode::Unconfirmed.code(),
        NotFound => OrderCode::NotFound.code(),
        Stopped => OrderCode::Stopped.code(),
    }
}

impl Elector {
    /// Runs, retries, pauses, resumes or cancels one job. Call it on the leader. Returns the order's
    /// record once a quorum has it on disk, or an error after at most ten seconds and one lease.
    ///
    /// ```no_run
    /// # async fn example(elector: hustings::Elector) -> Result<(), hustings::BoxError> {
    /// use hustings::jobs::JobOrder;
    ///
    /// let order = elector.order_job(JobOrder::retry("report").by("ann")).await?;
    /// let ended = elector.wait_for_job_order(&order.id).await?;
    /// assert_eq!(ended.result.as_deref(), Some("succeeded"));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`JobOrderError`]; each variant documents whether the order may take effect.
    ///
    /// # Cancel safety
    /// Not cancel safe: a dropped call may still take effect. [`Elector::status`] lists the recent
    /// orders.
    pub async fn order_job(&self, order: JobOrder) -> Result<JobOrderStatus, JobOrderError> {
        self.order_job_as(order, None).await
    }

    /// Waits until the run that the order `id` starts or cancels has ended, and returns the order's
    /// record with its [result](JobOrderStatus::result). A pause or a resume has no run to wait for.
    ///
    /// This works on any member, and goes on through retries, failovers and times without a leader.
    ///
    /// # Errors
    /// [`JobOrderError::NotFound`] after ten seconds with a leader and without that order;
    /// [`JobOrderError::Stopped`]. A run that fails is no error.
    ///
    /// # Cancel safety
    /// Cancel safe: it only waits.
    pub async fn wait_for_job_order(&self, id: &str) -> Result<JobOrderStatus, JobOrderError> {
        let Shared { handle, clock, .. } = &*self.shared;
        let mut proclaimed = handle.proclaimed.clone();
        let mut deadline = clock.now() + REPLICATION_WAIT;

        loop {
            let value = proclaimed.borrow_and_update().clone();
            let table = value.and_then(|value| Table::decode(&value).ok());
            match table.as_ref().and_then(|table| table.order(id)) {
                Some(order) if !order.is_open() => return Ok(JobOrderStatus::new(order)),
                None if self.leader().is_some() => {}
                // Restart the wait: the order is open, or there is no leader to replicate it.
                _ => deadline = clock.now() + REPLICATION_WAIT,
            }
            if clock.now() >= deadline {
                return Err(JobOrderError::NotFound);
            }

            if let Some(Err(_)) = clock.timeout(LEADER_CHECK_INTERVAL, proclaimed.changed()).await {
                return Err(JobOrderError::Stopped);
            }
        }
    }

    /// Gives an order. `certified` is the operator's name, if the transport has authenticated one.
    pub(super) async fn order_job_as(
        &self,
        order: JobOrder,
        certified: Option<&str>,
    ) -> Result<JobOrderStatus, JobOrderError> {
        let JobOrder { action, name: job, due, force, id, by } = order;
        let id = id.unwrap_or_else(|| format!("{:016x}", self.shared.clock.random()));
        let mut by = by.unwrap_or_else(|| "unnamed".to_owned());
        check_text("id", &id, ID_LEN_MAX)?;
        check_text("operator", &by, OPERATOR_LEN_MAX)?;

        // The proven name comes first, so that the claimed one can neither imitate nor displace it.
        if let Some(name) = certified {
            by = format!("certificate {name}: {by}");
            while by.len() > OPERATOR_LEN_MAX {
                by.pop();
            }
        }

        let request = OrderRequest { id, job, action, by, due, force, context: caller_context() };
        let record = self.commit_order(request).await?;
        Ok(JobOrderStatus::new(&record))
    }

    async fn commit_order(&self, request: OrderRequest) -> Result<OrderRecord, JobOrderError> {
        let Shared { handle, clock, .. } = &*self.shared;
        let state = self.collective_state().await.ok_or(JobOrderError::Stopped)?;
        self.check_leads()?;

        let orders = &handle.orders;
        let id = request.id.clone();
        let (sender, mut reply) = oneshot::channel();
        orders.post(request, sender);

        let mut view = handle.view.clone();
        tokio::select! {
            biased;
            reply = &mut reply => {
                return reply.or(Err(JobOrderError::Unconfirmed { id }))?.map_err(JobOrderError::Refused);
            }
            _ = view.wait_for(|view| view.role != Role::Leader) => {}
            () = clock.sleep(COMMIT_WAIT + state.promise) => {}
        }

        // Calls may share an id. This call's order was withdrawn only if its channel has closed.
        let is_withdrawn = orders.withdraw(&id);
        match reply.try_recv() {
            Ok(reply) => reply.map_err(JobOrderError::Refused),
            Err(TryRecvError::Closed) if is_withdrawn => {
                self.check_leads()?;
                Err(JobOrderError::NoJobs)
            }
            Err(_) => Err(JobOrderError::Unconfirmed { id }),
        }
    }

    fn check_leads(&self) -> Result<(), JobOrderError> {
        let view = self.view();
        match view.role {
            _ if self.shared.handle.ended.is_cancelled() => Err(JobOrderError::Stopped),
            Role::Leader => Ok(()),
            _ => Err(JobOrderError::NotLeader { leader: view.leader }),
        }
    }
}

/// Accepts only text that JSON need not escape, so that its length in the job table is bounded.
fn check_text(field: &str, text: &str, len_max: usize) -> Result<(), JobOrderError> {
    let is_plain = !text.contains(|c: char| c.is_control() || matches!(c, '"' | '\\'));
    if is_plain && (1..=len_max).contains(&text.len()) {
        return Ok(());
    }

    Err(JobOrderError::Refused(format!(
        "the order's {field} {text:?} is invalid. Nothing was changed: use 1 to {len_max} bytes \
         without control characters, double quotes or backslashes"
    )))
}
