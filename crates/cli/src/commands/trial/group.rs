//! The trial of one group: moves its work to the member on trial, and watches it there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use humantime::format_duration;
use hustings::internal::conditions::REQUESTS_JOB;
use hustings::message::CallError;
use hustings::status::{ApplicationCode, Code, OwnRequestsStatus, RequestsCode, Status, WorkCode};
use tokio::time::Instant;

use super::requests::{self, Traffic};
use super::transfer::{self, Reply, Request};
use super::{Arguments, Step, Stop, evidence, gate, say};
use crate::cluster::admin::handover::leads;
use crate::cluster::admin::{AdminClient, CommandError, Target};
use crate::commands::job;

const REQUEST_INTERVAL: Duration = Duration::from_secs(2);
/// A new leader needs a moment to end the conditions that it inherits, and a former one to report
/// why its work has ended.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// The time that a new leader gets to retry a run that had failed before, with its backoff.
const RETRY_WAIT: Duration = Duration::from_mins(1);
/// The time after `--watch` within which work with a timeout must report its first progress.
const FIRST_PROGRESS_WAIT: Duration = Duration::from_secs(30);

pub(super) struct GroupTrial {
    began: Instant,
    first_term: u64,
    /// The member's last status.
    status: Status,
    /// The jobs that the group ran before the trial.
    declared_before: BTreeSet<String>,
    requests_before: OwnRequestsStatus,
    /// The jobs of `--run`, each with the id of its order once that is committed.
    runs: BTreeMap<String, Option<String>>,
    request: Option<Request>, // Moves the work to the member on trial, and keeps it there.
    next_request_at: Instant,
    reply: Reply,
    /// When the member was last seen to lead.
    led_at: Option<Instant>,
    /// Since when its work has been seen to run without a break.
    working_since: Option<Instant>,
    /// Since when its application has had a condition that blocks a rollout.
    blocked_since: Option<Instant>,
    /// Its port has refused a connection since the last status.
    was_down: bool,
}

/// Returns a trial for each group, after checking that every job of `--run` can be ordered.
pub(super) fn plan(statuses: Vec<Status>, runs: &[String]) -> Result<Vec<GroupTrial>, Stop> {
    let (new, running): (Vec<_>, Vec<_>) = statuses.into_iter().partition(evidence::is_new_group);
    let known: Vec<&str> = running.iter().flat_map(scheduled_jobs).collect();
    if let Some(unknown) = runs.iter().find(|name| !known.contains(&name.as_str())) {
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        let cause = format!("--run {unknown} is not one of its scheduled jobs ({known})");
        return Err(Stop::Undecided(cause));
    }

    for status in new {
        say(&format!("{}: not tried, because it starts when all members run it", status.group));
    }
    Ok(running.into_iter().map(|status| GroupTrial::new(status, runs)).collect())
}

fn scheduled_jobs(status: &Status) -> Vec<&str> {
    let mut names: Vec<&String> = status.work.iter().flat_map(|work| work.jobs.keys()).collect();

    // A bare `Elector` may learn its own jobs only when it leads.
    if names.is_empty() {
        names.extend(status.jobs.iter().filter(|job| job.declared).map(|job| &job.name));
    }
    names
        .retain(|name| !status.jobs.iter().any(|job| job.name == **name && job.next_due.is_none()));
    names.into_iter().map(String::as_str).collect()
}

impl GroupTrial {
    fn new(status: Status, runs: &[String]) -> GroupTrial {
        let now = Instant::now();
        let declared = status.jobs.iter().filter(|job| job.declared);
        let runs = runs.iter().filter(|name| scheduled_jobs(&status).contains(&name.as_str()));
        let text = "the leader has not handed over yet".to_owned();
        GroupTrial {
            began: now,
            first_term: status.term,
            declared_before: declared.map(|job| job.name.clone()).collect(),
            requests_before: requests::own(&status).cloned().unwrap_or_default(),
            runs: runs.map(|name| (name.clone(), None)).collect(),
            status,
            request: None,
            next_request_at: now,
            reply: Reply { text, ..Reply::default() },
            led_at: None,
            working_since: None,
            blocked_since: None,
            was_down: false,
        }
    }

