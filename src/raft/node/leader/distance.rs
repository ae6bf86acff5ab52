//! Measures the round trip to the followers, and stretches the term's timing to it.
//!
//! Followers only answer, so they cannot know how far apart they are when the leader is lost. They
//! learn it from the timing in the heartbeats (E10). Only the waits of an election and a handover
//! change: see [`Timing::at_distance`](crate::raft::config::Timing::at_distance).
//!
//! For example, `a` leads, and all round trips take 100 ms. `a` is lost, and `b` campaigns first.
//! With the default slot of 15 ms, `c` would campaign before `b`'s request had arrived, and the
//! vote could split. But `a` has measured the round trip and lengthened the slot, so `c` waits long
//! enough.

use std::time::Duration;

use super::Leader;
use crate::raft::node::common::Common;
use crate::raft::types::Time;

/// The round trip to one follower: the shortest of its last three.
///
/// A request is timed only if it was sent after the previous one was answered. So a pause or a lost
/// heartbeat spoils one measurement, however many replies it delays.
#[derive(Debug, Default)]
pub(super) struct RoundTrip {
    /// The oldest first. The first measurement fills all places.
    recent: Option<[Duration; 3]>,
    measured_at: Time,
}

impl RoundTrip {
    /// Times a request of the round that began at `sent`. `held` is its wait for the disk.
    pub(super) fn record(&mut self, sent: Time, now: Time, held: Duration) {
        if sent <= self.measured_at {
            return;
        }

        let took = now.since(sent).saturating_sub(held);
        let [_, older, newer] = self.recent.unwrap_or([took; 3]);
        self.recent = Some([older, newer, took]);
        self.measured_at = now;
    }

    fn get(&self) -> Option<Duration> {
        self.recent?.into_iter().min()
    }
}

impl Leader {
    /// Adapts the timing to the farthest follower that is in contact, which may be about to vote.
    ///
    /// Slots and rounds grow with the round trip, because each must cover a request. Story:
    /// `campaign_measured_by_leader`.
    pub(super) fn follow_distance(&self, common: &mut Common) {
        let in_contact = self.followers.iter().filter(|it| it.promised_until > common.now);
        let Some(farthest) = in_contact.filter_map(|it| it.round_trip.get()).max() else { return };

        // A small decrease changes nothing, so that jitter does not change every heartbeat.
        let allowed = common.timing.round_trip_max;
        let is_stretched = allowed > common.config.timing.round_trip_max;
        let has_changed = farthest > allowed || (is_stretched && farthest < allowed * 2 / 3);

        // A shortened heartbeat interval is the choice of `change_pace`, which has its own limits.
        if has_changed && common.timing.heartbeat == common.config.timing.heartbeat {
            common.use_own_timing_at(farthest + farthest / 8);
        }
    }
}
