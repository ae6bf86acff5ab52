//! Waits until the member can work: the first step of a trial, and all of `--ready-only`.

use std::time::Duration;

use humantime::format_duration;
use hustings::internal::conditions::{Area, ConditionKind};
use hustings::message::{CallError, Willingness};
use hustings::status::{ApplicationCode, Status};
use tokio::time::Instant;

use super::evidence::{area_of, blocking, describe, exit_since, is_new_group};
use super::{Arguments, Step, Stop, requests};
use crate::cluster::admin::handover::leads;

/// How long TLS errors and rejected queries are tolerated. A starting member may cause a few.
const REJECTED_MAX: Duration = Duration::from_secs(5);
/// Within this time, a member notices that its clients have stopped crashing.
const RECOVERY_MAX: Duration = Duration::from_mins(1);

pub(super) struct Gate<'a> {
    arguments: &'a Arguments,
    began: Instant,
    ready_since: Option<Instant>,
    rejected_since: Option<Instant>,
    /// The application was seen outside of a crash loop, so a later one is this release's.
    was_healthy: bool,
    is_up: bool,
    /// How often the member's process has ended. The first may be the restart that deploys it.
    exits: u32,
}

impl<'a> Gate<'a> {
    pub(super) fn new(arguments: &'a Arguments) -> Gate<'a> {
        Gate {
            arguments,
            began: Instant::now(),
            ready_since: None,
            rejected_since: None,
            was_healthy: false,
            is_up: false,
            exits: 0,
        }
    }

    pub(super) fn check(&mut self, answer: &Result<Vec<Status>, CallError>) -> Result<Step, Stop> {
        let ready_since = self.ready_since.take().unwrap_or_else(Instant::now);
        let statuses = match answer {
            Ok(statuses) => statuses,
            Err(error) => return self.record_silence(error),
        };
        self.is_up = true;
        self.rejected_since = None;

        self.check_standby(&statuses[0])?;
        self.check_crash_loop(&statuses[0])?;
        if let Some(obstacle) = statuses.iter().find_map(|it| self.obstacle(it, ready_since)) {
            return Ok(Step::Waiting(obstacle));
        }

        self.ready_since = Some(ready_since);
        let Arguments { ready_only, watch, .. } = *self.arguments;
        if ready_only && ready_since.elapsed() < watch {
            return Ok(Step::Waiting(format!("it must stay ready for {}", format_duration(watch))));
        }
        Ok(Step::Done)
    }

    fn record_silence(&mut self, error: &CallError) -> Result<Step, Stop> {
        match error {
            CallError::Refused => self.exits += u32::from(std::mem::take(&mut self.is_up)),
            CallError::Tls(_) | CallError::Malformed(_) => {
                let since = self.rejected_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= REJECTED_MAX {
                    return Err(Stop::Undecided(format!("its status cannot be read: {error}")));
                }
            }
            _ => {}
        }

        if self.exits > 1 {
            return Err(Stop::Failed("its process keeps exiting: read its log".to_owned()));
        }
        Ok(Step::Waiting(format!("it does not answer: {error}")))
    }

    /// A trial never undoes a drain, which may be another operator's.
    fn check_standby(&self, status: &Status) -> Result<(), Stop> {
        let cause = match (self.arguments.ready_only, status.witness, status.drained) {
            (false, true, _) => "it is a witness, and runs no work: use --ready-only",
            (false, _, true) => "it is drained: run `hustings undrain` first, or use --ready-only",
            _ => return Ok(()),
        };
        Err(Stop::Undecided(cause.to_owned()))
    }

    /// A sidecar still reports a crash loop for a while after a release has fixed it.
    fn check_crash_loop(&mut self, status: &Status) -> Result<(), Stop> {
        if application(status) != Some(ApplicationCode::Failing) {
            self.was_healthy = true;
            return Ok(());
        }

        if let Some(exit) = exit_since(status, self.began) {
            return Err(Stop::Failed(exit));
        }
        if self.was_healthy || self.began.elapsed() >= RECOVERY_MAX {
            return Err(Stop::Failed("its application keeps exiting: read its log".to_owned()));
        }
        Ok(())
    }

    /// Returns why the member could not take over this group's work now.
    fn obstacle(&self, status: &Status, ready_since: Instant) -> Option<String> {
        if let Some(reason) = &status.unready {
            return Some(format!("it is not ready: {reason}"));
        }
        if is_new_group(status) {
            return None;
        }

        if let Some(failure) = requests::failing_check(status).filter(|_| !status.witness) {
            return Some(format!("{failure} (group {})", status.group));
        }

        let own = status.member(&status.node).and_then(|own| own.willingness.as_ref()?.known());
        let state = match application(status) {
            _ if status.witness => None,
            Some(ApplicationCode::Ready) if own == Some(Willingness::Unfit) => {
                Some("reports that it is unfit")
            }
            Some(ApplicationCode::Ready) => None,
            Some(ApplicationCode::Absent) => Some("is starting, is down or does not ask to lead"),
            _ => Some("has exited, and has not run steadily since"),
        };
        if let Some(state) = state {
            return Some(format!("its application {state} (group {})", status.group));
        }

        // The trial itself judges a leader's conditions. Those of jobs concern the whole group.
        if leads(status) && !self.arguments.ready_only {
            return None;
        }
        // Only the undrain that this gate precedes ends `leads_without_work` on a drained member.
        let condition = blocking(status).find(|it| {
            let awaits_undrain = status.drained && it.kind == ConditionKind::LeadsWithoutWork;
            area_of(it) != Area::Jobs && !awaits_undrain
        });
        condition.map(describe).or_else(|| exit_since(status, ready_since))
    }
}

pub(super) fn application(status: &Status) -> Option<ApplicationCode> {
    match status.work.as_ref().and_then(|work| work.application.as_ref()) {
        Some(code) => code.known(),
        None => Some(ApplicationCode::Absent),
    }
}
