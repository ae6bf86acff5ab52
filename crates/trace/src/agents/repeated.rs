//! Finds the steps of an agent's task that were retried after a failure or a change of leader.

use std::collections::HashMap;
use std::fmt;
use std::time::Duration;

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

impl Request {
    /// Returns the attempts at this request's steps that failed or lost their leader and were then
    /// retried, in the order of the retries.
    #[must_use]
    pub fn repeated_steps(&self) -> Vec<RepeatedStep> {
        // The latest attempt at each step: its assignment (`award`), and the step's span, if any.
        let mut attempts: HashMap<&Name, (&Act, Option<&Act>)> = HashMap::new();

        // The wait for a leader before a resumption begins when the former leader was last heard.
        let (mut last_heard, mut wait) = (HashMap::new(), None);
        let mut repeated = Vec::new();
        for act in &self.acts {
            match (act.kind, &act.detail) {
                (Kind::Waited, _) if act.is_leaderless() => {
                    wait = Some(act.start);
                }
                (Kind::Resumed, former) => last_heard.extend(former.as_deref().zip(wait.take())),
                (Kind::Awarded, Some(step)) => {
                    let Some((award, span)) = attempts.insert(step, (act, None)) else { continue };
                    let has_failed = span.is_some_and(|span| span.error.is_some());
                    if has_failed || award.election != act.election {
                        repeated.extend(RepeatedStep::of(award, span, &last_heard));
                    }
                }
                (Kind::Worked | Kind::Asked, Some(step)) => {
                    let attempt = attempts.get_mut(step);
                    if let Some(attempt) = attempt.filter(|(to, _)| to.election == act.election) {
                        attempt.1 = Some(act);
                    }
                }
                _ => {}
            }
        }
        repeated
    }
}

impl RepeatedStep {
    /// `last_heard` maps a leadership (`planner-0/fence 4`) to the time when it was last heard.
    fn of(award: &Act, span: Option<&Act>, last_heard: &HashMap<&str, u64>) -> Option<Self> {
        let until_last_heard = || {
            let term = award.term()?;
            let at = *last_heard.get(&*format!("{}/fence {term}", &**award.by.as_ref()?))?;
            (at > award.start).then(|| Moment(at).since(Moment(award.start)))
        };
        let has_failed = span.is_some_and(Act::has_own_error);
        Some(RepeatedStep {
            began: Moment(award.start),
            has_failed,
            step: award.detail.clone()?,
            worker: award.about.clone()?,
            is_lost: award.by == award.about && !has_failed,
            ran: span.map(Act::took).into_iter().chain(until_last_heard()).min(),
        })
    }

    pub(super) fn lost_interval(&self) -> Option<(u64, u64)> {
        self.ran.filter(|_| self.is_lost).map(|ran| (self.began.0, self.began.after(ran).0))
    }
}

impl fmt::Display for RepeatedStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RepeatedStep { step, worker, is_lost, ran, .. } = self;
        let ran = ran.map_or("an unknown time".to_owned(), spoken);
        match is_lost {
            _ if self.has_failed => write!(f, "Retried: {step} failed on {worker} after {ran}"),
            true => write!(f, "Lost work: {step} ran on {worker} for {ran}, and was restarted"),
            false => write!(
                f,
                "Repeated: {step} was assigned to {worker} for {ran}, and was assigned again"
            ),
        }
    }
}
