//! Work ends with its lease even if the driver is blocked or gone, and a leadership ends with its
//! work even if clones of its handle remain.
//!
//! The *driver* is a member's event loop, which a `Brake` blocks in these tests. The *guard* is the
//! handle through which work checks its lease. Labels such as E11 are rules of `src/properties.md`.

use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use crate::support::brake::{Brake, Braked};
use crate::support::electors::{builder, first_to_lead, members_with, node, shipped};
use crate::support::ports;
use crate::support::virtual_time;
use crate::support::waiting::{patiently, until, wait_for};
use hustings::elector::{Elector, ElectorBuilder, Leadership, LossCause};
use hustings::event::{Event, EventKind, LeadershipEnd, Revocation, Role};
use hustings::transport::memory::MemoryNetwork;
use hustings::types::{Term, Time};
use tokio::time::Instant;

/// A log of the ticks of the work's two child tasks, as (member index, time). One task ticks until
/// its token is cancelled, and the other until the work is dropped.
#[derive(Clone, Default)]
struct Activity {
    until_cancelled: Arc<Mutex<Vec<(usize, Time)>>>,
    until_dropped: Arc<Mutex<Vec<(usize, Time)>>>,
}

impl Activity {
    /// Returns the index of the first member that ran the work.
    fn first(&self) -> Option<usize> {
        self.until_dropped.lock().expect("unpoisoned").first().map(|(at, _)| *at)
    }

    fn successor_began(&self, old: usize) -> Option<Time> {
        self.until_dropped
            .lock()
            .expect("unpoisoned")
            .iter()
            .find(|(at, _)| *at != old)
            .map(|(_, time)| *time)
    }

    /// Returns the last tick of each of `old`'s tasks: the cancellable one, then the other.
    fn last_ticks(&self, old: usize) -> (Time, Time) {
        let last_ticks = |ticks: &Mutex<Vec<(usize, Time)>>| {
            ticks
                .lock()
                .expect("unpoisoned")
                .iter()
                .filter(|(at, _)| *at == old)
                .map(|(_, time)| *time)
                .max()
        };
        (
            last_ticks(&self.until_cancelled).unwrap_or(Time::ZERO),
            last_ticks(&self.until_dropped).unwrap_or(Time::ZERO),
        )
    }

