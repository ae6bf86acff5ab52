//! Judges a holder that does not respond: it is frozen, or its event loop is blocked.
//!
//! Without a `work_timeout`, such a holder is replaced after 30 s. But a healthy job may be in a long
//! blocking call, so the attempts in progress first get their own time. For plain work, and for a
//! continuous job without a `timeout`, only the kill waits (`socket/release_watch.rs`).

use hustings::elector::LossCause;
use hustings::internal::{CANCEL_LIMIT, LeadershipInternals, OWN_TIME_DEFAULT, WorkEvent};
use hustings::types::Time;
use tracing::warn;

use super::{Holder, LOG_TARGET};
use crate::commands::run::deadline::TICK;
use crate::commands::run::socket::release_watch::Unfinished;

/// The state of the client's renewals.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Renewals {
    Timely,
    /// The member's last response may have come after the client had given up its lease.
    AnsweredLate,
    /// The client has let its lease run out, and that is recorded.
    Missed,
}

impl Holder<'_> {
    /// Records a renewal by the client's event loop.
    pub(super) fn end_silence(&mut self, has_progress: bool) {
        self.heard_at = hustings::clock::now();
        self.has_logged_block = false;

        // A renewal alone resets the elector's work timeout if the user has set none, or if there
        // are jobs, whose attempts are timed separately.
        let resets_timeout = self.policy.work_timeout.is_none() || self.jobs.is_some();
        if let Some(jobs) = &mut self.jobs {
            jobs.record_renewal();
            self.lead.report_work(WorkEvent::Excused);
        } else if resets_timeout {
            self.lead.report_work(WorkEvent::Untimed);
        }

        // A long final save shows no progress, so a drain that began healthy needs only renewals.
        let is_healthy_drain = self.stop.is_some() && !self.has_stalled();
        if resets_timeout || has_progress || is_healthy_drain {
            self.stalls_at = self.heard_at + self.policy.stall_limit;
        }
    }

    /// Records, once, that a frozen or blocked client has let its lease run out.
    pub(super) fn check_silence(&mut self) {
        if self.is_silent() && self.renewals == Renewals::Timely && self.may_work() {
            self.renewals = Renewals::Missed;
            self.lead.report_work(WorkEvent::FellSilent);
        }
    }

    /// Gives the attempts of a blocked client their own time. A `work_timeout` is the user's own limit
    /// on silence, and replaces that.
    pub(super) fn check_block(&mut self) {
        let now = hustings::clock::now();
        let is_blocked = self.is_blocked();
        let Some(jobs) = &mut self.jobs else { return };

        // This comes first, so that the scheduler does not start a withdrawn run again.
        if std::mem::replace(&mut self.was_blocked, is_blocked) != is_blocked {
            self.lead.report_work(WorkEvent::Blocked(is_blocked));
        }

        // The time that was allowed and has passed stays, since the other attempts count from it.
        let mut until = self.may_block_until.min(now);
        if is_blocked {
            jobs.withdraw_unsent(true);
            if self.policy.work_timeout.is_none() {
                // One tick later, the scheduler has recorded the attempt as timed out.
                until = until.max(jobs.may_block_until(self.heard_at) + TICK);
            }
        }

        if until != self.may_block_until {
            self.may_block_until = until;
            self.lead.report_work(WorkEvent::MayBlockUntil(until));
        }
        if self.stalls_at <= now && now < until && !self.has_logged_block {
            self.has_logged_block = true;
            warn!(
                target: LOG_TARGET,
                "the client is frozen, or its event loop is blocked. It keeps leadership for up to \
                 {} s more, because a job has time left. To end that, use `hustings resign`",
                until.since(now).as_secs() + 1
            );
        }
    }

    /// With `kill_holder`, hands over if the work hangs, unless the client is spared. Ends the
    /// drain of work that hung before it, since a long drain limit is meant for healthy work.
    pub(super) async fn check_hang(&mut self) {
        // After a pause of the whole host, the watchdog may have seen a stall before `check_block`.
        let now = hustings::clock::now();
        if self.sparing.is_none() || now < self.may_block_until {
            return;
        }

        if let Some(stop) = self.stop
            && now >= stop.since.max(self.stall_deadline()) + CANCEL_LIMIT
            && self.lead.holds_lease()
        {
            warn!(target: LOG_TARGET, "the client's work shows no progress, so it does not get the whole drain_limit");
            self.lead.report_work(WorkEvent::DrainStalled);
        }

        let is_renewing = self.connection.is_open() && self.granted.is_some() && !self.is_blocked();
        if let Some(sparing) = &mut self.sparing {
            sparing.check(is_renewing).await;
        }
    }

    /// Returns the work that the client may still run.
    pub(super) fn unfinished(&self) -> Unfinished {
        let blocked_since = self.is_blocked().then_some(self.heard_at);
        let mut work = match &self.jobs {
            Some(jobs) => jobs.unfinished(blocked_since),
            None => {
                let end = blocked_since.map_or(Time::NEVER, |since| since + OWN_TIME_DEFAULT);
                Unfinished { jobs: Vec::new(), times_out_at: end }
            }
        };

        // The `work_timeout` is the own time of plain work, and the limit on any client's silence.
        if self.policy.work_timeout.is_some() {
            if self.jobs.is_none() {
                work.times_out_at = self.stalls_at;
            } else if blocked_since.is_some() {
                work.times_out_at = work.times_out_at.min(self.stalls_at);
            }
        }
        work
    }

    /// Explains the end of a leadership, if the client's silence has caused it.
    pub(super) fn log_replacement(&self) {
        if self.has_stalled() && self.is_blocked() {
            warn!(
                target: LOG_TARGET,
                "the client has not renewed its lease for {} s: it is frozen, or its event loop is \
                 blocked. Move blocking calls to a thread",
                hustings::clock::now().since(self.heard_at).as_secs()
            );
        }
    }

    /// Whether the member holds its lease, and has not given up on the work.
    pub(super) fn may_work(&self) -> bool {
        self.lead.holds_lease() && !self.has_stalled()
    }

    pub(super) fn has_stalled(&self) -> bool {
        self.stop.is_some_and(|stop| {
            stop.cause == LossCause::WorkStalled || hustings::clock::now() >= self.stall_deadline()
        })
    }

    fn stall_deadline(&self) -> Time {
        self.stalls_at.max(self.may_block_until)
    }

    fn is_blocked(&self) -> bool {
        self.says_blocked || self.is_silent()
    }

    fn is_silent(&self) -> bool {
        let owes_renewal = self.requested_at.is_none() && self.connection.is_open();
        owes_renewal && self.granted.is_some_and(|granted| granted.kill.has_passed())
    }
}
