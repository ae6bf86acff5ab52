//! Delays the handover for a stalled disk or stalled commits while scheduled runs are in progress.
//!
//! Most stalls pass, and a handover holds every job until the longest run has ended. The wait and
//! the handover share one drain limit.

use super::Group;
use crate::raft::types::Time;

impl Group {
    /// Records whether a stall asks for a handover now. One that has passed is forgotten.
    pub(in crate::member::driver) fn record_stall(&mut self, now: Time, has_stall: bool) {
        if has_stall != self.stalled_since.is_some() {
            self.stalled_since = has_stall.then_some(now);
            self.run_gate.lock().has_stall = has_stall;
            // The deadlines and the rest that short steps rely on have changed.
            self.steady = None;
        }
    }

    /// Whether a handover for a stall has to wait for runs.
    pub(in crate::member::driver) fn defers_stall_handover(&self, now: Time) -> bool {
        let gate = self.run_gate.lock();
        gate.runs_end == Time::NEVER && now + gate.stop_time < self.stall_deadline()
    }

    /// Ends the drain that a stall has begun one drain limit after the stall asked for it.
    pub(in crate::member::driver) fn limit_stall_drain(&self) {
        if let Some(lease) = &self.lease {
            lease.limit_drain(self.stall_deadline());
        }
    }

    fn stall_deadline(&self) -> Time {
        self.stalled_since.map_or(Time::NEVER, |since| since + self.drain_limit)
    }
}
