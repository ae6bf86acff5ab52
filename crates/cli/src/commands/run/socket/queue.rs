//! The clients that wait or lead, in the order of their turns, with the jobs that each has declared.
//!
//! Only the first client leads. So a client with other jobs would wait for ever, and its jobs would
//! never run. It is refused, unless the difference passes, as when a server replaces its workers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hustings::elector::{Elector, WorkState};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// A server replaces one worker within this time.
pub(super) const REPLACEMENT_LIMIT: Duration = Duration::from_mins(1);

type Jobs = Arc<BTreeSet<String>>;

#[derive(Debug, Default)]
pub(super) struct Queue(watch::Sender<Vec<Jobs>>);

/// A client's place in the queue, which it leaves when this is dropped.
pub(super) struct Place<'a> {
    queue: &'a Queue,
    pub(super) jobs: Jobs,
}

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.0.borrow().len()
    }

    pub(super) fn join(&self, jobs: BTreeSet<String>) -> Place<'_> {
        let jobs = Arc::new(jobs);
        self.0.send_modify(|clients| clients.push(jobs.clone()));
        Place { queue: self, jobs }
    }
}

impl Place<'_> {
    /// Waits until the first client has had other jobs for too long, and returns the refusal's text.
    pub(super) async fn refusal(&self, elector: &Elector) -> String {
        loop {
            let first = self.lasting_difference().await;

            // A holder that leaves may finish its runs first, for as long as the drain limit.
            if elector.work_state() != WorkState::Stopping {
                return describe_difference(&self.jobs, &first);
            }
        }
    }

    /// Returns the jobs of the first client, once they have differed for [`REPLACEMENT_LIMIT`]. That
    /// time starts again whenever there are fewer clients with those jobs than before.
    async fn lasting_difference(&self) -> Jobs {
        let mut clients = self.queue.0.subscribe();
        let mut fewest = usize::MAX;
        let mut deadline = Instant::now();

        loop {
            let (first, count) = self.compare(&clients.borrow_and_update());
            if first == self.jobs {
                fewest = usize::MAX;
                let _ = clients.changed().await;
                continue;
            }

            if count < fewest {
                (fewest, deadline) = (count, Instant::now() + REPLACEMENT_LIMIT);
            }
            if timeout_at(deadline, clients.changed()).await.is_err() {
                return first;
            }
        }
    }

    /// Returns the jobs of the first client, and the number of clients that have those.
    fn compare(&self, clients: &[Jobs]) -> (Jobs, usize) {
        let first = clients.first().unwrap_or(&self.jobs).clone();
        let count = clients.iter().filter(|jobs| **jobs == first).count();
        (first, count)
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.queue.0.send_modify(|clients| clients.retain(|jobs| !Arc::ptr_eq(jobs, &self.jobs)));
    }
}

fn describe_difference(own: &Jobs, first: &Jobs) -> String {
    let differing: Vec<&str> = own.symmetric_difference(first).map(String::as_str).collect();
    format!(
        "this process and an earlier one on this member differ in the jobs {}. Only one process \
         leads at a time, so some work would never run. Declare all work as jobs in one list, in \
         every process, or give this process a cluster of its own",
        differing.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use tokio::time::{sleep, timeout};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn jobs(names: &str) -> BTreeSet<String> {
        names.split_whitespace().map(str::to_owned).collect()
    }

    /// The seconds until the client's difference has lasted, if within an hour.
    async fn lasts_after(place: &Place<'_>) -> Option<u64> {
        let began = Instant::now();
        timeout(3600 * SECOND, place.lasting_difference()).await.ok()?;
        Some(began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_client_that_differs_from_the_first_is_refused() {
        let queue = Queue::default();
        let places = ["a b", "a", "b a", "a b c", ""].map(|names| queue.join(jobs(names)));

        let mut times = Vec::new();
        for place in &places {
            times.push(lasts_after(place).await);
        }
        assert_eq!(times, [None, Some(60), None, Some(60), Some(60)]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_refusal_of_one_client_does_not_put_off_that_of_another() {
        let queue = Queue::default();
        let [_holder, early, late] = ["a", "b", "c"].map(|names| queue.join(jobs(names)));

        let refuse = async {
            sleep(59 * SECOND).await;
            drop(early);
        };
        assert_eq!(tokio::join!(lasts_after(&late), refuse).0, Some(60));
    }

    #[tokio::test(start_paused = true)]
    async fn workers_that_are_replaced_one_by_one_are_not_refused() {
        let queue = Queue::default();
        let mut old = Vec::from_iter((0..5).map(|_| queue.join(jobs("old"))));
        let new = queue.join(jobs("new"));

        // The holder goes last.
        let replace = async {
            while !old.is_empty() {
                sleep(50 * SECOND).await;
                old.pop();
            }
        };
        assert_eq!(tokio::join!(lasts_after(&new), replace).0, None);
    }

    #[tokio::test(start_paused = true)]
    async fn workers_that_are_recycled_with_the_same_jobs_do_not_put_the_refusal_off() {
        let queue = Queue::default();
        let _holder = queue.join(jobs("web"));
        let mut recycled = queue.join(jobs("web"));
        let other = queue.join(jobs("worker"));

        let recycle = async {
            for _ in 0..20 {
                sleep(20 * SECOND).await;
                drop(recycled);
                sleep(SECOND).await;
                recycled = queue.join(jobs("web"));
            }
        };
        assert_eq!(tokio::join!(lasts_after(&other), recycle).0, Some(80));
    }
}