    async fn tick_while_leading(self, at: usize, lead: Leadership) {
        let mut children = tokio::task::JoinSet::new();
        let (token, activity) = (lead.token(), self.clone());
        children.spawn(async move {
            while !token.is_cancelled() {
                activity
                    .until_cancelled
                    .lock()
                    .expect("unpoisoned")
                    .push((at, hustings::clock::now()));
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
        children.spawn(async move {
            loop {
                self.until_dropped.lock().expect("unpoisoned").push((at, hustings::clock::now()));
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
        while children.join_next().await.is_some() {}
    }

    fn spawn_work_on(&self, electors: &[Elector]) -> Vec<tokio::task::JoinHandle<bool>> {
        let work = |(at, elector): (usize, &Elector)| {
            let (elector, activity) = (elector.clone(), self.clone());
            tokio::spawn(async move {
                let work = |lead| {
                    let activity = activity.clone();
                    async move {
                        activity.tick_while_leading(at, lead).await;
                        Ok(())
                    }
                };
                elector.while_leader(work).await.is_err()
            })
        };
        electors.iter().enumerate().map(work).collect()
    }

    async fn assert_ended_before_successor(&self, old: usize) {
        let successor = until("somebody takes over", || self.successor_began(old)).await;
        // Gives any work that is still running time to act.
        tokio::time::sleep(Duration::from_millis(50)).await;

        let (cancelled, dropped) = self.last_ticks(old);
        assert!(
            cancelled < successor,
            "its token was not cancelled: acts go on {:?} too long",
            cancelled.since(successor)
        );
        assert!(
            dropped < successor,
            "it was not dropped: acts go on {:?} too long",
            dropped.since(successor)
        );
    }
}

/// Gives each member a transport that blocks its driver while its brake is set.
fn braked(
    network: &MemoryNetwork,
    brakes: &[Brake; 3],
) -> impl Fn(usize, ElectorBuilder) -> ElectorBuilder {
    |at, builder| builder.transport(Braked(network.transport(&node(at)), brakes[at].clone()))
}

/// Rule E13 of `src/properties.md`, for a blocked driver.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_ends_with_its_lease_while_the_driver_is_blocked() {
    let brakes: [Brake; 3] = Default::default();
    let network = MemoryNetwork::new(1);
    let electors = members_with(&network, 3, braked(&network, &brakes)).await;
    let activity = Activity::default();
    let works = activity.spawn_work_on(&electors);
    let old = until("somebody works", || activity.first()).await;

    brakes[old].set(true);
    let elector = electors[old].clone();
    let write = tokio::spawn(async move { elector.proclaim("x").await });

    activity.assert_ended_before_successor(old).await;
    assert!(brakes[old].is_blocking(), "the driver did not stand");

    brakes[old].set(false);
    let _ = patiently(write).await;
    works.iter().for_each(tokio::task::JoinHandle::abort);
}

/// The member gains and loses a leadership while `campaign` is not polled. The call must return the
/// next leadership.
#[tokio::test]
async fn a_campaign_does_not_return_a_leadership_that_was_already_lost() {
    let network = MemoryNetwork::new(1);
    let electors = virtual_time::members(&network, 3).await;
    let mut campaign = Box::pin(electors[0].campaign());
    let first_poll_is_pending =
        poll_fn(|context| Poll::Ready(campaign.as_mut().poll(context).is_pending()));
    assert!(first_poll_is_pending.await, "nobody leads yet");

    let view =
        until("work could begin", || Some(electors[0].view()).filter(|view| view.works)).await;
    network.isolate(&node(0), &[node(1), node(2)]);
    until("it leads no more", || electors[0].view().role != Role::Leader).await;
    network.heal_all();

    let lead = patiently(campaign).await.expect("it leads again");
    assert!(lead.fence().get() > view.term.0, "{} was lost", view.term.0);
}

/// E13: a driver that is dropped, with the runtime that it runs on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_ends_with_its_lease_when_the_driver_is_dropped() {
    let runtimes: Vec<_> =
        (0..3).map(|_| tokio::runtime::Runtime::new().expect("a runtime")).collect();
    let network = MemoryNetwork::new(1);
    let mut electors = Vec::new();
    for (at, runtime) in runtimes.iter().enumerate() {
        let builder = builder(&network, 3, at).on_current_runtime();
        let started = runtime.spawn(builder.start()).await.expect("no panic");
        electors.push(started.expect("an elector starts"));
    }

    let activity = Activity::default();
    let works = activity.spawn_work_on(&electors);
    let old = until("somebody works", || activity.first()).await;

    for (at, runtime) in runtimes.into_iter().enumerate() {
        match at == old {
            true => runtime.shutdown_background(),
            // The others go on; a runtime cannot be dropped in a task.
            false => std::mem::forget(runtime),
        }
    }

    activity.assert_ended_before_successor(old).await;
    until("while_leader returns", || works[old].is_finished()).await;
    works.iter().for_each(tokio::task::JoinHandle::abort);
}

#[cfg(feature = "grpc")]
/// E13: a member that stops permanently because a newer incarnation of its disk is running.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_ends_with_its_lease_when_a_copy_of_the_disk_starts() {
    let dirs: Vec<_> = (0..4).map(|_| tempfile::tempdir().expect("a directory")).collect();
    let addresses: Vec<_> = (0..4).map(|_| ports::free()).collect();
    let member = |at: usize, place: usize| {
        Elector::builder()
            .cluster("test")
            .node(node(at).as_str())
            .listen(&addresses[place])
            .peers((0..3).map(|at| (node(at).to_string(), addresses[at].clone())))
            .timing(shipped())
            .data_dir(dirs[place].path())
            .start()
    };

    let mut electors = Vec::new();
    for at in 0..3 {
        electors.push(member(at, at).await.expect("it starts"));
    }
    let activity = Activity::default();
    let works = activity.spawn_work_on(&electors);
    let old = until("somebody works", || activity.first()).await;

    for file in std::fs::read_dir(dirs[old].path()).expect("it reads") {
        // Windows lets nobody else read the lock file.
        let file = file.expect("it reads");
        if file.file_name() != "lock" {
            std::fs::copy(file.path(), dirs[3].path().join(file.file_name())).expect("it copies");
        }
    }
    let twin = member(old, 3).await.expect("it starts");

    activity.assert_ended_before_successor(old).await;
    until("while_leader of the older twin returns", || works[old].is_finished()).await;
    works.iter().for_each(tokio::task::JoinHandle::abort);
    drop(twin);
}

/// A thread that polls the token of a `campaign` leadership sees the lease end, without help from
/// the driver or the runtime.
#[tokio::test]
async fn the_token_is_cancelled_while_driver_and_runtime_are_blocked() {
    let brakes: [Brake; 3] = Default::default();
    let network = MemoryNetwork::new(1);
    let electors = members_with(&network, 3, braked(&network, &brakes)).await;
    let old = until("one leads", || {
        electors.iter().position(|elector| elector.view().role == Role::Leader)
    })
    .await;
    let (lead, brake) =
        (patiently(electors[old].campaign()).await.expect("it leads"), &brakes[old]);

    brake.set(true);
    let elector = electors[old].clone();
    let write = tokio::spawn(async move { elector.proclaim("x").await });
    tokio::task::yield_now().await;

    let token = lead.token();
    wait_for("the token is cancelled while the runtime is blocked", || token.is_cancelled());
    assert!(!lead.is_valid() && brake.is_blocking());
    assert_eq!(patiently(lead.lost()).await, LossCause::LeaseLapsed);

    brake.set(false);
    let _ = patiently(write).await;
}

/// E11: acknowledgements that arrive after the guard has lapsed do not renew it. The leader steps
/// down with the cause `LeaseLapsed`.
#[tokio::test]
async fn a_guard_that_has_lapsed_ends_the_leadership() {
    let seen: Arc<Mutex<Vec<(Term, EventKind)>>> = Arc::default();
    let network = MemoryNetwork::new(1);
    let electors = virtual_time::members_with(&network, 3, |_, builder| {
        let seen = seen.clone();
        builder.observer(move |event: &Event| {
            if matches!(
                event.kind,
                EventKind::GuardRevoked { .. } | EventKind::LeadershipEnded { .. }
            ) {
                seen.lock().expect("unpoisoned").push((event.term, event.kind.clone()));
            }
        })
    })
    .await;

    let mut lapsed = 0;
    for _ in 0..20 {
        let (at, lead) = first_to_lead(&electors).await;
        network.isolate(&node(at), &[node(0), node(1), node(2)]);

        // The guard lapses two margins before the lease ends. Healing now lets the followers reply
        // within that gap.
        patiently(lead.lost()).await;
        network.heal_all();

        let fence = lead.fence().term();
        let cause = until("it gives way", || {
            let seen = seen.lock().expect("unpoisoned");
            seen.iter().find_map(|(term, kind)| match kind {
                EventKind::LeadershipEnded { cause, .. } if *term == fence => Some(*cause),
                _ => None,
            })
        });
        drop(lead);
        assert_eq!(cause.await, LeadershipEnd::LeaseLapsed);

        let seen = seen.lock().expect("unpoisoned");
        lapsed += seen
            .iter()
            .filter(|(term, kind)| {
                let revoked = EventKind::GuardRevoked {
                    cause: Revocation::LeaseLapsed,
                    work_running: true,
                    handover: None,
                };
                *term == fence && *kind == revoked
            })
            .count();
    }

    assert!(lapsed > 0, "no guard lapsed while its leadership lasted: nothing was tried");
}

/// Work that ignores its token is dropped at the announced deadline, even if the lease was renewed
/// meanwhile. Some member then starts the work again.
#[tokio::test]
async fn work_starts_again_after_each_lapsed_lease() {
    let network = MemoryNetwork::new(1);
    let electors = virtual_time::members(&network, 3).await;
    let current: Arc<Mutex<Option<(usize, Leadership)>>> = Arc::default();
    let mut works = tokio::task::JoinSet::new();
    for (at, elector) in electors.iter().cloned().enumerate() {
        let current = current.clone();
        works.spawn(async move {
            let work = |lead: Leadership| {
                *current.lock().expect("unpoisoned") = Some((at, lead));
                std::future::pending()
            };
            let _ = elector.while_leader(work).await;
        });
    }

    for _ in 0..10 {
        let (at, lead) = until("somebody works", || {
            current.lock().expect("unpoisoned").clone().filter(|(_, lead)| lead.is_valid())
        })
        .await;
        network.isolate(&node(at), &[node(0), node(1), node(2)]);
        patiently(lead.lost()).await;
        network.heal_all();
    }
    works.abort_all();
}

/// Covers clones of `Leadership` that outlive the work, for each way in which work can end.
#[tokio::test]
async fn leadership_clones_are_invalid_after_the_work_ends() {
    for ending in ["returns", "fails", "panics", "is aborted", "resigns"] {
        let network = MemoryNetwork::new(1);
        let electors = virtual_time::members(&network, 3).await;
        let kept: Arc<Mutex<Vec<(usize, Leadership)>>> = Arc::default();
        let mut works = tokio::task::JoinSet::new();
        let mut handles = Vec::new();
        for (at, elector) in electors.iter().cloned().enumerate() {
            let kept = kept.clone();
            let work = async move {
                let work = |lead: Leadership| {
                    let kept = kept.clone();
                    async move {
                        let first = {
                            let mut kept = kept.lock().expect("unpoisoned");
                            kept.push((at, lead.clone()));
                            kept.len() == 1
                        };
                        match ending {
                            "returns" if first => Ok(()),
                            "fails" if first => Err("the database is away".into()),
                            "panics" if first => panic!("a fault of the work"),
                            "resigns" if first => {
                                lead.resign();
                                Ok(())
                            }
                            _ => std::future::pending().await,
                        }
                    }
                };
                let _ = elector.while_leader(work).await;
            };
            handles.push(works.spawn(work));
        }

        let (at, lead) =
            until("somebody works", || kept.lock().expect("unpoisoned").first().cloned()).await;
        if ending == "is aborted" {
            handles[at].abort();
        }

        patiently(lead.lost()).await;
        assert!(
            !lead.is_valid() && lead.token().is_cancelled() && lead.valid_until() == Time::ZERO,
            "it {ending}"
        );
        assert!(patiently(lead.verify()).await.is_err(), "it {ending}");

        let successor =
            until("somebody works again", || kept.lock().expect("unpoisoned").get(1).cloned())
                .await;
        assert!(
            successor.1.fence() > lead.fence(),
            "it {ending}: a new stretch of work has a new fence"
        );
        works.abort_all();
    }
}

/// After a resignation, a `Leadership` that is kept delays the next one only until the drain limit.
#[tokio::test]
async fn handles_that_are_never_dropped_expire_at_the_drain_limit() {
    let network = MemoryNetwork::new(1);
    let electors = virtual_time::members_with(&network, 1, |_, builder| {
        builder.drain_limit(Duration::from_millis(200))
    })
    .await;
    let lead = patiently(electors[0].campaign()).await.expect("it leads");
    let kept = lead.clone();

    let began = Instant::now();
    patiently(electors[0].resign()).await.expect("it leads");
    let next = patiently(electors[0].campaign()).await.expect("it leads again");

    assert!(began.elapsed() >= Duration::from_millis(200), "not before the drain limit");
    assert!(next.fence() > lead.fence() && next.is_valid() && !kept.is_valid());

    // Dropping the expired handles does not affect the new leadership.
    drop((lead, kept));
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert!(next.is_valid());
}

/// Each of two `while_leader` calls on one elector holds the leadership, which lasts until both
/// end.
#[tokio::test]
async fn one_of_two_works_finishing_does_not_end_the_other() {
    let network = MemoryNetwork::new(1);
    let electors = virtual_time::members(&network, 1).await;
    let (finish, finished) = tokio::sync::watch::channel(false);
    let began = Arc::new(AtomicUsize::new(0));
    let work = || {
        let (elector, began, mut finished) = (electors[0].clone(), began.clone(), finished.clone());
        async move {
            let fences = Mutex::new(Vec::new());
            let work = |lead: Leadership| {
                let (began, fences) = (began.clone(), &fences);
                let mut finished = finished.clone();
                async move {
                    began.fetch_add(1, Ordering::SeqCst);
                    fences.lock().expect("unpoisoned").push(lead.fence());
                    let _ = finished.wait_for(|finished| *finished).await;
                    assert!(lead.is_valid());
                    Ok(())
                }
            };
            elector.while_leader(work).await.expect("it finishes");
            let _ = finished.borrow_and_update();
            fences.into_inner().expect("unpoisoned")
        }
    };

    let short_work = {
        let (elector, began) = (electors[0].clone(), began.clone());
        async move {
            let work = |lead: Leadership| {
                let began = began.clone();
                async move {
                    began.fetch_add(1, Ordering::SeqCst);
                    while began.load(Ordering::SeqCst) < 2 {
                        tokio::time::sleep(Duration::from_millis(1)).await;
                    }
                    assert!(lead.is_valid());
                    Ok(())
                }
            };
            elector.while_leader(work).await.expect("it finishes");
        }
    };

    let long_work = tokio::spawn(work());
    patiently(short_work).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    finish.send(true).expect("the other one waits");

    assert_eq!(patiently(long_work).await.expect("no panic").len(), 1, "it was not disturbed");
    until("it resigned", || electors[0].view().role != Role::Leader).await;
}