    /// Takes the member's new statuses, and sends the orders that are due.
    pub(super) async fn advance(
        &mut self,
        statuses: &[Status],
        arguments: &Arguments,
        client: &AdminClient<'_>,
    ) -> Result<Step, Stop> {
        self.update(statuses)?;
        self.renew_request(client).await?;
        if !leads(&self.status) {
            return self.await_leadership();
        }
        if self.led_at.replace(Instant::now()).is_none() {
            say(&format!("{}{} leads", self.prefix(), self.status.node));
        }

        // A long call may be healthy, and makes other jobs overdue. Its end decides.
        if let Some(block) = self.status.conditions.iter().find(|it| it.until.is_some()) {
            self.blocked_since = None;
            return Ok(Step::Waiting(evidence::describe(block)));
        }

        let condition = self.check_conditions()?;
        let state = self.status.work.as_ref().map(|work| &work.state);
        if !matches!(state.and_then(Code::known), Some(WorkCode::Running | WorkCode::Finished)) {
            let state = state.map_or("unknown", Code::as_str);
            self.working_since = None;
            return Ok(Step::Waiting(format!("its work is {state}")));
        }

        if let Some(refusal) = &self.status.requests
            && !matches!(refusal.state.known(), Some(RequestsCode::Admitted | RequestsCode::Paused))
        {
            self.working_since = None;
            return Ok(Step::Waiting(format!("it admits no requests ({})", refusal.state)));
        }

        let watch_end = *self.working_since.get_or_insert_with(Instant::now) + arguments.watch;
        let run = self.drive_runs(arguments).await?;
        if Instant::now() < watch_end {
            return Ok(Step::Waiting(format!(
                "it must work for {}",
                format_duration(arguments.watch)
            )));
        }

        if watch_end.elapsed() >= FIRST_PROGRESS_WAIT
            && let Some(cause) =
                evidence::missing_progress(&self.status, &self.reply.progressing, self.began)
        {
            return Err(Stop::Failed(cause));
        }

        let awaited = condition
            .or(run)
            .or_else(|| evidence::awaited_job(&self.status, self.began, watch_end))
            .or_else(|| {
                evidence::awaited_progress(&self.status, &self.reply.progressing, watch_end)
            });
        self.check_traffic(awaited.is_none())?;
        Ok(awaited.map_or(Step::Done, Step::Waiting))
    }

