//! Finds the steps of an agent's task that were retried after a failure or a change of leader.

use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

use super::intervals::Interval;
use super::{Act, Kind, Request};
use crate::Name;
use crate::moment::{Moment, spoken};

/// An attempt at one step of an agent's task. It failed or lost its leader, and was then retried.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RepeatedStep {
    /// The step.
    pub step: Name,
    /// The worker of this attempt.
    pub worker: Name,
    /// Whether its work is lost, because the leader ran the step itself and was interrupted.
    /// Another worker may have kept its result.
    pub is_lost: bool,
    /// The time until its span ended or its leader was last heard, whichever is first, if known.
    pub ran: Option<Duration>,
    began: Moment,
    has_failed: bool,
}

/// The spans of an attempt at a step.
struct Attempt<'a> {
    award: &'a Act,
    /// The leader's span of the step.
    step: Option<&'a Act>,
}

/// A leader in one term.
#[derive(PartialEq, Eq, Hash)]
struct Leadership<'a> {
    leader: &'a str,
    term: &'a str,
}

/// The time at which each former leader was last heard.
type LastHeard<'a> = HashMap<Leadership<'a>, u64>;

impl Request {
    /// Returns the attempts at this request's steps that failed or lost their leader and were then
    /// retried, in the order of the retries.
    #[must_use]
    pub fn repeated_steps(&self) -> Vec<RepeatedStep> {
        let mut latest: HashMap<&Name, Attempt<'_>> = HashMap::new();
        let mut last_heard = LastHeard::new();
        let mut leaderless_since = None;
        let mut repeated = Vec::new();
        for act in &self.acts {
            match (act.kind, &act.detail) {
                (Kind::Waited, _) if act.is_leaderless() => leaderless_since = Some(act.start),
                // The wait before a resumption begins when the former leader was last heard.
                (Kind::Resumed, _) => {
                    if let Some(since) = leaderless_since.take()
                        && let Some(former) = Leadership::before(act)
                    {
                        last_heard.insert(former, since);
                    }
                }
                (Kind::Awarded, Some(step)) => {
                    if let Some(earlier) = latest.insert(step, Attempt { award: act, step: None })
                        && earlier.is_retried_by(act)
                    {
                        repeated.extend(RepeatedStep::of(&earlier, &last_heard));
                    }
                }
                (Kind::Worked | Kind::Asked, Some(step)) => {
                    if let Some(attempt) = latest.get_mut(step)
                        && attempt.award.election == act.election
                    {
                        attempt.step = Some(act);
                    }
                }
                _ => {}
            }
        }
        repeated
    }
}

impl Attempt<'_> {
    /// Whether `award`, of the same step, is a retry. A leader may also run a step that succeeded
    /// again, as in a loop.
    fn is_retried_by(&self, award: &Act) -> bool {
        self.step.is_some_and(|step| step.error.is_some()) || self.award.election != award.election
    }

    /// Returns the time from the award until its leader was last heard.
    fn until_last_heard(&self, last_heard: &LastHeard<'_>) -> Option<Duration> {
        let award = self.award;
        let leadership = Leadership { leader: award.by.as_ref()?, term: award.term()? };
        let at = *last_heard.get(&leadership)?;
        (at > award.start).then(|| Moment(at).since(Moment(award.start)))
    }
}

impl Leadership<'_> {
    /// Reads the former leadership from a resumption, whose span has it as `planner-0/fence 4`.
    fn before(resumption: &Act) -> Option<Leadership<'_>> {
        let (leader, term) = resumption.detail.as_ref()?.rsplit_once("/fence ")?;
        Some(Leadership { leader, term })
    }
}

impl RepeatedStep {
    fn of(attempt: &Attempt<'_>, last_heard: &LastHeard<'_>) -> Option<RepeatedStep> {
        let award = attempt.award;
        let has_failed = attempt.step.is_some_and(Act::has_own_error);
        let limits = [attempt.step.map(Act::took), attempt.until_last_heard(last_heard)];
        Some(RepeatedStep {
            began: Moment(award.start),
            has_failed,
            step: award.detail.clone()?,
            worker: award.about.clone()?,
            is_lost: award.is_local_award() && !has_failed,
            ran: limits.into_iter().flatten().min(),
        })
    }

    /// Returns the time of the attempt, if its work is lost.
    pub(super) fn lost_interval(&self) -> Option<Interval> {
        if !self.is_lost {
            return None;
        }
        Some(Interval { start: self.began.0, end: self.began.after(self.ran?).0 })
    }
}

impl fmt::Display for RepeatedStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RepeatedStep { step, worker, is_lost, ran, .. } = self;
        let ran = ran.map_or("an unknown time".to_owned(), spoken);
        if self.has_failed {
            write!(f, "Retried: {step} failed on {worker} after {ran}")
        } else if *is_lost {
            write!(f, "Lost work: {step} ran on {worker} for {ran}, and was restarted")
        } else {
            write!(f, "Repeated: {step} was assigned to {worker} for {ran}, and was assigned again")
        }
    }
}
