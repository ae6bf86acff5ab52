//! The member's status: its report for operators, and the application's status text.

use std::time::Duration;

use super::{CollectiveState, ConditionKind, Elector, MemberState, Shared, StatusError};
use crate::member::driver::Command;
use crate::member::work::current;
#[cfg(feature = "jobs")]
use crate::member::work::link::Message;
use crate::member::work::running::{FailedRun, RunningWork};
use crate::observe::conditions::Condition;
use crate::observe::gauges::JobSummary;
use crate::observe::gauges::WorkProbe;
use crate::observe::job_table::WallTime;
use crate::observe::observer::Connection;
use crate::observe::observer::explain::ElectionSummary;
use crate::observe::status::{
    ApplicationCode, Code, CommandStatus, ConditionStatus, ElectionStatus, FailureStatus,
    FaultStatus, JobOrderStatus, JobStatus, MemberStatus, OwnJobStatus, OwnRequestsStatus, Reader,
    Status, WorkStatus,
};
use crate::raft::event::Role;
use crate::raft::types::{NodeId, Term, Time, millis};

/// The longest wait for the driver to return the state of the members.
const STATE_TIMEOUT: Duration = Duration::from_secs(1);
/// A job that no leader declares is listed for this long.
const UNDECLARED_LISTED: Duration = Duration::from_hours(7 * 24);

impl Elector {
    /// Returns this member's verdict, its conditions, and the state of its work and its jobs.
    /// **This is the recommended way to ask about health.** `GET /status` and `hustings status`
    /// show the same.
    ///
    /// Sends no messages. If the driver is blocked or has ended, it returns within a second and
    /// without [`Status::members`].
    ///
    /// # Cancel safety
    /// Cancel safe: it only reads.
    pub async fn status(&self) -> Status {
        self.status_for(Reader::Trusted).await
    }

    /// Only [`Reader::to_json`] makes the result fit for another user.
    pub(super) async fn status_for(&self, reader: Reader) -> Status {
        let status = self.running_status(reader).await;
        match self.shared.panicked.get() {
            Some(panicked) => panicked.status(status, reader),
            None => status,
        }
    }

    async fn running_status(&self, reader: Reader) -> Status {
        let Shared { handle, group, recent, clock, telemetry, .. } = &*self.shared;
        let state = clock.timeout(STATE_TIMEOUT, self.collective_state()).await.flatten();

        let view = self.view();
        let readiness = self.readiness();
        let now = clock.now();
        let elections = recent.elections(group);
        let conditions =
            Vec::from_iter(self.conditions().into_iter().map(|it| reader.condition(it)));
        let gauges = handle.gauges.driver_gauges();
        let jobs = handle.running_work.jobs().clone();
        let orders = jobs.table().into_iter().flat_map(|table| &table.orders);
        let leader_term = view.leader.is_some().then_some(view.term);
        let led = view.leader_since.filter(|_| view.role == Role::Leader).map(|at| (view.term, at));
        let requests = handle.running_work.requests_in(led);
        let verdict = if conditions.is_empty() { "healthy" } else { "degraded" };

        Status {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster: handle.gauges.who().cluster.clone(),
            group: group.clone(),
            groups: vec![group.clone()],
            node: handle.node.clone(),
            role: view.role.into(),
            term: view.term.0,
            exclusive: state.as_ref().map(|state| state.is_exclusive),
            leader: view.leader,
            election_trace_id: leader_term.and_then(|term| recent.trace_id(group, term)),
            leader_ms: view.leader_since.map(|since| millis(now.since(since))),
            advertised: view.advertised.as_deref().map(str::to_owned),
            heartbeat_ms: state.as_ref().map(|state| millis(state.heartbeat)),
            promise_ms: state.as_ref().map(|state| millis(state.promise)),
            health: readiness.health().code().to_owned(),
            verdict: state.is_some().then(|| verdict.to_owned()),
            ready: readiness.is_ready(),
            unready: readiness.message.map(str::to_owned),
            working: readiness.working.into(),
            work: Some(work_status(&handle.running_work, now)),
            requests: requests.map(|log| log.into_status(now)),
            jobs: job_statuses(&jobs, &handle.running_work, leader_term, clock.date().into()),
            job_orders: orders.map(JobOrderStatus::new).collect(),
            waiting_move: handle.run_gate.status(now),
            drain_limit_ms: Some(millis(self.shared.options.drain_limit)),
            log_lines_dropped: crate::host::logging::lines_dropped(),
            journal_error: gauges.journal_error(),
            custom_transport: gauges.has_custom_transport(),
            drained: self.is_drained(),
            witness: self.is_witness(),
            certificate_remaining_ms: gauges.certificate_remaining(now).map(millis),
            telemetry: gauges.telemetry().or_else(|| Some(telemetry.clone())),
            members: state
                .iter()
                .flat_map(|state| &state.members)
                .map(|member| member_status(&self.shared, member))
                .collect(),
            other_clusters: other_clusters(&self.shared, &conditions),
            conditions: conditions
                .iter()
                .map(|one| condition_status(one, now, gauges.has_custom_transport()))
                .collect(),
            elections: elections
                .iter()
                .map(|election| election_status(election, now, reader))
                .collect(),
            texts_withheld: reader == Reader::OtherUser,
        }
    }

