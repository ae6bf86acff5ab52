//! The witness `c` moves to a new host with an empty disk, and its old process keeps running.

use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster, with_script};
use super::metrics::scrape;
use crate::support::members::get;
use crate::support::proxy::Proxies;
use crate::support::waiting::wait_for;

const NODES: [&str; 3] = ["a", "b", "c"];
/// The name of the process on the new host, and of its directory.
const NEW_C: &str = "c-new";
const SECOND_PROCESS: &str = "a second process runs under a member's name";

struct Move {
    cluster: RunCluster,
    proxies: Proxies,
}

impl Move {
    /// Returns when `a` leads, and `b` has been connected to the old `c` for some time.
    fn prepare() -> Move {
        let cluster = RunCluster::of(&["a", "b", "c", NEW_C]);
        let proxies = Proxies::between(&NODES.map(|node| (node, cluster.address(node).to_owned())));
        let mut it = Move { cluster, proxies };

        NODES.into_iter().for_each(|node| it.start(node));
        wait_for("a healthy cluster", || it.cluster.status_code("a") == Some(0));
        wait_for("a's work", || {
            it.cluster.admin("transfer", "a", &["--to-member", "a"]).output().unwrap();
            it.cluster.get("a", "/leader").0 == 200
        });
        it
    }

    fn start(&mut self, process: &str) {
        let node = &process[..1];
        let mut member = Command::new(HUSTINGS);
        member.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        member.args(["run", "--id", node, "--data", process]);
        member.args(["--listen", self.cluster.address(process)]);
        let peers = self.proxies.peers_of(node);
        member.args(peers.iter().map(|(to, at)| format!("--peer={to}={at}")));

        match process {
            "c" => member.arg("--witness"),
            NEW_C => member.args(["--witness", "--join"]),
            _ => with_script(&mut member, "work"),
        };
        member.current_dir(self.cluster.path(""));
        self.cluster.spawn(process, &mut member);
        self.cluster.wait_until_listening(process);
    }

    /// Starts the new process, and has the leader admit it. Open connections of `b` stay.
    fn move_c(&mut self, name_moves_for: &[&str]) {
        self.start(NEW_C);
        for node in name_moves_for {
            self.proxies.redirect(node, "c", self.cluster.address(NEW_C));
        }

        self.proxies.close("a", "c");
        wait_for("the admission", || self.cluster.get(NEW_C, "/ready").0 == 200);
    }

    fn wait_for_status(&self, text: &str) -> String {
        wait_for(text, || Some(self.cluster.status("a")).filter(|status| status.contains(text)))
    }

    fn wait_for_connections_to_c(&self, state: &str) {
        for node in ["a", "b"] {
            wait_for(state, || {
                self.cluster.get(node, "/status").1["members"][2]["connection"] == state
            });
        }
    }

    fn why(&self) -> String {
        let why = self.cluster.admin("why", "a", &[]).output().unwrap();
        let text = String::from_utf8_lossy(&why.stdout);
        Vec::from_iter(text.split_whitespace()).join(" ")
    }

    /// Kills the leader, and returns the time until `b` works.
    fn fail_over(&self) -> Duration {
        let killed_at = Instant::now();
        self.cluster.signal("a", Signal::KILL);
        wait_for("b's work", || {
            get(self.cluster.address("b"), "/leader").is_some_and(|(code, _)| code == 200)
        });
        killed_at.elapsed()
    }
}

#[test]
fn a_forgotten_process_is_named_and_does_not_stop_the_failover() {
    let mut it = Move::prepare();
    it.move_c(&["a", "b"]);

    // Nobody calls the old process any more, so it is no reason to stop a rollout.
    let status = it.wait_for_status(SECOND_PROCESS);
    assert!(status.contains("On c: stop the process that should not run"), "{status}");
    wait_for("a rollout to be allowed", || it.cluster.status_code("a") == Some(0));

    // It asks for pre-votes many times a second, and none of them may count as the member's own.
    for _ in 0..20 {
        let members = it.cluster.get("a", "/status").1["members"].clone();
        assert_eq!([&members[2]["disk"], &members[2]["role"]], ["good", "follower"], "{members}");
    }
    assert!(it.cluster.status("a").contains("spare 1"));
    assert_eq!(scrape(&it.cluster, "raft_members_can_vote"), Some(3.0));

    let why = it.why();
    assert!(why.contains("spare 1") && why.contains("a second process of c"), "{why}");

    it.fail_over();
}

/// The follower's earlier new connections have all led to the old process.
#[test]
#[ignore = "slow: .ci/faults runs it"]
#[expect(clippy::print_stdout, reason = "the time is a benchmark's figure")]
fn a_follower_that_reaches_only_the_old_process_is_no_spare_until_the_name_moves() {
    let mut it = Move::prepare();
    it.move_c(&["a"]);

    let status = it.wait_for_status("b to c: a second process answers");
    assert!(status.contains(SECOND_PROCESS) && status.contains("spare 0"), "{status}");
    assert_eq!(it.cluster.status_code("a"), Some(1));

    it.proxies.redirect("b", "c", it.cluster.address(NEW_C));
    let took = it.fail_over();
    println!("work resumed after {took:?}");
    assert!(took < Duration::from_secs(6), "{took:?}");
}

/// The witness wins every election, and its handovers fail, because `b` cannot get its vote.
#[test]
#[ignore = "slow: .ci/faults runs it"]
fn after_the_crash_the_follower_itself_names_the_second_process() {
    let mut it = Move::prepare();
    it.move_c(&["a"]);
    it.wait_for_status("b to c: a second process answers");

    it.cluster.kill("a");
    wait_for("its condition", || {
        it.cluster.get("b", "/status").1["conditions"].to_string().contains(SECOND_PROCESS)
    });

    it.proxies.redirect("b", "c", it.cluster.address(NEW_C));
    wait_for("b's work", || it.cluster.get("b", "/leader").0 == 200);
    assert!(!it.cluster.status("b").contains("Broken link from b to c"));
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn the_conditions_end_when_the_old_process_stops() {
    let mut it = Move::prepare();
    it.move_c(&["a"]);
    it.wait_for_status("b to c: a second process answers");

    it.proxies.redirect("b", "c", it.cluster.address(NEW_C));
    it.cluster.kill("c");
    assert!(it.wait_for_status("HEALTHY").contains("spare 1"));
}

/// The healthy twin: there is one process at a time, and its first disk returns.
#[test]
#[ignore = "slow: .ci/faults runs it"]
fn a_returning_disk_is_no_second_process_and_gets_few_connections() {
    let mut it = Move::prepare();
    it.cluster.kill("c");
    it.move_c(&["a", "b"]);

    it.cluster.kill(NEW_C);
    it.wait_for_connections_to_c("lost");
    it.start("c");
    ["a", "b"].iter().for_each(|node| it.proxies.redirect(node, "c", it.cluster.address("c")));

    // Until a handshake has ended, each request of `c` prompts another attempt.
    it.wait_for_connections_to_c("open");
    let count = |it: &Move| ["a", "b"].map(|node| it.proxies.connections(node, "c"));
    let before = count(&it);
    wait_for("the admission", || it.cluster.get("c", "/ready").0 == 200);
    it.wait_for_status("HEALTHY");

    // While the replaced disk answers, each asks for a new connection at most every 2 s.
    let after = count(&it);
    assert!(after[0] <= before[0] + 3 && after[1] <= before[1] + 3, "{before:?} {after:?}");
    assert!(!it.cluster.log("a").contains("second process"));
}
