//! A lock for an in-memory resource that refuses outdated fencing tokens.

pub(crate) mod admission;
mod refusal;

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::{FENCE_WAIT_MAX, Fence, fencing_token};
use crate::host::debug::debug_in_one_line;
use admission::{Admission, Pass};
pub use refusal::{FenceRefusal, OutdatedFence};

/// A lock that protects an in-process resource with the fencing tokens of one group, whose leaders
/// may be remote. It refuses a token that is smaller than one it has seen, and admits no newer
/// leader while a write runs: a mere check before the write would race with that leader.
///
/// ```
/// use hustings::elector::{Fence, FenceGate};
///
/// # async fn example(headers: Vec<(String, String)>) -> Result<(), hustings::BoxError> {
/// let orders = FenceGate::new(Vec::new()).for_group("planner", "main");
/// let fence = Fence::from_carrier("planner", "main", headers)?;
/// orders.enter(fence).await?.push("ship 12");
/// # Ok(()) }
/// ```
///
/// Once a newer token arrives, older ones are refused, even in calls that are already waiting. The
/// gate cannot revoke a guard: the newer leader waits up to [`wait_max`](FenceGate::wait_max) for
/// it to be dropped, and then gets a [retryable](OutdatedFence::is_retryable) error. So read a
/// remote leader's whole request before you enter, or a stalled sender blocks its successor. In a
/// tokio runtime, the wait needs the runtime's timers enabled.
///
/// For a resource that outlives the process, keep the token beside it, in the transaction of the
/// write: see [`FencedResource`](super::FencedResource).
pub struct FenceGate<T> {
    admission: Arc<Admission>,
    group_key: Option<i64>,
    wait_max: Duration,
    resource: RwLock<T>,
}

debug_in_one_line!([T] FenceGate<T>);

/// An exclusive guard of the resource, returned by `FenceGate::enter`.
pub struct Entered<'g, T> {
    resource: RwLockWriteGuard<'g, T>,
    _pass: Pass,
}

debug_in_one_line!([T] Entered<'_, T>);

/// A shared guard of the resource, returned by `FenceGate::share`. No newer leader can enter while
/// it is held.
pub struct Passing<'g, T> {
    resource: RwLockReadGuard<'g, T>,
    _pass: Pass,
}

debug_in_one_line!([T] Passing<'_, T>);

impl<T> FenceGate<T> {
    /// Creates a gate that has seen no token.
    pub fn new(resource: T) -> FenceGate<T> {
        FenceGate::after(0, resource)
    }

    /// Creates a gate that has already seen the token `newest`, for a resource restored from disk.
    pub fn after(newest: u64, resource: T) -> FenceGate<T> {
        FenceGate {
            admission: Admission::after(newest),
            group_key: None,
            wait_max: FENCE_WAIT_MAX,
            resource: RwLock::new(resource),
        }
    }

    /// Admits fences of this cluster and group only. Default: the group of the first fence that the
    /// gate accepts.
    #[must_use]
    pub fn for_group(self, cluster: &str, group: &str) -> FenceGate<T> {
        FenceGate { group_key: Some(fencing_token::group_key(cluster, group)), ..self }
    }

    /// Limits how long a new leader waits for an older one to release the resource, before it gets
    /// a retryable error. Default [`FENCE_WAIT_MAX`], 2 s. A wait for its own guards has no limit.
    #[must_use]
    pub fn wait_max(self, wait_max: Duration) -> FenceGate<T> {
        FenceGate { wait_max, ..self }
    }

    /// Checks the fence, and locks the resource exclusively. Current guard holders finish first,
    /// even if a newer leader waits.
    ///
    /// # Errors
    /// [`OutdatedFence`] if the gate refuses the token; [`FenceRefusal`] lists the reasons.
    ///
    /// # Cancel safety
    /// Cancel safe: a dropped call holds no lock. The gate may have seen its fence, and then
    /// refuses older ones.
    pub async fn enter(&self, fence: Fence) -> Result<Entered<'_, T>, OutdatedFence> {
        let (resource, _pass) = self.lock(fence, || self.resource.write()).await?;
        Ok(Entered { resource, _pass })
    }

    /// Checks the fence, and locks the resource for shared access by one leader, such as concurrent
    /// requests to a service.
    ///
    /// # Errors
    /// As [`enter`](FenceGate::enter).
    ///
    /// # Cancel safety
    /// Cancel safe, like [`enter`](FenceGate::enter).
    pub async fn share(&self, fence: Fence) -> Result<Passing<'_, T>, OutdatedFence> {
        let (resource, _pass) = self.lock(fence, || self.resource.read()).await?;
        Ok(Passing { resource, _pass })
    }

    /// Returns the newest token that the gate has seen; 0 before the first.
    ///
    /// # Cancel safety
    /// Cancel safe: it only reads.
    pub async fn newest(&self) -> u64 {
        self.admission.newest()
    }

    /// Sets the highest fencing token that the gate has seen to `newest`, to recover after a wrong,
    /// too high token has locked the real leader out. First stop its sender, then pass the current
    /// leader's token: a lower one lets former leaders in again. A gate without
    /// [`for_group`](FenceGate::for_group) also forgets its group.
    pub fn reset(&self, newest: u64) {
        self.admission.reset(newest);
    }

    /// Waits until `fence` is admitted, and then for the resource's `lock`.
    async fn lock<F: Future>(
        &self,
        fence: Fence,
        lock: impl Fn() -> F,
    ) -> Result<(F::Output, Pass), OutdatedFence> {
        if self.group_key.is_some_and(|bound| bound != fence.group_key()) {
            return Err(OutdatedFence::wrong_group(fence.get()));
        }

        loop {
            let pass = self.admission.admit(fence, self.wait_max).await?;
            // If a newer fence arrives during the wait, the next `admit` refuses this one.
            let guard = tokio::select! {
                biased;
                () = pass.superseded.cancelled() => continue,
                guard = lock() => guard,
            };
            return Ok((guard, pass));
        }
    }
}

impl<T: Default> Default for FenceGate<T> {
    fn default() -> FenceGate<T> {
        FenceGate::new(T::default())
    }
}

impl<T> Deref for Passing<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.resource
    }
}

impl<T> Deref for Entered<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.resource
    }
}

impl<T> DerefMut for Entered<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.resource
    }
}
