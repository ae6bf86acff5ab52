//! Calls of `campaign` and `while_leader` that overlap, and so share one leadership.

use std::time::Duration;

use hustings::elector::{Elector, Leadership, WorkState};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::support::virtual_time;
use crate::support::waiting::patiently;

/// Work that has set its name as the status.
struct Work {
    name: String,
    lead: Leadership,
    /// Ends the call of `while_leader`, if the work is one.
    call: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl Work {
    async fn start(elector: &Elector, name: String, is_campaign: bool) -> Work {
        let (lead, call) = if is_campaign {
            (patiently(elector.campaign()).await.expect("it runs"), None)
        } else {
            let (began, lead) = oneshot::channel();
            let (finish, finished) = oneshot::channel();
            let call = tokio::spawn(work_once(elector.clone(), began, finished));
            (patiently(lead).await.expect("it begins"), Some((finish, call)))
        };

        lead.set_status(&name).expect("it is short");
        Work { name, lead, call }
    }

    async fn end(self) {
        if let Some((finish, call)) = self.call {
            drop(finish);
            call.await.expect("no panic");
        }
    }
}

async fn work_once(
    elector: Elector,
    began: oneshot::Sender<Leadership>,
    finished: oneshot::Receiver<()>,
) {
    let mut channels = Some((began, finished));
    let work = |lead| {
        let (began, finished) = channels.take().expect("it runs once");
        began.send(lead).expect("the test waits");
        async {
            let _ = finished.await;
            Ok(())
        }
    };
    // It returns an error only after a shutdown.
    let _ = elector.while_leader(work).await;
}

async fn own_status(elector: &Elector) -> Option<String> {
    elector.status().await.members.into_iter().next().expect("itself").says
}

#[tokio::test]
async fn the_leadership_and_the_status_follow_the_work_that_still_runs() {
    for seed in 0..20 {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let elector = virtual_time::single(|builder| builder).await;
        let mut running = vec![Work::start(&elector, "first".into(), random.random()).await];
        let fence = running[0].lead.fence();

        for step in 0..30 {
            if running.len() > 1 && random.random() {
                running.remove(random.random_range(0..running.len())).end().await;
            } else {
                running.push(Work::start(&elector, format!("work {step}"), random.random()).await);
            }

            let case = format!("seed {seed}, step {step}");
            assert_eq!(elector.leadership().map(|lead| lead.fence()), Some(fence), "{case}");
            assert!(running.iter().all(|work| work.lead.is_valid()), "{case}");
            assert_eq!(elector.work_state(), WorkState::Running, "{case}");
            let newest = running.last().map(|work| work.name.clone());
            assert_eq!(own_status(&elector).await, newest, "{case}");
        }

        for work in running {
            work.end().await;
        }
        assert!(elector.leadership().is_none(), "seed {seed}");
        elector.shutdown().await;
    }
}

#[tokio::test]
async fn a_shutdown_waits_for_all_work() {
    let elector = virtual_time::single(|builder| builder).await;
    let first = Work::start(&elector, "first".into(), false).await;
    let second = Work::start(&elector, "second".into(), true).await;

    let stopping = elector.clone();
    let shutdown = tokio::spawn(async move { stopping.shutdown().await });
    second.lead.lost().await;
    second.end().await;
    sleep(Duration::from_secs(1)).await;

    assert!(first.lead.holds_lease() && !shutdown.is_finished());
    first.end().await;
    patiently(shutdown).await.expect("no panic");
}