    /// Use this instead of [`status`](Self::status) for the protocol's view of the other members.
    ///
    /// Returns this node's latest knowledge of every member: its role, term, membership record,
    /// disk state and whether it votes. Returns `None` once this node has stopped.
    ///
    /// This sends no messages. On a leader the state is at most a heartbeat old; on a follower most
    /// of it is old or unknown, and marked as such ([`CollectiveState`]).
    ///
    /// # Cancel safety
    /// Cancel safe: it only reads.
    pub async fn collective_state(&self) -> Option<CollectiveState> {
        self.shared.handle.ask(|caller| Command::CollectiveState { caller }).await
    }

    /// Sets a short status text of the application (`warming up`), at most
    /// [`STATUS_LEN_MAX`](super::STATUS_LEN_MAX) bytes. An empty text removes it.
    ///
    /// The text appears in this node's entry of [`Elector::collective_state`], here and within
    /// about a second on the leader. A change emits the trace event `raft.collective_state`, at
    /// most once a second.
    ///
    /// A status that is set inside the work of [`while_leader`](Elector::while_leader) ends with
    /// that work, and the previous status is restored. In a task that the work has spawned, use
    /// [`Leadership::set_status`](super::Leadership::set_status) for that.
    ///
    /// # Errors
    /// [`StatusError`] if the text is too long or the elector has stopped; the status is unchanged.
    pub fn set_status(&self, status: impl AsRef<str>) -> Result<(), StatusError> {
        let of_work = current::of(&self.shared.handle.link).map(|work| work.id());
        let command = Command::set_status(status.as_ref(), of_work)?;
        if self.shared.handle.send(command) { Ok(()) } else { Err(StatusError::Stopped) }
    }

    /// Names jobs that this member would run, until `names` is dropped. Only for `hustings run`.
    #[cfg(feature = "jobs")]
    pub(crate) fn declare_jobs(&self, names: &std::sync::Arc<std::collections::BTreeSet<String>>) {
        if !names.is_empty() {
            self.shared.handle.running_work.declare_jobs(names);
            self.shared.handle.link.send(Message::Changed);
        }
    }

    /// Use this instead of [`status`](Self::status) for only the ongoing problems, such as a lost
    /// quorum. It is empty on a healthy member.
    #[must_use]
    pub fn conditions(&self) -> Vec<Condition> {
        self.shared.handle.conditions.borrow().clone()
    }

    /// Returns the recent elections as this node saw them, oldest first, with each request, reply
    /// and reason.
    #[must_use]
    pub fn explain(&self) -> Vec<ElectionSummary> {
        self.shared.recent.elections(&self.shared.group)
    }

    /// Returns how late this member's event loop served its timers, as `(most recent, maximum)`.
    #[must_use]
    pub fn lag(&self) -> (Duration, Duration) {
        let lag = self.shared.handle.gauges.driver_gauges().lag();
        (lag.newest(), lag.largest())
    }
}

fn work_status(work: &RunningWork, now: Time) -> WorkStatus {
    let summary = work.summary();
    WorkStatus {
        state: summary.state.without_details().into(),
        failures: summary.failures,
        last_failure: summary.last_failure.map(|run| failure_status(&run, now)),
        killed_ago_ms: summary.last_killed.map(|at| millis(now.since(at))),
        progress_ago_ms: work.progressed_at().map(|at| millis(now.since(at))),
        must_progress: work.must_progress(None),
        command: summary.command.map(|command| CommandStatus {
            running: command.is_running,
            exits: command.exits,
            last_exit: command.last_exit.map(|run| failure_status(&run, now)),
        }),
        application: Some(summary.application.unwrap_or(ApplicationCode::Absent).into()),
        jobs: work.own_jobs().iter().map(|job| (job.clone(), own_job(work, job, now))).collect(),
        requests: work.read_requests().map(|counts| OwnRequestsStatus {
            admitted: counts.admitted.get(),
            open: counts.open(),
            panicked: counts.panicked.get(),
            last_panic: counts.last_panic.lock().clone(),
            check_error: counts.check_error.lock().clone(),
        }),
    }
}

