//! A cluster that runs the workload and writes journals, and what an operator can do to it.

use std::collections::BTreeMap;
use std::fs;

use hustings::config::Timing;
use hustings::observer::journal::{BYTES_MAX, Journal};
use hustings_trace::internal::explain::{
    Histories, History, Moment, Review, Wanted, review, wrapped,
};
use hustings_trace::{Fact, Reader, Record};
use tempfile::TempDir;

use super::super::*;

pub(super) const DAY: Duration = Duration::from_hours(24);
/// Longer than the minute within which a report relates two faults.
pub(super) const APART: Duration = Duration::from_secs(75);
/// Every job's period is a divisor or a multiple of this.
const PERIOD: Duration = Duration::from_secs(10);
/// A member's fault may be dated from its last sign of life.
const DATING_ERROR: Duration = Duration::from_secs(6);

/// The rate of heartbeats and runs. Simulating them takes most of a test's time.
#[derive(Debug, Clone, Copy)]
pub(super) enum Pace {
    Reference,
    Slow,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Setup {
    pub(super) seed: u64,
    pub(super) pace: Pace,
    pub(super) size: usize,
    pub(super) journal_bytes_max: u64,
}

impl Default for Setup {
    fn default() -> Setup {
        Setup { seed: 0, pace: Pace::Slow, size: 3, journal_bytes_max: BYTES_MAX }
    }
}

pub(super) struct Stage {
    pub(super) cluster: TestCluster,
    pub(super) work: Workload,
    voters: Vec<NodeId>,
    journals: BTreeMap<String, Journal>,
    directory: TempDir,
    /// The start, by tokio's clock and by the journals'.
    origin: (Instant, Moment),
}

impl Stage {
    /// Returns a cluster whose nightly run has just succeeded.
    pub(super) async fn start(setup: Setup) -> Stage {
        Stage::start_with(setup, None).await
    }

    /// The same, with `extra` beside the workload's jobs.
    pub(super) async fn start_with(setup: Setup, extra: Option<Job>) -> Stage {
        let directory = tempfile::tempdir().unwrap();
        let journals = BTreeMap::from_iter((0..setup.size).map(|number| {
            let node = format!("node-{number}");
            let path = directory.path().join(&node);
            (node, Journal::create_within(path, setup.journal_bytes_max).unwrap())
        }));

        let observers = journals.clone();
        let builder = TestCluster::builder(setup.size).seed(setup.seed);
        let builder = builder.configure(move |node, builder| {
            let builder = builder.observer(observers[node.as_str()].clone());
            match setup.pace {
                Pace::Reference => builder.tolerate_pauses(SECOND * 2),
                Pace::Slow => builder.timing(Timing::of(SECOND)),
            }
        });
        let work = Workload::default();
        let (consumer, frequent) = match setup.pace {
            Pace::Reference => (work.consumer(SECOND), work.frequent()),
            Pace::Slow => (work.consumer(SECOND * 5), work.job("frequent", "10s", SECOND / 10)),
        };
        let jobs = [consumer, frequent, work.nightly(SECOND), work.monthly()];
        let jobs = Jobs::new(jobs.into_iter().chain(extra)).unwrap();

        let wall = SystemTime::UNIX_EPOCH.elapsed().unwrap();
        let origin = (Instant::now(), Moment(0).after(wall));
        let cluster = builder.start(move |lead| jobs.run(lead)).await.unwrap();
        cluster.set_date(first_date() + NIGHT - PERIOD * 2);
        sleep(PERIOD * 3).await;

        Stage { voters: cluster.members(), cluster, work, journals, directory, origin }
    }

    /// Returns the time by the journals' clock.
    pub(super) fn now(&self) -> Moment {
        self.origin.1.after(self.origin.0.elapsed())
    }

    pub(super) fn voters(&self) -> Vec<NodeId> {
        self.voters.clone()
    }

    pub(super) async fn followers(&self) -> Vec<NodeId> {
        let leader = self.cluster.leader().await;
        self.voters().into_iter().filter(|voter| *voter != leader).collect()
    }

    /// Lets time pass. The journals' writers run in real time, so it waits for them every minute.
    pub(super) async fn wait(&self, length: Duration) {
        let end = Instant::now() + length;
        while Instant::now() < end {
            sleep(MINUTE.min(end - Instant::now())).await;
            self.flush();
        }
    }

    /// Waits until `offset` after a due time of the frequent job.
    pub(super) async fn align(&self, offset: Duration) {
        let periods = self.origin.0.elapsed().as_secs() / PERIOD.as_secs() + 1;
        tokio::time::sleep_until(self.origin.0 + PERIOD * periods.try_into().unwrap() + offset)
            .await;
    }

    /// Whether the frequent job has left out a due time since it had succeeded `earlier` times.
    pub(super) fn has_lost_a_run(&self, earlier: usize) -> bool {
        let done = self.work.done("frequent");
        let period = done[1] - done[0];
        done[earlier - 1..].windows(2).any(|pair| pair[1] > pair[0] + period)
    }

