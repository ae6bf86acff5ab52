//! Tests that a `FenceGate` orders the writes of successive leaders, and bounds their waits.

use std::assert_matches;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use hustings::config::FENCE_FLOOR_MAX;
use hustings::elector::{
    FENCE_JUMP_MAX, FENCE_WAIT_MAX, Fence, FenceGate, FenceRefusal, OutdatedFence,
};

const SHORT: Duration = Duration::from_millis(20);

fn fence(term: u64) -> Fence {
    fence_of("planner", "main", term)
}

/// Returns the fence that a resource reads from a request of that group's leader.
fn fence_of(cluster: &str, group: &str, term: u64) -> Fence {
    let baggage = format!("raft.fence.{cluster}.{group}={term}");
    Fence::from_carrier(cluster, group, [("baggage", baggage)]).expect("a fence")
}

fn poll<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

fn refusal<T>(result: Result<T, OutdatedFence>) -> Option<FenceRefusal> {
    result.err().map(|error| error.kind())
}

/// The first leader is paused after its lease check, and resumes after its successor has written.
#[tokio::test]
async fn an_outdated_leader_cannot_write() {
    let [first, second] = [1, 2].map(fence);
    let gate = FenceGate::new(vec!["empty"]);
    gate.enter(first).await.expect("it leads").push("first");
    gate.enter(second).await.expect("it leads now").push("second");

    let refused = gate.enter(first).await.map(|_| ()).expect_err("a newer leader was here");
    assert_eq!(refused, OutdatedFence { fence: 1, newest: 2 });
    assert_eq!(*gate.enter(second).await.expect("once more"), ["empty", "first", "second"]);
    assert_eq!(gate.newest().await, 2);
}

#[tokio::test]
async fn a_newer_leader_waits_for_a_running_write_and_outdates_its_fence() {
    // The gate has seen the token 4, and protects a counter.
    let gate = FenceGate::after(4, 0);
    let mut old = gate.enter(fence(5)).await.expect("the newest so far");
    let mut new = std::pin::pin!(gate.enter(fence(6)));
    tokio::select! {
        biased;
        _ = &mut new => panic!("two leaders hold the resource"),
        () = std::future::ready(()) => {}
    }

    *old += 1;
    drop(old);
    *new.await.expect("its turn") += 1;
    gate.enter(fence(5)).await.map(|_| ()).expect_err("its fence is outdated");
    assert_eq!(*gate.enter(fence(6)).await.expect("still leads"), 2);
}

#[tokio::test]
async fn shared_guards_of_one_leader_block_the_next_leader() {
    let gate = FenceGate::new("ledger");
    let [old, new] = [1, 2].map(fence);
    let guards = [gate.share(old).await, gate.share(old).await];
    assert!(guards.iter().all(|guard| guard.as_deref().is_ok_and(|ledger| *ledger == "ledger")));

    let mut next = std::pin::pin!(gate.share(new));
    tokio::select! {
        biased;
        _ = &mut next => panic!("two leaders hold the resource"),
        () = std::future::ready(()) => {}
    }

    drop(guards);
    drop(next.await.expect("its turn"));
    gate.share(old).await.map(|_| ()).expect_err("a newer leader was here");
}

#[tokio::test]
async fn the_first_requests_of_a_leader_run_side_by_side() {
    let gate = FenceGate::new(());
    let old = gate.enter(fence(1)).await.expect("it leads");
    let mut a = pin!(gate.share(fence(2)));
    let mut b = pin!(gate.share(fence(2)));
    assert!(poll(a.as_mut()).is_pending() && poll(b.as_mut()).is_pending());

    drop(old);
    assert_matches!((poll(a), poll(b)), (Poll::Ready(Ok(_)), Poll::Ready(Ok(_))));
}

#[tokio::test]
async fn behind_a_frozen_write_the_successor_gets_a_retryable_error_after_two_seconds() {
    let gate = FenceGate::new(Vec::new());
    let mut frozen = gate.enter(fence(1)).await.expect("it leads");

    let began = Instant::now();
    let refused = tokio::time::timeout(10 * FENCE_WAIT_MAX, gate.enter(fence(2))).await;
    let error = refused.expect("the wait is bounded").expect_err("the old write still runs");
    assert!(began.elapsed() >= Duration::from_secs(2));
    assert!(error.is_retryable() && error.to_string().ends_with("retry"), "{error}");
    assert_eq!(refusal(gate.share(fence(1)).await), Some(FenceRefusal::Outdated));

    frozen.push(1);
    drop(frozen);
    gate.enter(fence(2)).await.expect("the retry").push(2);
    assert_eq!(*gate.share(fence(2)).await.expect("it leads"), [1, 2]);
}

