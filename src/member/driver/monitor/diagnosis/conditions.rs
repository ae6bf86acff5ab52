//! Tracks the open conditions. Each is reported once it has lasted for its grace period, then
//! periodically, and at its end.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::member::work::running::Circumstances;
use crate::observe::codes::ConditionCause;
use crate::observe::conditions::{
    Condition, ConditionKind, ConditionNews, ConditionStage, PeerState,
};
use crate::raft::message::Identity;
use crate::raft::types::Time;

pub(super) const REPORT_EVERY: Duration = Duration::from_secs(10);

/// A condition that holds right now.
#[derive(Debug)]
pub(super) struct Finding {
    /// Its rating begins as that of the kind, and may be lowered. Its `since` is set when it opens.
    pub(super) condition: Condition,
    since: Option<Time>,
    grace: Duration,
    /// Replaces [`REPORT_EVERY`]. Such a finding is also reported when its detail changes.
    every: Option<Duration>,
}

impl Finding {
    /// Returns a finding without a grace period. It begins now, unless it is open already.
    pub(super) fn new(kind: ConditionKind) -> Finding {
        let condition = Condition {
            kind,
            since: Time::NEVER,
            peers: Vec::new(),
            detail: String::new(),
            severity: kind.severity(),
            blocks_rollout: kind.blocks_rollout(),
            jobs: Vec::new(),
            blocked_jobs: Vec::new(),
            in_progress: Vec::new(),
            cause: None,
            until: None,
            links: Vec::new(),
        };
        Finding { condition, since: None, grace: Duration::ZERO, every: None }
    }

    pub(super) fn since(self, since: Option<Time>) -> Finding {
        Finding { since, ..self }
    }

    /// Delays the first report until the condition has lasted for `grace`.
    pub(super) fn after(self, grace: Duration) -> Finding {
        Finding { grace, ..self }
    }

    /// Repeats the report when the detail changes, and otherwise after `interval`.
    pub(super) fn on_change_or_every(self, interval: Duration) -> Finding {
        Finding { every: Some(interval), ..self }
    }

    pub(super) fn about(self, peers: Vec<PeerState>) -> Finding {
        Finding { condition: Condition { peers, ..self.condition }, ..self }
    }

    pub(super) fn with_detail(self, detail: String) -> Finding {
        Finding { condition: Condition { detail, ..self.condition }, ..self }
    }

    pub(super) fn with_cause(self, cause: Option<ConditionCause>) -> Finding {
        Finding { condition: Condition { cause, ..self.condition }, ..self }
    }

    /// Adds what the member saw when its work failed or fell silent.
    pub(super) fn amid(mut self, circumstances: &Circumstances) -> Finding {
        self.condition.cause = circumstances.cause;
        self.condition.until = circumstances.until;
        self.condition.in_progress.clone_from(&circumstances.in_progress);
        self.condition.jobs.extend_from_slice(&circumstances.jobs);
        self
    }

    pub(super) fn about_jobs(self, jobs: Vec<String>, blocked_jobs: Vec<String>) -> Finding {
        Finding { condition: Condition { jobs, blocked_jobs, ..self.condition }, ..self }
    }
}

#[derive(Debug)]
pub(super) struct Conditions {
    open: Vec<Open>,
    next_at: Time,
    published: watch::Sender<Vec<Condition>>,
}

#[derive(Debug)]
struct Open {
    condition: Condition,
    reported_at: Option<Time>,
}

impl Conditions {
    pub(super) fn new() -> Conditions {
        Conditions {
            open: Vec::new(),
            next_at: Time::NEVER,
            published: watch::Sender::new(Vec::new()),
        }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Vec<Condition>> {
        self.published.subscribe()
    }

    /// Returns the conditions that were reported and have not ended.
    pub(super) fn active(&self) -> watch::Ref<'_, Vec<Condition>> {
        self.published.borrow()
    }

    /// Returns when the next report is due.
    pub(super) fn next_at(&self) -> Time {
        self.next_at
    }

    /// Replaces the open conditions with `findings`, and returns the reports that are due.
    pub(super) fn update(
        &mut self,
        now: Time,
        who: &Arc<Identity>,
        findings: Vec<Finding>,
    ) -> Vec<ConditionNews> {
        let update_of = |condition: &Condition, stage| ConditionNews {
            who: who.clone(),
            at: now,
            condition: condition.clone(),
            stage,
        };

        // A condition that ends within its grace period is never reported.
        let has_ended =
            |open: &mut Open| !findings.iter().any(|it| it.condition.kind == open.condition.kind);
        let ended = self.open.extract_if(.., has_ended);
        let mut reports: Vec<ConditionNews> = ended
            .filter(|open| open.reported_at.is_some())
            .map(|open| update_of(&open.condition, ConditionStage::Ended))
            .collect();

        self.next_at = Time::NEVER;
        for finding in findings {
            let grace = finding.grace;
            let every = finding.every.unwrap_or(REPORT_EVERY);
            let has_changed = finding.every.is_some() && self.has_other_detail(&finding.condition);
            let open = self.open(now, finding);

            let due = open.reported_at.map_or(open.condition.since + grace, |at| at + every);
            let next_at = if now >= due || has_changed {
                let stage = match open.reported_at.replace(now) {
                    None => ConditionStage::Began,
                    Some(_) => ConditionStage::Lasts,
                };
                reports.push(update_of(&open.condition, stage));
                now + every
            } else {
                due
            };
            self.next_at = self.next_at.min(next_at);
        }
        self.open.shrink_to_fit();

        self.publish();
        reports
    }

    /// Whether the condition is open, with a different detail.
    fn has_other_detail(&self, found: &Condition) -> bool {
        let mut conditions = self.open.iter().map(|open| &open.condition);
        conditions.any(|open| open.kind == found.kind && open.detail != found.detail)
    }

    /// Publishes the reported conditions. Called between reports too, so that `status` is current.
    fn publish(&self) {
        let reported = self.open.iter().filter(|open| open.reported_at.is_some());
        let reported = reported.map(|open| &open.condition);
        if !reported.clone().eq(self.published.borrow().iter()) {
            self.published.send_replace(reported.cloned().collect());
        }
    }

    /// Opens the finding's condition, or updates it if it is open.
    fn open(&mut self, now: Time, finding: Finding) -> &mut Open {
        let Finding { condition, since, .. } = finding;
        if let Some(at) = self.open.iter().position(|open| open.condition.kind == condition.kind) {
            let open = &mut self.open[at];
            open.condition = Condition { since: open.condition.since, ..condition };
            return open;
        }

        let at = self.open.len();
        let since = since.unwrap_or(now);
        self.open.push(Open { condition: Condition { since, ..condition }, reported_at: None });
        &mut self.open[at]
    }
}