    pub(super) async fn kill(&self, members: &[NodeId]) {
        for member in members {
            self.cluster.kill(member).await;
        }
    }

    pub(super) async fn revive(&self, members: &[NodeId]) {
        for member in members {
            self.cluster.restart(member).await.unwrap();
        }
    }

    /// Kills the members, and starts them again after `downtime`.
    pub(super) async fn crash(&self, members: &[NodeId], downtime: Duration) {
        self.kill(members).await;
        sleep(downtime).await;
        self.revive(members).await;
        self.settle().await;
    }

    /// Restarts one member at a time.
    pub(super) async fn deploy(&self) {
        for member in &self.voters {
            restart(&self.cluster, member).await;
            self.settle().await;
        }
    }

    /// Removes a follower, and adds it again.
    pub(super) async fn readmit_follower(&self) {
        let follower = self.followers().await.remove(0);
        let leader = self.cluster.elector(self.cluster.leader().await);

        leader.remove_member(follower.clone()).await.unwrap();
        sleep(PERIOD).await;
        leader.add_member(follower, "memory:1").await.unwrap();
        self.settle().await;
    }

    /// Removes a follower, and stops it for good.
    pub(super) async fn retire_follower(&mut self) {
        let follower = self.followers().await.remove(0);
        let leader = self.cluster.elector(self.cluster.leader().await);

        leader.remove_member(follower.clone()).await.unwrap();
        self.cluster.stop(&follower).await.unwrap();
        self.voters.retain(|voter| *voter != follower);
        self.settle().await;
    }

    /// Waits until the work runs and every voter is ready.
    async fn settle(&self) {
        let is_ready = |voter| self.cluster.elector(voter).readiness().is_ready();
        let settled = async {
            sleep(SECOND).await;
            while !self.voters.iter().all(is_ready) {
                sleep(SECOND).await;
            }
            self.cluster.leader().await;
        };
        self.cluster.within(MINUTE * 5, settled).await;
        self.flush();
    }

    fn flush(&self) {
        self.journals.values().for_each(|journal| journal.flush().unwrap());
    }

    /// Reads all journals as `hustings why` does.
    pub(super) fn evidence(&self) -> Evidence {
        self.evidence_with(|_| {})
    }

    /// `skew` can move a record in time, as the error between two clocks does.
    pub(super) fn evidence_with(&self, skew: impl Fn(&mut Record)) -> Evidence {
        self.read(|record| {
            skew(record);
            true
        })
    }

    /// Reads the journals of all members but one.
    pub(super) fn evidence_without(&self, member: &NodeId) -> Evidence {
        self.read(|record| *record.who.node != *member.as_str())
    }

    /// `keep` can change a record, and returns whether it counts.
    fn read(&self, keep: impl Fn(&mut Record) -> bool) -> Evidence {
        self.flush();
        let files = fs::read_dir(self.directory.path()).unwrap().map(|file| file.unwrap().path());

        let (mut reader, mut histories) = (Reader::new(), Histories::lean());
        let mut is_thinned = false;
        for file in BTreeSet::from_iter(files) {
            reader.read_file(file, &mut |record| {
                let mut record = record.unwrap();
                if !keep(&mut record) {
                    return;
                }
                is_thinned |= matches!(record.fact, Fact::Thinned { .. });
                if !matches!(record.fact, Fact::HeartbeatGap { .. }) {
                    histories.add(record);
                }
            });
        }

        let [history] = <[History; 1]>::try_from(histories.finish()).ok().unwrap();
        Evidence { history, is_thinned }
    }
}

pub(super) struct Evidence {
    pub(super) history: History,
    pub(super) is_thinned: bool,
}

impl Evidence {
    pub(super) fn why(&self, wanted: Wanted) -> Review {
        let mut why = review(&self.history, wanted).unwrap();
        why.set_arguments("journals/*");
        why
    }
}

/// Whether the report explains the fault that was staged at `at`, which can take `PERIOD` to show.
pub(super) fn explains(why: &Review, at: Moment) -> bool {
    let range = at.before(DATING_ERROR)..at.after(PERIOD + DATING_ERROR);
    why.explanation.as_ref().is_some_and(|it| range.contains(&it.from))
}

/// Returns the short report as a terminal of 80 columns shows it, one string for each row.
pub(super) fn screen(why: &Review) -> Vec<String> {
    let mut text = wrapped(&why.brief(), 80);
    if let Some(trace) = why.explanation.as_ref().and_then(|it| it.trace) {
        text += &format!("\nTrace: {trace:032x}");
    }

    let mut rows = Vec::new();
    for line in text.lines() {
        let characters = Vec::from_iter(line.chars());
        rows.extend(characters.chunks(80).map(String::from_iter));
        rows.extend(line.is_empty().then(String::new));
    }
    rows
}

/// Whether the short report leaves the last of 24 rows to the prompt.
pub(super) fn fits(why: &Review) -> bool {
    screen(why).len() <= 23
}
