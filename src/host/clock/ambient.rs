//! The clocks of the test clusters that were started on this thread. A thread-local is enough,
//! because tokio pauses time only on a single-threaded runtime.
//!
//! Objects that belong to no member, such as a gate for fenced writes, get simulated time from here
//! through `Clock::ambient` in `clock.rs`.

use std::cell::RefCell;
use std::sync::{Arc, Weak};

use super::Simulated;

thread_local!(static CLOCKS: RefCell<Vec<Weak<dyn Simulated>>> = const { RefCell::new(Vec::new()) });

/// Makes `clock` the ambient clock of this thread until the clock is dropped.
pub(crate) fn set(clock: Weak<dyn Simulated>) {
    CLOCKS.with_borrow_mut(|clocks| {
        clocks.retain(|clock| clock.strong_count() > 0);
        clocks.push(clock);
    });
}

/// Returns the thread's *ambient* clock: the one set last among those that still exist.
pub(super) fn get() -> Option<Arc<dyn Simulated>> {
    CLOCKS.try_with(|clocks| clocks.borrow().iter().rev().find_map(Weak::upgrade)).ok().flatten()
}
