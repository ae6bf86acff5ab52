//! Validates the declarations of jobs, for Rust, `hustings run` and the socket's clients alike.

use std::sync::Arc;
use std::time::Duration;

use super::health::HealthWatch;
use super::schedule::{Schedule, TEXT_LEN_MAX};
use crate::host::secrets::without_passwords;
use crate::member::elector::request_gate::RequestGate;
use crate::observe::job_table::WallTime;

const JOBS_MAX: usize = 128;
const NAME_LEN_MAX: usize = 64;
/// A job with a period of at least this is *rare*: no later run soon makes up for a lost one.
pub(super) const RARE_PERIOD: Duration = Duration::from_hours(1);

/// An invalid job or list of jobs. The text names the cause and the remedy.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct JobError(pub(super) String);

/// Prints the text, since that is what a `main` that returns this error shows.
impl std::fmt::Debug for JobError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// A validated list of jobs, without their code.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    pub(super) jobs: Vec<Spec>,
    pub(super) ignores_work_timeout: bool,
    /// The last part of the member's drain limit, which runs cannot use.
    pub(super) cleanup: Duration,
    /// The results of the health check, if a job serves requests.
    pub(super) health: Option<HealthWatch>,
    /// The gate that such a job opens.
    pub(super) gate: Option<Arc<RequestGate>>,
}

#[derive(Debug, Clone)]
pub(super) struct Spec {
    pub(super) name: String,
    /// `None` for a continuous job.
    pub(super) schedule: Option<Schedule>,
    pub(super) timeout: Option<Duration>,
    pub(super) attempts: Option<u32>,
    pub(super) retry_for: Option<Duration>,
    /// Its code is synchronous, and so needs no tokio runtime.
    pub(super) is_blocking: bool,
    /// Set for the job of a `Requests`.
    pub(super) serving: Option<Serving>,
}

/// The declaration of the continuous job that serves requests.
#[derive(Debug, Clone, Copy)]
pub(super) struct Serving {
    pub(super) has_check: bool,
    pub(super) has_set_up: bool,
    /// The time that open requests get once the job is asked to stop.
    pub(super) finish_limit: Duration,
    /// The job's timeout, which applies only to its set-up.
    pub(super) set_up_limit: Option<Duration>,
}

impl Spec {
    /// The timeout of a *consumer*: a continuous job that declares one, and gets it in an ordered move.
    pub(super) fn consumer_timeout(&self) -> Option<Duration> {
        if self.schedule.is_some() { None } else { self.timeout }
    }
}

impl Plan {
    /// Adds a job.
    ///
    /// # Errors
    /// [`JobError`] if it is invalid. The plan is unchanged.
    pub fn add(
        &mut self,
        name: &str,
        schedule: Option<&str>,
        timeout: Option<Duration>,
        attempts: Option<u32>,
    ) -> Result<(), JobError> {
        self.add_retrying(name, schedule, timeout, attempts, None)
    }

    /// Like [`Plan::add`], with the time for which a failed run is retried.
    ///
    /// # Errors
    /// [`JobError`] if the job is invalid. The plan is unchanged.
    pub fn add_retrying(
        &mut self,
        name: &str,
        schedule: Option<&str>,
        timeout: Option<Duration>,
        attempts: Option<u32>,
        retry_for: Option<Duration>,
    ) -> Result<(), JobError> {
        let refuse = |cause: &str| JobError(format!("job {:?} {cause}", shortened(name)));

        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:/".contains(&byte);
        if name.is_empty() || name.len() > NAME_LEN_MAX || !name.bytes().all(is_allowed) {
            return Err(refuse(&format!(
                "has an invalid name: use 1 to {NAME_LEN_MAX} ASCII letters, digits or -_.:/"
            )));
        }
        if self.names().any(|other| other == name) {
            return Err(refuse("has a duplicate name: give each job its own"));
        }
        if self.jobs.len() == JOBS_MAX {
            return Err(refuse(&format!("exceeds the limit of {JOBS_MAX} jobs: combine some")));
        }
        if timeout.is_some_and(|timeout| timeout.is_zero()) {
            return Err(refuse("has a timeout of 0: for no limit, set none"));
        }
        if attempts == Some(0) {
            return Err(refuse("has 0 attempts, so it would never run: use 1 for no retry"));
        }
        if attempts.is_some() && schedule.is_none() {
            return Err(refuse("is continuous, so it always starts again: remove its attempts"));
        }
        if retry_for.is_some() && schedule.is_none() {
            return Err(refuse("is continuous, so it always starts again: remove its retry_for"));
        }
        if retry_for.is_some_and(|window| window.is_zero()) {
            return Err(refuse("has a retry_for of 0: for no retry, set attempts to 1"));
        }
        if retry_for.is_some() && attempts == Some(1) {
            return Err(refuse("has 1 attempt, so retry_for has no effect: remove one of them"));
        }

        let parse = |text| {
            let variable = |name: &str| std::env::var(name).ok();
            let clear = |schedule: Schedule| schedule.check_clear(variable).map(|()| schedule);
            Schedule::parse(text).and_then(clear).map_err(|cause| {
                refuse(&format!("has the invalid schedule {:?}: {cause}", shortened(text)))
            })
        };
        self.jobs.push(Spec {
            is_blocking: false,
            serving: None,
            name: name.to_owned(),
            schedule: schedule.map(parse).transpose()?,
            timeout,
            attempts,
            retry_for,
        });
        Ok(())
    }

    /// The names of the jobs.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.jobs.iter().map(|job| job.name.as_str())
    }

    /// Declares that runs are stopped this long before the member's drain limit.
    pub fn reserve_cleanup(&mut self, cleanup: Duration) {
        self.cleanup = cleanup;
    }

    /// Does not apply the member's `work_timeout` to the jobs, because the user has not set it.
    pub fn ignore_work_timeout(&mut self) {
        self.ignores_work_timeout = true;
    }
}

/// Checks two periods in a row, since one may be the night of a job such as `*/5 9-17 * * *`.
pub(super) fn is_always_rare(schedule: &Schedule) -> bool {
    let times = [WallTime(0), schedule.after(WallTime(0))];
    times.into_iter().all(|time| schedule.period_at(time) >= RARE_PERIOD)
}

fn shortened(text: &str) -> String {
    without_passwords(text).chars().take(TEXT_LEN_MAX).collect()
}