/// A dropped task models a leader that was killed, or whose connection closed.
#[tokio::test]
async fn a_leader_that_stops_at_any_step_never_writes_after_its_successor() {
    for (steps, is_dropped) in (0..=3).flat_map(|steps| [(steps, true), (steps, false)]) {
        let gate = FenceGate::new(Vec::new()).wait_max(SHORT);
        let mut old = Some(Box::pin(async {
            let Ok(mut writes) = gate.enter(fence(1)).await else { return };
            tokio::task::yield_now().await;
            writes.push(1);
            tokio::task::yield_now().await;
            drop(writes);
            tokio::task::yield_now().await;
        }));

        for _ in 0..steps {
            assert!(poll(old.as_mut().expect("it runs").as_mut()).is_pending());
        }
        if is_dropped {
            old = None;
        }

        let first_try = gate.enter(fence(2)).await.map(|mut writes| writes.push(2));

        // After one or two polls, the old leader holds the lock.
        let is_inside = !is_dropped && matches!(steps, 1 | 2);
        assert_eq!(refusal(first_try), is_inside.then_some(FenceRefusal::Busy), "step {steps}");

        if let Some(old) = old {
            old.await;
        }
        let mut writes = gate.enter(fence(2)).await.expect("nobody is inside");
        writes.push(2);
        assert!(writes.is_sorted(), "step {steps}: {:?}", *writes);
    }
}

#[tokio::test]
async fn queued_writes_of_an_old_leader_do_not_delay_its_successor() {
    let gate = FenceGate::new(());
    let running = gate.enter(fence(1)).await.expect("it leads");
    let mut queued = pin!(gate.enter(fence(1)));
    let mut second = pin!(gate.enter(fence(2)));
    let mut third = pin!(gate.enter(fence(3)));
    assert!(poll(queued.as_mut()).is_pending() && poll(second.as_mut()).is_pending());
    assert!(poll(third.as_mut()).is_pending());

    assert_eq!(poll(queued).map(refusal), Poll::Ready(Some(FenceRefusal::Outdated)));
    assert_eq!(poll(second).map(refusal), Poll::Ready(Some(FenceRefusal::Outdated)));

    drop(running);
    assert_eq!(poll(third).map(refusal), Poll::Ready(None));
}

#[tokio::test]
async fn a_leader_waits_for_its_own_write_without_a_limit() {
    let gate = FenceGate::new(()).wait_max(Duration::ZERO);
    let running = gate.enter(fence(1)).await.expect("it leads");
    let mut next = pin!(gate.enter(fence(1)));
    assert!(tokio::time::timeout(SHORT, &mut next).await.is_err());
    drop(running);
    next.await.expect("its turn");
}

#[test]
fn the_wait_is_bounded_without_a_tokio_runtime() {
    let gate = FenceGate::new(()).wait_max(SHORT);
    let _frozen = poll(pin!(gate.enter(fence(1))));
    let mut new = pin!(gate.enter(fence(2)));
    let began = Instant::now();

    loop {
        if let Poll::Ready(result) = poll(new.as_mut()) {
            break assert_eq!(refusal(result), Some(FenceRefusal::Busy));
        }
        assert!(began.elapsed() < Duration::from_mins(1), "it hangs");
        std::thread::yield_now();
    }
}

/// A token far above the newest, such as a timestamp, would lock out every real leader. The jumps
/// in the term that `disk recover` makes must still pass.
#[tokio::test]
async fn implausible_fences_are_refused_and_recoveries_pass() {
    let gate = FenceGate::new(());
    for wrong in [u64::MAX, 1_800_000_000_000, FENCE_JUMP_MAX + 1] {
        assert_eq!(refusal(gate.enter(fence(wrong)).await), Some(FenceRefusal::Implausible));
        assert_eq!(gate.newest().await, 0);
    }
    for right in [100 * FENCE_FLOOR_MAX, 100 * FENCE_FLOOR_MAX + FENCE_JUMP_MAX] {
        assert_eq!(refusal(gate.enter(fence(right)).await), None);
    }
}

#[tokio::test]
async fn fences_of_another_group_are_refused() {
    let others = [("planner", "search", 40), ("planner", "search", 3), ("other", "main", 1)];
    let learned = FenceGate::new(());
    let given = FenceGate::new(()).for_group("planner", "main");
    learned.enter(fence(3)).await.expect("the first fence");

    for gate in [learned, given] {
        for (cluster, group, term) in others {
            let other = fence_of(cluster, group, term);
            assert_eq!(refusal(gate.share(other).await), Some(FenceRefusal::WrongGroup));
        }
        gate.enter(fence(3)).await.expect("its group has no newer leader");
    }
}

#[tokio::test]
async fn a_reset_lets_the_real_leader_in_again() {
    for wrong in [fence(1000), fence_of("planner", "search", 7)] {
        let gate = FenceGate::new(()).wait_max(SHORT);
        let inside = gate.share(wrong).await.expect("it is plausible");
        assert!(gate.share(fence(7)).await.is_err_and(|error| !error.is_retryable()));

        gate.reset(7);
        assert_eq!(refusal(gate.share(fence(7)).await), Some(FenceRefusal::Busy));

        drop(inside);
        assert_eq!(refusal(gate.share(fence(6)).await), Some(FenceRefusal::Outdated));
        assert_eq!(refusal(gate.share(fence(7)).await), None);
    }
}

#[tokio::test]
async fn a_spawned_task_can_enter_and_share() {
    let gate = FenceGate::new(vec!["empty"]);
    let task = tokio::spawn(async move {
        gate.enter(fence(1)).await?.push("first");
        gate.share(fence(1)).await.map(|writes| writes.len())
    });
    assert_eq!(task.await.expect("it ran"), Ok(2));
}
