//! Builds one request: an agent task, or a trace's other operations.

mod timeline;

use std::cmp::Reverse;
use std::time::Duration;

use super::act::WorkflowRole;
use super::takeovers::takeovers;
use super::usage::Usage;
use super::{Act, Kind, grouping};
use crate::Name;
use crate::moment::Moment;

/// One job that AI agents worked on, with its operations ([`Act`]s). `Display` gives its timeline.
///
/// It holds either all operations of one task (a job with an id), even across traces and leaders,
/// or all operations of one trace that belong to no task.
#[derive(Debug, Clone)]
pub struct Request {
    /// The trace id.
    pub trace: u128,
    /// The task id, if it is a task.
    pub task: Option<Name>,
    /// The start time.
    pub from: Moment,
    /// The time from its first act to its report, or else to the end of its last act or workflow.
    /// A task that [still waits](Request::is_waiting) lasts until the end of the input.
    pub lasted: Duration,
    /// The time spent queued, without a leader, or waiting. Does not overlap `worked`.
    pub waited: Duration,
    /// The time in which agents, models or tools worked on it.
    pub worked: Duration,
    /// The number of times that a new leader resumed it.
    pub resumed: usize,
    /// The acts, in time order.
    pub acts: Vec<Act>,
}

/// Groups `acts` into one [`Request`] per task and one for the remaining acts of each trace. The
/// requests are sorted by start time. If a task id runs again in a new trace, after its outcome was
/// reported or in another Raft group, that run is a separate request.
#[must_use]
pub fn requests(acts: &[Act]) -> Vec<Request> {
    let mut requests = Vec::new();
    for positions in grouping::group(acts) {
        requests.extend(Request::of(positions.into_iter().map(|at| acts[at].clone()).collect()));
    }
    requests.sort_by_key(|request| request.from);

    let ends = requests.iter().flat_map(|request| &request.acts).map(|act| act.end);
    let end = Moment(ends.max().unwrap_or_default());
    for request in &mut requests {
        request.wait_until(end);
    }
    requests
}

impl Request {
    fn of(mut acts: Vec<Act>) -> Option<Request> {
        // Of acts that begin together, a leader's first comes first, and then the enclosing one.
        acts.sort_by_key(|act| {
            let is_opening = matches!(act.kind, Kind::Announced | Kind::Resumed);
            (act.start, !is_opening, Reverse(act.end), act.kind)
        });

        let first = acts.first()?;
        let report = acts.iter().rfind(|act| act.kind == Kind::Reported);
        let end = report.or_else(|| last_to_end(&acts))?.end;
        let mut request = Request {
            trace: first.trace,
            task: acts.iter().find_map(|act| act.task.clone()),
            from: Moment(first.start),
            lasted: Moment(end).since(Moment(first.start)),
            waited: Duration::ZERO,
            worked: Duration::ZERO,
            resumed: takeovers(&acts).count(),
            acts,
        };
        request.divide_time();
        Some(request)
    }

    /// Extends a task that [still waits](Request::is_waiting) to `end`, the end of the input.
    pub fn wait_until(&mut self, end: Moment) {
        if self.is_waiting() {
            self.lasted = self.lasted.max(end.since(self.from));
            self.divide_time();
        }
    }

    fn divide_time(&mut self) {
        let shares = self.shares();
        self.waited = shares.queued + shares.no_leader + shares.other_waits;
        self.worked = shares.working;
    }

    pub(crate) fn is_announced(&self) -> bool {
        self.acts.iter().any(|act| act.kind == Kind::Announced)
    }

    pub(super) fn is_reported(&self) -> bool {
        self.acts.iter().any(|act| act.kind == Kind::Reported)
    }

    /// Returns the outcome last reported for this request, such as `done`; `None` if there is none.
    #[must_use]
    pub fn outcome(&self) -> Option<&Name> {
        self.acts.iter().rev().find(|act| act.kind == Kind::Reported)?.about.as_ref()
    }

    /// Returns the error type of the request's operation that ended last; a workflow stands for
    /// the operations below it. Returns `None` if that operation succeeded, or if the request has a
    /// task id: use [`Request::outcome`] then.
    #[must_use]
    pub fn error(&self) -> Option<&Name> {
        if self.task.is_some() {
            return None;
        }
        last_to_end(&self.acts)?.error.as_ref()
    }

    /// Returns the number of this request's operations, such as model or tool calls, that failed.
    #[must_use]
    pub fn failures(&self) -> usize {
        self.acts.iter().filter(|act| act.error.is_some()).count()
    }

    /// Returns the `cluster/group` of the request's last leader; `None` if no span names one.
    #[must_use]
    pub fn group(&self) -> Option<&str> {
        self.acts.iter().rev().find_map(Act::group)
    }

    /// Returns a line such as `Time: no leader 171 ms (55 %), working 140 ms (45 %); 1910 tokens`.
    #[must_use]
    pub fn summary(&self) -> String {
        format!("Time: {}{}", self.shares(), Usage::of(&self.acts).suffix("; "))
    }

    /// Counts the leader changes during this request for which no span records how long the request
    /// was stalled. The field `waited` does not include those stalls.
    #[must_use]
    pub fn unknown_gaps(&self) -> usize {
        takeovers(&self.acts).filter(|takeover| takeover.stall().is_none()).count()
    }

    /// Returns the fraction of the task's time without work.
    pub(crate) fn overhead(&self) -> f64 {
        let lasted = self.lasted.as_secs_f64();
        if lasted > 0.0 { (1.0 - self.worked.as_secs_f64() / lasted).max(0.0) } else { 0.0 }
    }

    /// Returns how long the task stalled at each change of leader, where that is known.
    pub(crate) fn resumptions(&self) -> impl Iterator<Item = Duration> {
        takeovers(&self.acts).filter_map(|takeover| takeover.stalled_for())
    }
}

/// Returns the act that ends a request without a report. Of several that end together, the first.
fn last_to_end(acts: &[Act]) -> Option<&Act> {
    acts.iter().rev().max_by_key(|act| (act.workflow != WorkflowRole::Inside, act.end))
}
