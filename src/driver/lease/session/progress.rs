//! Records the progress of a session's work, and the news of work in another process.

use std::time::Duration;

use super::Session;
use crate::driver::command::{Command, WorkEvent};
use crate::driver::error::LossCause;
use crate::observer::{HandoverReason, Progress, ReportKind};
use crate::types::Time;

impl Session {
    pub(crate) fn record_progress(&self) {
        let now = self.lease.now();
        self.liveness.renew(now);
        self.run().liveness.reported.record_progress(now);
    }

    pub(crate) fn record(&self, event: WorkEvent) {
        let now = self.lease.now();
        match event {
            WorkEvent::Progressed(at) => {
                self.liveness.renew(now);
                self.run().liveness.reported.record_progress(at);
            }
            WorkEvent::Excused => self.liveness.renew(now),
            WorkEvent::Renewed => self.liveness.reported.record_renewal(now),
            WorkEvent::FellSilent | WorkEvent::Resumed => {
                let silent_for = self.progress(now).renewed_ago.unwrap_or_default();
                self.report_silence(now, silent_for, event == WorkEvent::FellSilent);
            }
            WorkEvent::Released => self.resign(HandoverReason::Released),
            WorkEvent::LeaseRanOut => {
                self.lease.lose(LossCause::LeaseLapsed);
                self.send(Command::Recheck);
            }
        }
    }

    pub(super) fn progress(&self, now: Time) -> Progress {
        self.run().liveness.reported.before(now)
    }

    /// Reports that a stall of the work has begun or ended.
    pub(super) fn report_silence(&self, now: Time, silent_for: Duration, is_stalled: bool) {
        self.send(Command::Report(ReportKind::WorkStalled {
            work_term: self.lease.term,
            silent_for,
            holds: is_stalled,
            progress: self.progress(now),
        }));
    }

    /// The session of the whole run, to which the progress of a job's attempt counts.
    fn run(&self) -> &Session {
        self.parent.as_deref().unwrap_or(self)
    }
}
