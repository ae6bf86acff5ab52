//! Tests fenced transactions through real PostgreSQL drivers, while freezing their processes. The
//! Python clients use `hustings.fence`.
//!
//! A client connects, prints `ready` and waits for a line. After `stall`, it enters the fence, prints
//! `stalled` and waits in the transaction. Otherwise it reads the next job, prints `read`, waits for
//! a line, commits the job and prints `wrote`. Then it does jobs, reconnecting after errors, until its
//! token is refused.

mod client;

use std::hash::{BuildHasher, RandomState};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use hustings::elector::FENCE_WAIT_MAX;
use rustix::process::Signal;

use super::server::{DIRECT, POOLED, Server, Session};
use super::server_with;
use crate::support::process::{child_running, current_test, find, this_binary};
use crate::support::waiting::poll;
use crate::{fence, fence_of, signal};

const DRIVERS: &[&str] = &["psycopg", "asyncpg", "tokio-postgres"];
const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../clients/python/src");
const FAILOVER_MAX: Duration = Duration::from_secs(5);

/// No unique key, so that only the fence keeps a job from being committed twice.
const JOBS: &str = "CREATE TABLE jobs (resource TEXT, job BIGINT, token BIGINT); \
    CREATE INDEX ON jobs (resource, job)";
const NEXT: &str = "SELECT coalesce(max(job), 0) + 1 FROM jobs WHERE resource = $1";
const INSERT: &str = "INSERT INTO jobs VALUES ($1, $2, $3) RETURNING job";

#[test]
#[ignore = "needs worker-python"]
fn the_python_package_has_the_same_default_wait_and_group_keys() {
    // Pairs of a Python expression and its expected value.
    let mut expected = vec![(
        "transaction.__wrapped__.__kwdefaults__['wait_max']".to_owned(),
        format!("{:?}", FENCE_WAIT_MAX.as_secs_f64()),
    )];
    let keys = ["main", "search", "a", "b"].map(|group| (group, fence_of(group, 1).group_key()));
    assert!(keys.iter().any(|(_, key)| *key < 0) && keys.iter().any(|(_, key)| *key > 0));
    for (group, key) in keys {
        expected.push((format!("group_key('planner', '{group}')"), key.to_string()));
    }

    let script = "import sys\n\
        from hustings.fence import transaction\n\
        from hustings._fence.identity import group_key\n\
        for expression in sys.argv[1:]: print(eval(expression), end='\\0')";
    let output = python(script)
        .env("HUSTINGS_FENCE", "1")
        .args(expected.iter().map(|it| &it.0))
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let printed = String::from_utf8(output.stdout).unwrap();
    let in_python: Vec<&str> = printed.split_terminator('\0').collect();
    assert_eq!(in_python, expected.iter().map(|it| it.1.as_str()).collect::<Vec<_>>());
}

fn python(script: &str) -> Command {
    let mut python = Command::new(find("worker-python"));
    python.env("PYTHONPATH", PACKAGE).args(["-c", script]);
    python
}

#[test]
#[ignore = "needs PostgreSQL, pgbouncer and worker-python"]
fn the_successor_of_a_frozen_leader_writes_in_time_and_repeats_no_job() {
    freeze_with_each_driver(1);
}

mod long {
    /// 204 freezes in all.
    #[test]
    #[ignore = "needs PostgreSQL, pgbouncer and worker-python"]
    fn leaders_freeze_at_random_moments() {
        super::freeze_with_each_driver(34);
    }
}

fn freeze_with_each_driver(freezes: u64) {
    if crate::support::process::is_child() {
        return client::lead().unwrap();
    }

    let mut server = server_with(JOBS);
    server.start_pooler();
    let server = &server;
    let test = &*current_test();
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
}

impl<'a> Leaders<'a> {
    fn new(server: &'a Server, test: &'a str, driver: &'a str, port: &'a str) -> Leaders<'a> {
        let resource = format!("{driver} {}", if port == POOLED { "pooled" } else { "direct" });
        Leaders { server, test, driver, port, resource }
    }

    /// Stalls the first leader inside its transaction, and then freezes `freezes` more at random
    /// times.
    fn freeze(&self, freezes: u64) {
        let mut stalled = self.start(1);
        let mut leader = self.start(2);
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

            assert_eq!(
                self.aggregate_jobs("count(*) - count(DISTINCT job)"),
                "0",
                "{}",
                self.resource
            );
            assert!(old.process.try_wait().unwrap().is_some_and(|status| status.success()));
        }

        // Writers in either language bind the resource to the same group.
        let bound =
            format!("SELECT group_key FROM raft_fence_group WHERE resource = '{}'", self.resource);
        assert_eq!(self.server.query(&bound), fence(1).group_key().to_string());

        waits.sort();
        let median = waits[waits.len() / 2];
        let longest = waits[waits.len() - 1];
        println!("{}: median {median:.2?}, longest {longest:.2?}", self.resource);
        assert!(longest < FAILOVER_MAX, "{}: {waits:.2?}", self.resource);
    }

    /// Runs a new leader's first job, and returns its duration without that of `after_read`.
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
        let done = || self.aggregate_jobs(&format!("count(*) FILTER (WHERE token = {token})"));
        let before = done();
        signal(&old.process, Signal::CONT);
        poll("the old leader exits or commits a job", || {
            (old.process.try_wait().unwrap().is_some() || done() != before).then_some(())
        });
    }

    fn aggregate_jobs(&self, aggregate: &str) -> String {
        let resource = &self.resource;
        self.server.query(&format!("SELECT {aggregate} FROM jobs WHERE resource = '{resource}'"))
    }

    fn start(&self, token: u64) -> Session {
        let mut client = if self.driver == "tokio-postgres" {
            child_running(&this_binary(), &[], self.test)
        } else {
            let mut python = python(include_str!("drivers/client.py"));
            python.arg(self.driver);
            python
        };

        // The Python drivers send other messages once they have cached a statement.
        let prepares = self.port == DIRECT && token.is_multiple_of(3);
        client.env("PGHOST", self.server.sockets()).envs([
            ("PGPORT", self.port),
            ("PGUSER", "app"),
            ("PGDATABASE", "postgres"),
            ("RESOURCE", &self.resource),
            ("HUSTINGS_CLUSTER", "planner"),
            ("RAFT_FENCE_GROUP", "main"),
            ("HUSTINGS_FENCE", &token.to_string()),
            ("PREPARES", &prepares.to_string()),
            ("NEXT", NEXT),
            ("INSERT", INSERT),
        ]);

        let mut session = Session::start(&mut client);
        // The test harness prints a few lines first.
        assert!((0..5).any(|_| session.read_line() == "ready"), "{} did not start", self.resource);
        session
    }
}
