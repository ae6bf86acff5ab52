//! The recipe with real drivers, whose processes are frozen. Python runs the guide's own code.
//!
//! A client connects, prints `ready` and waits for a line. After `stall`, it enters the fence, prints
//! `stalled` and waits in the transaction. Otherwise it reads the next job, prints `read`, waits for
//! a line, commits the job and prints `wrote`. Then it does jobs, reconnecting after errors, until its
//! token is refused.

#[cfg(feature = "tokio-postgres")]
mod client;

use std::hash::{BuildHasher, RandomState};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::server::{DIRECT, POOLED, Server, Session};
use super::server_after;
use crate::fences::{GUIDE, signal};
use crate::support::process::{child_running, current_test, find, this_binary};
use crate::support::waiting::poll;

const DRIVERS: &[&str] = &[
    "psycopg",
    "asyncpg",
    #[cfg(feature = "tokio-postgres")]
    "tokio-postgres",
];
const FAILOVER_MAX: Duration = Duration::from_secs(5);

/// No unique key, so that only the fence keeps a job from being committed twice.
const JOBS: &str = "CREATE TABLE jobs (resource TEXT, job BIGINT, token BIGINT); \
    CREATE INDEX ON jobs (resource, job)";
const NEXT: &str = "SELECT coalesce(max(job), 0) + 1 FROM jobs WHERE resource = $1";
const INSERT: &str = "INSERT INTO jobs VALUES ($1, $2, $3) RETURNING job";

#[test]
#[ignore = "needs PostgreSQL, pgbouncer and worker-python"]
fn the_successor_of_a_frozen_leader_writes_in_time_and_repeats_no_job() {
    freeze_with_each_driver(1);
}

#[cfg(feature = "tokio-postgres")]
mod long {
    /// 204 freezes in all.
    #[test]
    #[ignore = "needs PostgreSQL, pgbouncer and worker-python"]
    fn leaders_freeze_at_random_moments() {
        super::freeze_with_each_driver(34);
    }
}

fn freeze_with_each_driver(freezes: u64) {
    #[cfg(feature = "tokio-postgres")]
    if crate::support::process::is_child() {
        return client::lead().unwrap();
    }
    let mut server = server_after(JOBS);
    server.start_pooler();
    let (server, test) = (&server, &*current_test());
    thread::scope(|scope| {
        for driver in DRIVERS {
            for port in [DIRECT, POOLED] {
                scope.spawn(move || Leaders::new(server, test, driver, port).freeze(freezes));
            }
        }
    });
}

/// The successive leaders of one resource.
struct Leaders<'a> {
    server: &'a Server,
    test: &'a str,
    driver: &'a str,
    port: &'a str,
    resource: String,
    folder: tempfile::TempDir,
}

impl<'a> Leaders<'a> {
    fn new(server: &'a Server, test: &'a str, driver: &'a str, port: &'a str) -> Leaders<'a> {
        let folder = tempfile::tempdir().unwrap();
        let blocks = GUIDE.split("```python\n").skip(1).filter_map(|rest| rest.split("```").next());
        let is_needed = |block: &&str| {
            !block.contains("import ") || block.contains(&format!("import {driver}"))
        };
        let recipe: String = blocks.filter(is_needed).collect();
        std::fs::write(folder.path().join("recipe.py"), recipe).unwrap();
        std::fs::write(folder.path().join("client.py"), include_str!("drivers/client.py")).unwrap();
        let resource = format!("{driver} {}", if port == POOLED { "pooled" } else { "direct" });
        Leaders { server, test, driver, port, resource, folder }
    }

    /// The first leader stalls at the worst moment, and `freezes` more at random moments.
    fn freeze(&self, freezes: u64) {
        let (mut stalled, mut leader) = (self.start(1), self.start(2));
        assert_eq!(stalled.ask("stall"), "stalled");
        let mut waits = vec![self.take_over(&mut leader, || ())];
        for token in 3..3 + freezes {
            let mut old = std::mem::replace(&mut leader, self.start(token));
            thread::sleep(Duration::from_micros(RandomState::new().hash_one(token) % 20_000));
            signal(&old.process, Signal::STOP);
            // The old leader resumes between its successor's read and write, or after both.
            let resumes_early = token % 2 == 1;
            waits.push(self.take_over(&mut leader, || {
                if resumes_early {
                    self.resume(&mut old, token - 1);
                }
            }));
            if !resumes_early {
                self.resume(&mut old, token - 1);
            }
            assert_eq!(self.of_jobs("count(*) - count(DISTINCT job)"), "0", "{}", self.resource);
            assert!(old.process.try_wait().unwrap().is_some_and(|status| status.success()));
        }
        waits.sort();
        let (median, longest) = (waits[waits.len() / 2], waits[waits.len() - 1]);
        println!("{}: median {median:.2?}, longest {longest:.2?}", self.resource);
        assert!(longest < FAILOVER_MAX, "{}: {waits:.2?}", self.resource);
    }

    /// Has a new leader do its first job, and returns how long that took apart from `after_read`.
    fn take_over(&self, leader: &mut Session, after_read: impl FnOnce()) -> Duration {
        let began = Instant::now();
        assert_eq!(leader.ask("work"), "read", "{}", self.resource);
        let reading = began.elapsed();
        after_read();
        let began = Instant::now();
        assert_eq!(leader.ask("write"), "wrote", "{}", self.resource);
        reading + began.elapsed()
    }

    fn resume(&self, old: &mut Session, token: u64) {
        let done = || self.of_jobs(&format!("count(*) FILTER (WHERE token = {token})"));
        let before = done();
        signal(&old.process, Signal::CONT);
        poll("the old leader exits or commits a job", || {
            (old.process.try_wait().unwrap().is_some() || done() != before).then_some(())
        });
    }

    fn of_jobs(&self, aggregate: &str) -> String {
        let resource = &self.resource;
        self.server.query(&format!("SELECT {aggregate} FROM jobs WHERE resource = '{resource}'"))
    }

    fn start(&self, token: u64) -> Session {
        let mut client = if self.driver == "tokio-postgres" {
            child_running(&this_binary(), &[], self.test)
        } else {
            let mut python = Command::new(find("worker-python"));
            python.arg(self.folder.path().join("client.py")).arg(self.driver);
            python
        };
        // The Python drivers send other messages once they have cached a statement.
        let prepares = self.port == DIRECT && token.is_multiple_of(3);
        client.env("PGHOST", self.server.sockets()).envs([
            ("PGPORT", self.port),
            ("PGUSER", "app"),
            ("PGDATABASE", "postgres"),
            ("RESOURCE", &self.resource),
            ("HUSTINGS_FENCE", &token.to_string()),
            ("PREPARES", &prepares.to_string()),
            ("NEXT", NEXT),
            ("INSERT", INSERT),
        ]);
        let mut session = Session::start(&mut client);
        // The test harness prints a few lines first.
        assert!((0..5).any(|_| session.hear() == "ready"), "{} did not start", self.resource);
        session
    }
}
