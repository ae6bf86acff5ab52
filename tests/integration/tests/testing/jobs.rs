//! A sample job that the other test modules run, and the log of its commits.

use std::time::Duration;

use hustings::testing::{TestCluster, TestClusterBuilder};
use hustings::{Leadership, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

pub(super) const MS: Duration = Duration::from_millis(1);
pub(super) const SECOND: Duration = Duration::from_secs(1);

pub(super) fn tolerant() -> TestClusterBuilder {
    TestCluster::builder(3).configure(|_, builder| builder.tolerate_pauses(2 * SECOND))
}

#[derive(Debug, Clone)]
pub(super) struct Commit {
    pub(super) lead: Leadership,
    pub(super) at: Instant,
}

#[derive(Debug)]
pub(super) struct Commits(watch::Receiver<Vec<Commit>>);

impl Commits {
    pub(super) fn all(&self) -> Vec<Commit> {
        self.0.borrow().clone()
    }

    pub(super) fn by(&self, node: &NodeId) -> Vec<Commit> {
        self.all().into_iter().filter(|commit| commit.lead.node() == node).collect()
    }

    pub(super) async fn next(&mut self, cluster: &TestCluster) -> Commit {
        let known = self.0.borrow().len();
        let next = self.0.wait_for(|commits| commits.len() > known);
        cluster.within(100 * SECOND, next).await.expect("the work lives")[known].clone()
    }
}

/// Runs one job after another. A job commits without any check, so that only the cluster can stop it.
pub(super) async fn start(cluster: TestClusterBuilder, job: Duration) -> (TestCluster, Commits) {
    let (store, commits) = watch::channel(Vec::new());
    let work = move |lead: Leadership| {
        let store = store.clone();
        async move {
            while lead.is_valid() {
                sleep(job).await;
                let commit = Commit { lead: lead.clone(), at: Instant::now() };
                store.send_modify(|commits| commits.push(commit));
            }
            Ok(())
        }
    };
    (cluster.start(work).await.expect("it starts"), Commits(commits))
}
