//! Admits the writes of one leader at a time, in the order of their fencing tokens.
//!
//! This runs at the resource that the leaders write to. Checking the token alone would let a slow
//! write of the former leader land after the new leader's, so each write holds a `Pass`. Tokens of
//! different groups are not comparable.

use std::time::Duration;

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::OutdatedFence;
use crate::host::clock::Clock;
use crate::host::sync::{Arc, Mutex};
use crate::member::elector::{FENCE_JUMP_MAX, Fence};
use crate::member::work::watchdog;

/// Tracks the newest fence of a resource, and the running writes of the admitted leader.
#[derive(Debug)]
pub(crate) struct Admission {
    state: Mutex<State>,
    /// Notified when the last pass is dropped.
    drained: Notify,
}

#[derive(Debug, Default)]
struct State {
    newest: u64,
    /// The group of the first fence since the last reset.
    group_key: Option<i64>,
    /// Cancelled and replaced whenever `newest` changes.
    superseded: CancellationToken,
    /// The number of live passes. All belong to `holder`, a group key and a fence.
    passes: usize,
    holder: (i64, u64),
}

/// A permit for one write. No other leader is admitted while it exists.
#[derive(Debug)]
pub(crate) struct Pass {
    admission: Arc<Admission>,
    /// Cancelled once the fence of this pass is no longer the newest.
    pub(crate) superseded: CancellationToken,
}

impl Admission {
    /// Starts with `newest` as the highest fence seen so far.
    pub(crate) fn after(newest: u64) -> Arc<Admission> {
        let state = Mutex::new(State { newest, ..State::default() });
        Arc::new(Admission { state, drained: Notify::new() })
    }

    /// Makes `fence` the newest at once, so that an older leader starts no further write, and waits
    /// for the writes that it has started. Fails if they outlast `wait_max`, or if `advance`
    /// refuses the fence, as it does when a newer one arrives during the wait.
    pub(crate) async fn admit(
        self: &Arc<Admission>,
        fence: Fence,
        wait_max: Duration,
    ) -> Result<Pass, OutdatedFence> {
        let mut deadline = std::pin::pin!(sleep(wait_max));
        let mut timed_out = false;

        loop {
            // Created before the check, so that a pass that is dropped in between is not missed.
            let drained = self.drained.notified();
            let superseded = {
                let mut state = self.state.lock();
                state.advance(fence)?;
                let superseded = state.superseded.clone();
                if state.try_add_pass(fence) {
                    return Ok(Pass { admission: Arc::clone(self), superseded });
                }
                superseded
            };

            if timed_out {
                return Err(OutdatedFence::busy(fence.get()));
            }
            tokio::select! {
                () = drained => {}
                () = superseded.cancelled() => {}
                () = &mut deadline => timed_out = true,
            }
        }
    }

    pub(crate) fn newest(&self) -> u64 {
        self.state.lock().newest
    }

    /// Sets the newest fence, even to a lower one, and forgets the group. Live passes still count.
    pub(crate) fn reset(&self, newest: u64) {
        let mut state = self.state.lock();
        state.group_key = None;
        state.set_newest(newest);
    }
}

impl State {
    /// Makes `fence` the newest, unless it is outdated, implausible or of another group.
    fn advance(&mut self, fence: Fence) -> Result<(), OutdatedFence> {
        let group_key = fence.group_key();
        let fence = fence.get();
        let newest = self.newest;

        if self.group_key.is_some_and(|bound| bound != group_key) {
            return Err(OutdatedFence::wrong_group(fence));
        }
        // A fence far ahead, such as a timestamp sent by mistake, would lock all leaders out.
        if fence < newest || fence - newest > FENCE_JUMP_MAX {
            return Err(OutdatedFence { fence, newest });
        }

        self.group_key = Some(group_key);
        self.set_newest(fence);
        Ok(())
    }

    fn set_newest(&mut self, newest: u64) {
        if self.newest != newest {
            self.newest = newest;
            std::mem::take(&mut self.superseded).cancel();
        }
    }

    /// Counts a pass, unless another leader still has one.
    fn try_add_pass(&mut self, fence: Fence) -> bool {
        let holder = (fence.group_key(), fence.get());
        let is_free = self.passes == 0 || self.holder == holder;
        if is_free {
            self.holder = holder;
            self.passes += 1;
        }
        is_free
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        let mut state = self.admission.state.lock();
        state.passes -= 1;
        if state.passes == 0 {
            drop(state);
            self.admission.drained.notify_waiters();
        }
    }
}

/// Sleeps under any executor, including a tokio runtime without timers.
pub(crate) async fn sleep(duration: Duration) {
    let clock = Clock::ambient();
    watchdog::until(clock.now() + duration, &clock).await;
}
