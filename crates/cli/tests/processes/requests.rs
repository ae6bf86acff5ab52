//! A service that holds a guard for each whole answer, beside its jobs: deploys, a lost database, and
//! a `work_timeout`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::support::members::get;
use crate::support::process;
use crate::support::replicas::Service;
use crate::support::waiting::{PATIENCE, wait_for};

#[path = "../../../../tests/support/programs"]
mod programs {
    /// Shadows `std::format` in the program, so that it runs on free ports.
    macro_rules! format {
        ($($arguments:tt)*) => {
            crate::support::replicas::with_free_port(std::format!($($arguments)*))
        };
    }

    pub(super) mod redirecting;
}

const MEMBER_PORT: usize = 7320;
const WEB_PORT: usize = 7330;
const DATABASE: &str = "digests.txt";
/// The number of words in an answer of 8 s.
const WORDS: usize = 40;

/// Three processes of the service. Each reaches the shared database through a link of its own.
struct Site {
    service: Service,
    storage: tempfile::TempDir,
}

/// A complete answer.
#[derive(Debug, PartialEq)]
struct Answer {
    replica: usize,
    fence: String,
}

impl Site {
    /// Returns the site and its first answer. Returns `None` in a child, once the service has ended.
    fn start(variables: &[(&str, &str)]) -> Option<(Site, Answer)> {
        if process::is_child() {
            programs::redirecting::main().expect("the program succeeds");
            return None;
        }

        let storage = tempfile::tempdir().unwrap();
        std::fs::create_dir(storage.path().join("shared")).unwrap();
        let service = Service::start(&[MEMBER_PORT, WEB_PORT], |program| {
            let link = storage.path().join(program.get_args().next().expect("the replica"));
            std::os::unix::fs::symlink("shared", &link).unwrap();
            program.env("DATABASE", link.join(DATABASE)).envs(variables.iter().copied());
        });

        let site = Site { service, storage };
        let is_ready = |n| get(site.address(WEB_PORT, n), "/readyz").is_some_and(|it| it.0 == 200);
        wait_for("all to be ready", || (0..3).all(is_ready));
        let first = wait_for("the first answer", || site.ask(0));
        Some((site, first))
    }

    fn address(&self, first_port: usize, replica: usize) -> &str {
        &self.service.addresses[&(first_port + replica)]
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.storage.path().join(name)
    }

    /// Points a replica's link at another folder, in one step.
    fn mount(&self, replica: usize, folder: &str) {
        std::os::unix::fs::symlink(folder, self.path("new")).unwrap();
        std::fs::rename(self.path("new"), self.path(replica.to_string())).unwrap();
    }

