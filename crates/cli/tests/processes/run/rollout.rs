//! A release that cannot start under `--standby`, and the length of a shutdown.

use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::cluster::{RunCluster, with_signals};
use super::socket::Client;
use crate::support::waiting::wait_for;

#[test]
fn a_command_that_keeps_exiting_fails_every_gate_until_its_member_is_drained() {
    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    cluster.start("a", &[], "work");
    let mut broken = cluster.member(with_signals("--default-signal"), "b");
    cluster.spawn("b", broken.args(["--standby", "--", "sh", "-c", "exit 7"]));
    cluster.start("c", &["--witness"], "");
    cluster.note("start", 0);
    for node in ["a", "b", "c"] {
        wait_for("readiness", || cluster.get(node, "/ready").0 == 200);
    }
    wait_for("the condition", || cluster.status("a").contains("[command_failing] exit status 7"));

    assert_eq!(["a", "b", "c"].map(|node| cluster.get(node, "/ready/work").0), [200, 503, 200]);
    assert_eq!(cluster.get("b", "/ready/work").1["reason"], "command_exited");
    assert_eq!(cluster.get("b", "/status").1["work"]["command"]["last_exit"]["exit_status"], 7);
    assert_eq!(["a", "b", "c"].map(|node| cluster.status_code(node)), [Some(1); 3]);

    let text_of = |command, flags: &[&str]| {
        let output = cluster.admin(command, "a", flags).output().expect("it runs");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    wait_for("the leader to know", || {
        text_of("status", &["--alone"]).contains("b cannot take over")
    });
    let why = text_of("why", &[]);
    for expected in ["DEGRADED", "on b (last ended by exit status 7)", "roll this member back"] {
        assert!(why.contains(expected), "{why}");
    }

    assert!(cluster.admin("drain", "b", &[]).status().expect("it runs").success());
    assert_eq!(cluster.get("b", "/ready/work").0, 200);
    assert_eq!(cluster.status_code("a"), Some(0));

    assert!(cluster.admin("undrain", "b", &[]).status().expect("it runs").success());
    assert_eq!(cluster.get("b", "/ready/work").0, 503);
}

#[test]
fn after_a_second_signal_the_work_and_its_standby_command_share_one_drain_limit() {
    let script =
        "HUSTINGS_FENCE=0; trap 'sleep 0.2; note cleaned' TERM; note socket $HUSTINGS_SOCKET; work";
    // The holder is this process.
    let flags = ["--standby", "--drain-limit", "3s", "--kill-holder=false"];
    let mut cluster = RunCluster::single(&flags, script);
    let mut holder = Client::of(Path::new(&cluster.note("socket", 0).text["socket ".len()..]));
    holder.lead();

    // The work uses its whole limit, and the command never exits.
    let began = Instant::now();
    cluster.signal("a", Signal::TERM);
    wait_for("the end of the lease", || holder.ask("renew")["state"] == "idle");
    cluster.note("cleaned", 0);
    cluster.signal("a", Signal::TERM);
    assert_eq!(cluster.exit_code("a"), Some(0));

    assert!(began.elapsed() < Duration::from_secs(6), "it took two limits");
}

#[test]
fn the_command_learns_its_group_and_the_advertised_address() {
    let script = r#"note "env $RAFT_FENCE_GROUP [${RAFT_LEADER_ADDRESS-unset}]"; work"#;
    for (flags, expected) in [
        (&[][..], "env main []"),
        (&["--group", "mail", "--advertise", "web:80"], "env mail [web:80]"),
        (&["--group", "mail", "--schedule", "1s"], "env mail []"),
    ] {
        assert_eq!(RunCluster::single(flags, script).note("env", 0).text, expected);
    }
}
