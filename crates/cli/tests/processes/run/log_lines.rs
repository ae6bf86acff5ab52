//! The member's default log lines, and how `RUST_LOG` affects them.

use std::process::Command;

use rustix::process::Signal;

use super::cluster::{HUSTINGS, RunCluster, with_script};

#[test]
fn every_member_logs_its_start_and_each_leader_once() {
    let cluster = RunCluster::three(&[], "work");
    let first = cluster.settle();
    let second = cluster.move_to(if first.node == "a" { "b" } else { "a" });

    for node in ["a", "b", "c"] {
        for start in [&first, &second] {
            let line = format!("leader={:?} term={}\n", start.node, start.fence);
            cluster.wait_for_log(node, &line);
            assert_eq!(cluster.log(node).matches(&line).count(), 1);
        }
        assert_eq!(cluster.log(node).matches("the member started").count(), 1);
    }
}

#[test]
fn only_a_directive_for_hustings_removes_default_lines() {
    const LINES: [&str; 4] = ["has no effect", "the member started", "the leader changed", "DEBUG"];
    let default = &LINES[..3];

    for (filter, expected) in [
        ("", default),
        ("myapp=debug", default),
        ("error,myapp=debug", default),
        ("off", default),
        ("hustings_app=off", default),
        ("hustings::jobs=off", default),
        ("myapp=loud", default),
        ("hustings=debug", &LINES),
        ("hustings::election=debug", &LINES),
        ("info,hustings=warn", &LINES[..1]),
        ("hustings=off", &[]),
    ] {
        let mut cluster = RunCluster::of(&[]);
        let mut member = cluster.member(Command::new(HUSTINGS), "a");
        member.env("RUST_LOG", filter).arg("--kill-holder");
        cluster.spawn("a", with_script(&mut member, r#"note "filter=$RUST_LOG"; exec sleep 600"#));
        assert_eq!(cluster.note("filter", 0).text, format!("filter={filter}"));
        cluster.signal("a", Signal::TERM);
        assert_eq!(cluster.exit_code("a"), Some(0));

        let log = cluster.log("a");
        let found: Vec<_> = LINES.into_iter().filter(|line| log.contains(line)).collect();
        assert_eq!(found, expected, "RUST_LOG={filter}");
    }
}