    fn send(&self, replica: usize, words: usize) -> Option<TcpStream> {
        let mut stream = TcpStream::connect(self.address(WEB_PORT, replica)).ok()?;
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.write_all(format!("GET /answer/{words} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
        Some(stream)
    }

    /// Asks a replica for an empty answer, and follows its redirect. Returns `None` if refused.
    fn ask(&self, first: usize) -> Option<Answer> {
        let read = |replica| std::io::read_to_string(self.send(replica, 0)?).ok();
        let response = read(first)?;
        let is_named =
            |n: &usize| response.contains(&format!("://{}/", self.address(WEB_PORT, *n)));
        let (replica, response) = match (0..3).find(is_named) {
            Some(leader) => (leader, read(leader)?),
            None => (first, response),
        };

        let (_, fence) = response.split_once(" under fence ")?;
        Some(Answer { replica, fence: fence.trim().to_owned() })
    }

    /// Waits until a replica other than `leader` answers.
    fn successor_of(&self, leader: usize) -> Answer {
        wait_for("a successor", || self.ask((leader + 1) % 3).filter(|it| it.replica != leader))
    }

    /// Asks the leader for an answer, and returns what follows its first word.
    fn begin_answer(&self, leader: usize, words: usize) -> BufReader<TcpStream> {
        let mut answer = BufReader::new(self.send(leader, words).expect("it listens"));
        let has_begun = answer.by_ref().lines().any(|line| line.unwrap() == "data: word 1");
        assert!(has_begun, "the leader refused the request");
        answer
    }

    fn status(&self, replica: usize) -> Value {
        let (_, body) = get(self.address(MEMBER_PORT, replica), "/status").expect("it listens");
        serde_json::from_str(&body).unwrap()
    }

    /// Orders a run of the job `digest`, and waits until it has begun.
    fn begin_run(&self, leader: usize) {
        let mut program = Command::new(env!("CARGO_BIN_EXE_hustings"));
        program.args(["job", "run", self.address(MEMBER_PORT, leader), "digest"]);
        let output = program.output().unwrap();
        assert!(output.status.success(), "{output:?}");

        wait_for("the run to begin", || {
            let status = self.status(leader);
            let mut jobs = status["jobs"].as_array().into_iter().flatten();
            jobs.any(|job| job["name"] == "digest" && job["ordered"]["outcome"] == "running")
        });
    }

    /// Sends SIGTERM to the leader, and waits until its handover has begun.
    fn begin_deploy(&self, leader: usize) {
        self.service.terminate(leader);
        wait_for("the handover to begin", || self.probe(leader, "/ready") != Some(200));
    }

    fn probe(&self, replica: usize, path: &str) -> Option<u16> {
        Some(get(self.address(MEMBER_PORT, replica), path)?.0)
    }
}

#[track_caller]
fn assert_complete(answer: BufReader<TcpStream>) {
    let rest = std::io::read_to_string(answer).unwrap();
    assert_eq!(rest.matches("data: word ").count(), WORDS - 1, "{rest}");
    assert!(rest.contains("event: done"), "{rest}");
}

#[track_caller]
fn assert_cut_off(answer: BufReader<TcpStream>) {
    let rest = std::io::read_to_string(answer).unwrap();
    assert!(rest.contains("event: error") && !rest.contains("event: done"), "{rest}");
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
#[expect(clippy::print_stdout, reason = "a measurement")]
fn a_deploy_during_a_long_run_keeps_answering() {
    let variables = [("DIGEST_SECONDS", "18"), ("HUSTINGS_DRAIN_LIMIT", "1m")];
    let Some((mut site, first)) = Site::start(&variables) else { return };
    let (leader, follower) = (first.replica, (first.replica + 1) % 3);
    site.begin_run(leader);

    let began = Instant::now();
    site.begin_deploy(leader);
    let next = wait_for("the next answer", || site.ask(follower));
    let wait = began.elapsed();
    assert_eq!(site.probe(leader, "/leader"), Some(200));

    let (mut answered, mut longest_gap) = (Instant::now(), wait);
    wait_for("a successor", || {
        let Some(answer) = site.ask(follower) else { return false };
        longest_gap = longest_gap.max(answered.elapsed());
        answered = Instant::now();
        answer.replica != leader
    });
    println!("the next answer after SIGTERM: {wait:.2?}; the longest gap: {longest_gap:.2?}");

    assert_eq!(next, first);
    assert!(longest_gap < Duration::from_secs(3), "no answer for {longest_gap:?}");
    assert!(site.service.replicas[leader].wait_for_exit().success());
    let digests = std::fs::read_to_string(site.path("shared").join(DATABASE)).unwrap();
    assert!(digests.starts_with(&format!("a digest under fence {}\n", first.fence)), "{digests}");
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn an_answer_that_begins_in_a_handover_finishes_although_the_drain_limit_ends_the_run() {
    let Some((mut site, first)) = Site::start(&[("DIGEST_SECONDS", "3600")]) else { return };
    site.begin_run(first.replica);

    site.begin_deploy(first.replica);

    // The answer takes 6 s, and the default drain limit is 10 s.
    let rest = std::io::read_to_string(site.begin_answer(first.replica, 30)).unwrap();
    assert!(rest.contains(&format!("30 words under fence {}\n", first.fence)), "{rest}");
    assert!(site.service.replicas[first.replica].wait_for_exit().success());
    site.successor_of(first.replica);
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn a_leader_without_its_database_hands_over() {
    let Some((site, first)) = Site::start(&[]) else { return };
    let answer = site.begin_answer(first.replica, 200);

    site.mount(first.replica, "missing");

    let successor = site.successor_of(first.replica);
    assert_cut_off(answer);
    assert_eq!(wait_for("its redirect", || site.ask(first.replica)), successor);
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn a_leader_whose_database_hangs_hands_over() {
    let Some((site, first)) = Site::start(&[]) else { return };
    // Opening a named pipe blocks until it has a reader.
    std::fs::create_dir(site.path("hung")).unwrap();
    let made = Command::new("mkfifo").arg(site.path("hung").join(DATABASE)).status();
    assert!(made.unwrap().success());
    let answer = site.begin_answer(first.replica, 200);

    site.mount(first.replica, "hung");

    site.successor_of(first.replica);
    assert_cut_off(answer);
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn an_outage_of_the_database_pages_and_the_answers_resume_after_it() {
    let Some((site, first)) = Site::start(&[]) else { return };

    std::fs::rename(site.path("shared"), site.path("away")).unwrap();

    let is_paging = |n| site.status(n)["conditions"].to_string().contains("job_failing");
    wait_for("a page", || (0..3).any(is_paging));
    assert_eq!([0, 1, 2].map(|replica| site.ask(replica)), [None, None, None]);
    assert_eq!([0, 1, 2].map(|replica| site.probe(replica, "/leader")), [Some(503); 3]);

    std::fs::rename(site.path("away"), site.path("shared")).unwrap();
    let answer = wait_for("the answers to resume", || site.ask(0));
    assert_eq!(answer, first, "leadership has moved");
    assert_eq!(site.probe(answer.replica, "/leader"), Some(200));
    assert_complete(site.begin_answer(answer.replica, WORDS));
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn a_short_work_timeout_disturbs_neither_a_healthy_leader_nor_its_deploy() {
    let Some((mut site, first)) = Site::start(&[("HUSTINGS_WORK_TIMEOUT", "1s")]) else { return };
    let leader = first.replica;

    assert_complete(site.begin_answer(leader, WORDS));
    assert_eq!(site.ask(leader), Some(first));
    assert_eq!(site.status(leader)["conditions"], serde_json::json!([]));

    let answer = site.begin_answer(leader, WORDS);
    site.begin_deploy(leader);
    assert_complete(answer);
    assert!(site.service.replicas[leader].wait_for_exit().success());
    site.successor_of(leader);
}