fn own_job(work: &RunningWork, job: &str, now: Time) -> OwnJobStatus {
    let ago = |at| millis(now.since(at));
    let attempts = work.own_attempts().get(job).cloned().unwrap_or_default();
    let (failed_at, error) = attempts.failed.unzip();
    OwnJobStatus {
        succeeded_ago_ms: attempts.succeeded.map(ago),
        failed_ago_ms: failed_at.map(ago),
        error,
        progress_ago_ms: work.job_progressed_at(job).map(ago),
        must_progress: work.must_progress(Some(job)),
    }
}

fn failure_status(run: &FailedRun, now: Time) -> FailureStatus {
    FailureStatus {
        kind: run.failure.code().to_owned(),
        message: run.failure.to_string(),
        exit_status: run.failure.exit_status(),
        signal: run.failure.signal(),
        job: run.circumstances.jobs.first().cloned(),
        term: run.term.0,
        ago_ms: millis(now.since(run.at)),
    }
}

fn job_statuses(
    jobs: &JobSummary,
    work: &RunningWork,
    leader_term: Option<Term>,
    date: WallTime,
) -> Vec<JobStatus> {
    let entries = jobs.table().into_iter().flat_map(|table| &table.jobs);
    entries
        .filter(|(_, entry)| entry.undeclared.is_none_or(|at| date.since(at) < UNDECLARED_LISTED))
        .map(|(name, entry)| JobStatus::new(name, entry, leader_term, work.job_wait(name)))
        .collect()
}

/// The address at which the CLI reaches a member that has this address for the transport.
#[cfg_attr(not(feature = "grpc"), allow(unused_variables, reason = "there is no admin port"))]
fn admin_address(shared: &Shared, node: &NodeId, address: Option<&str>) -> Option<String> {
    #[cfg(feature = "grpc")]
    if let Some(admin) = &shared.admin_addresses {
        return admin.of(node, address);
    }
    address.map(str::to_owned)
}

/// The addresses of peers that have bootstrapped another cluster of the same name.
fn other_clusters(shared: &Shared, conditions: &[Condition]) -> Vec<String> {
    let foreign = conditions.iter().filter(|one| one.kind == ConditionKind::OtherBootstrap);
    let peers = foreign.flat_map(|one| &one.peers);
    peers.filter_map(|peer| admin_address(shared, &peer.node, peer.address.as_deref())).collect()
}

fn member_status(shared: &Shared, member: &MemberState) -> MemberStatus {
    let (connection, connection_error) = match &member.connection {
        Some(Connection::Open) => (Some("open"), None),
        Some(Connection::Lost(cause)) => (Some("lost"), Some(cause.to_string())),
        None => (None, None),
    };

    MemberStatus {
        node: member.node.clone(),
        address: admin_address(shared, &member.node, member.address.as_deref()),
        voter: member.voter,
        role: member.role.map(Code::Known),
        heard_ms: member.contact_age.map(millis),
        connection: connection.map(str::to_owned),
        connection_error,
        disk: member.disk.into(),
        can_vote: member.can_vote,
        lag: member.lag,
        willingness: member.willingness.map(Code::Known),
        says: member.status.as_deref().map(str::to_owned),
        fault: member
            .health
            .fault
            .as_ref()
            .map(|fault| FaultStatus { kind: fault.kind.into(), detail: fault.detail.clone() }),
        undeclared_jobs: member.health.undeclared_jobs.clone(),
        long_quarantine: member.health.has_long_quarantine,
    }
}

fn condition_status(
    condition: &Condition,
    now: Time,
    has_custom_transport: bool,
) -> ConditionStatus {
    let mut advice = condition.advice();
    if has_custom_transport
        && matches!(condition.kind, ConditionKind::NoQuorum | ConditionKind::TooFar)
    {
        advice = format!(
            "The transport is the application's own: first check its broker or server, and whether the \
             application blocks its runtime. {advice}"
        );
    }

    ConditionStatus {
        kind: condition.kind.into(),
        for_ms: millis(now.since(condition.since)),
        message: condition.to_string(),
        advice,
        severity: Some(condition.severity.into()),
        blocks_rollout: Some(condition.blocks_rollout),
        jobs: condition.jobs.clone(),
        blocked_jobs: condition.blocked_jobs.clone(),
        cause: condition.cause.map(Code::Known),
        in_progress: condition.in_progress.clone(),
        until: condition.until.map(|until| until.to_string()),
        peers: condition.peers.iter().map(|peer| peer.node.clone()).collect(),
    }
}

fn election_status(election: &ElectionSummary, now: Time, reader: Reader) -> ElectionStatus {
    ElectionStatus {
        candidate: election.candidate.clone(),
        term: election.term.0,
        ago_ms: millis(now.since(election.started)),
        told: reader.election(election),
    }
}