    fn traffic(&self) -> Option<Traffic<'_>> {
        Traffic::since(&self.requests_before, &self.status)
    }

    fn check_traffic(&self, is_last: bool) -> Result<(), Stop> {
        self.traffic().map_or(Ok(()), |traffic| traffic.check(is_last))
    }

    /// Takes this group's status, and stops at a failure that it shows.
    fn update(&mut self, statuses: &[Status]) -> Result<(), Stop> {
        let Some(status) = statuses.iter().find(|it| it.group == self.status.group).cloned() else {
            return Err(Stop::Failed("it no longer runs this group: read its log".to_owned()));
        };

        // Work that returns at once can come and go between two polls.
        let past_terms = self.first_term.saturating_add(1)..status.term;
        let mut campaigns = status.elections.iter().filter(|it| it.candidate == status.node);
        if !leads(&status) && campaigns.any(|it| past_terms.contains(&it.term)) {
            self.led_at.get_or_insert_with(Instant::now);
        }

        let is_same_term = leads(&status) && status.term == self.status.term;
        if !is_same_term {
            self.working_since = None;
        }
        self.status = status;

        if let Some(failure) = evidence::failure_since(&self.status, self.began) {
            return Err(Stop::Failed(failure));
        }
        self.check_traffic(false)?;
        if std::mem::take(&mut self.was_down) && !is_same_term {
            return Err(process_ended());
        }
        if self.status.drained {
            return Err(Stop::Undecided("an operator has drained it".to_owned()));
        }
        Ok(())
    }

    /// Handles a poll without an answer. A forwarded port that closes refuses connections too, so
    /// that counts as the end of the process only if the others have elected a new leader.
    pub(super) async fn record_silence(
        &mut self,
        error: &CallError,
        client: &AdminClient<'_>,
    ) -> Result<(), Stop> {
        self.working_since = None;
        self.was_down |= *error == CallError::Refused;

        let Status { cluster, group, node, term, members, .. } = &self.status;
        let others = members.iter().filter(|member| member.node != *node);
        for address in others.filter_map(|member| member.address.as_deref()) {
            let other = AdminClient { address, ..*client };
            let Ok(seen) = other.fetch_status(Some(group)).await else { continue };

            // It may have crashed as soon as it got the work, before any poll showed it leading.
            let has_led = self.led_at.is_some() || seen.term > *term;
            let is_replaced = seen.leader.is_some_and(|leader| leader != *node);
            if seen.cluster == *cluster && has_led && is_replaced {
                let cause = format!("it does not answer ({error}), and another member leads");
                return Err(if self.was_down { process_ended() } else { Stop::Undecided(cause) });
            }
        }
        Ok(())
    }

    /// Collects the reply to the last request, and sends the next. The work is moved only once.
    async fn renew_request(&mut self, client: &AdminClient<'_>) -> Result<(), Stop> {
        if let Some(request) = self.request.take_if(|request| request.is_finished()) {
            match request.await.map_err(|error| Stop::Undecided(error.to_string()))? {
                Ok(reply) => {
                    self.reply.text = reply.text;
                    self.reply.progressing.extend(reply.progressing);
                }
                Err(refusal @ CommandError::Refused { .. }) => {
                    return Err(Stop::Undecided(refusal.to_string()));
                }
                Err(error) => self.reply.text = error.to_string(),
            }
        }

        if self.request.is_none() && Instant::now() >= self.next_request_at {
            let must_move = self.led_at.is_none() && !leads(&self.status);
            self.request = Some(transfer::request(client, self.status.clone(), must_move));
            self.next_request_at = Instant::now() + REQUEST_INTERVAL;
        }
        Ok(())
    }

    fn await_leadership(&self) -> Result<Step, Stop> {
        let Some(led_at) = self.led_at else { return Ok(Step::Waiting(self.reply.text.clone())) };
        let cause = "it has lost the leadership without a failure: `hustings why` has the reason";
        if led_at.elapsed() < SETTLE_TIME {
            return Ok(Step::Waiting(cause.to_owned()));
        }

        // Only a member whose check passes takes over from such a leader.
        if let Some(failure) = requests::failing_check(&self.status) {
            return Err(Stop::Failed(failure));
        }
        match gate::application(&self.status) {
            Some(ApplicationCode::Ready) => Err(Stop::Undecided(cause.to_owned())),
            _ => Err(Stop::Failed("its application has gone away: read its log".to_owned())),
        }
    }

    /// Fails at a lasting condition of the application. Returns any other reason not to pass yet.
    fn check_conditions(&mut self) -> Result<Option<String>, Stop> {
        let since = self.blocked_since.take().unwrap_or_else(Instant::now);
        let may_retry = self.working_since.is_none_or(|since| since.elapsed() < RETRY_WAIT);
        let own = evidence::blocking(&self.status)
            .filter(|it| evidence::is_of_application(it))
            .find(|it| !(may_retry && evidence::awaits_retry(&self.status, it)));
        if let Some(own) = own {
            if since.elapsed() >= SETTLE_TIME {
                return Err(Stop::Failed(evidence::describe(own)));
            }
            self.blocked_since = Some(since);
        }

        if gate::application(&self.status) != Some(ApplicationCode::Ready) {
            return Ok(Some("one of its workers has exited".to_owned()));
        }
        let condition = evidence::blocking(&self.status).next().map(evidence::describe);
        Ok(condition.or_else(|| self.status.unready.clone()))
    }

    /// Orders the runs of `--run`, and names one that has not succeeded yet.
    async fn drive_runs(&mut self, arguments: &Arguments) -> Result<Option<String>, Stop> {
        let mut awaited = None;
        for (name, id) in &mut self.runs {
            if id.is_none() {
                let target = Target {
                    address: arguments.address.clone(),
                    group: Some(self.status.group.clone()),
                    alone: false,
                    reach: arguments.reach.clone(),
                };
                *id = Some(job::order_run(&target, name).await.map_err(Stop::Undecided)?);
            }

            let order = self.status.job_orders.iter().find(|order| Some(&order.id) == id.as_ref());
            let succeeded = evidence::own(&self.status, name).and_then(|own| own.succeeded_ago_ms);
            match order.and_then(|order| order.result.as_deref()) {
                None => awaited = Some(describe_wait(&self.status, name)),
                Some("succeeded") if evidence::is_since(succeeded, self.began) => {}
                Some(result) => {
                    let cause =
                        format!("the extra run of job {name} did not finish here ({result})");
                    return Err(Stop::Undecided(cause));
                }
            }
        }
        Ok(awaited)
    }

    /// Lists the jobs, or else the plain work, by what the trial has seen of them.
    pub(super) fn print_jobs(&self) {
        if !leads(&self.status) {
            return;
        }

        let mut results: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for job in &self.status.jobs {
            // The requests get a line of their own.
            let is_of_requests = job.name == REQUESTS_JOB && self.traffic().is_some();
            if !is_of_requests && (job.declared || self.declared_before.contains(&job.name)) {
                let result = evidence::job_result(&self.status, job, self.began);
                results.entry(result).or_default().push(&job.name);
            }
        }
        if let Some(work) = &self.status.work
            && work.state == WorkCode::Running
            && work.jobs.is_empty()
        {
            let result = evidence::running_result(work.progress_ago_ms, self.began);
            results.entry(result).or_default().push("the work");
        }

        for (result, names) in results {
            say(&format!("{}{result}: {}", self.prefix(), names.join(", ")));
        }

        if let Some(traffic) = self.traffic() {
            say(&(self.prefix() + &traffic.summary()));
        }

        // A release may pass although it has made a job too slow for its period, for example.
        for condition in &self.status.conditions {
            say(&format!("{}warning: {}", self.prefix(), evidence::describe(condition)));
        }
    }

    /// The start of a line about this group. A member's only group is not named.
    pub(super) fn prefix(&self) -> String {
        if self.status.groups.len() > 1 {
            format!("{}: ", self.status.group)
        } else {
            String::new()
        }
    }
}

fn describe_wait(status: &Status, job: &str) -> String {
    match status.jobs.iter().find(|it| it.name == job).and_then(|it| it.retry_at.as_ref()) {
        Some(at) => format!("the extra run of job {job} waits for an earlier run's retry at {at}"),
        None => format!("the extra run of job {job} has not ended"),
    }
}

fn process_ended() -> Stop {
    Stop::Failed("its process has crashed or was stopped: read its log".to_owned())
}
