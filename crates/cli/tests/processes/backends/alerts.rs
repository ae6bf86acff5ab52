//! Tests which alerts fire when members are killed and restarted under a real Prometheus.
//!
//! The number passed to `Prometheus::start` and `Prometheus::scraping` is a factor that divides all
//! durations in the shipped rules, so that alerts fire sooner.

mod pages;
mod promtool;
mod table;

use std::fs;

use super::MEMBERS;
use crate::processes::member::{NodeCluster, wait_for};
use crate::support::backends::program::config;
use crate::support::backends::prometheus::Prometheus;

fn start(prometheus: &Prometheus) -> NodeCluster {
    let mut cluster = NodeCluster::untraced(&MEMBERS).with_short_lease();
    cluster.set("OTEL_TRACES_EXPORTER", "none");
    cluster.report_to(prometheus);

    for id in MEMBERS {
        cluster.start(id);
    }
    cluster
}

/// A leader is killed, and then each member is restarted in turn.
#[test]
#[ignore = "needs prometheus"]
fn failovers_and_a_rolling_restart_page_nobody() {
    restart_all(&Prometheus::start(10));
}

#[test]
#[ignore = "needs prometheus"]
fn failovers_and_a_rolling_restart_of_scraped_members_page_nobody() {
    restart_all(&Prometheus::scraping(10, &MEMBERS));
}

/// Each restart in turn changes the `service.instance.id`, as that of a pod does.
fn restart_all(prometheus: &Prometheus) {
    let mut cluster = start(prometheus);
    let wait_for_full_contact = |cluster: &NodeCluster| {
        let leader = wait_for("a leader", || cluster.leader(&[]));
        // A new leader counts all members as in contact at first, so check their output too.
        let knows_leader = |id: &str| cluster.has_printed(id, "leader ");
        wait_for("its followers", || MEMBERS.into_iter().all(knows_leader).then_some(()));
        let of_leader = format!("raft_members_in_contact{{raft_node_id=\"{leader}\"}} == 3");
        wait_for("a leader that hears everybody", || prometheus.answer(&of_leader));
        leader
    };

    let killed = wait_for_full_contact(&cluster);
    cluster.kill(&killed);
    wait_for("another leader", || cluster.leader(&[&killed]));
    cluster.start(&killed);

    for id in MEMBERS {
        wait_for_full_contact(&cluster);
        cluster.terminate(id);
        cluster.wait_for_exit(id);

        let last = |role: &str| {
            let of_member =
                format!("raft_node_status{{raft_node_id=\"{id}\", raft_role=\"{role}\"}}");
            prometheus.answer(&of_member).map(|values| values[0])
        };
        // A scraped member's series end with it. One that pushes sends a last sample.
        wait_for("its series to end, or its last word to be that it stopped", || match prometheus
            .target(id)
        {
            Some(_) => last("leader").is_none().then_some(()),
            None => (last("stopped") == Some(1.0) && last("leader") == Some(0.0)).then_some(()),
        });

        cluster.set("OTEL_RESOURCE_ATTRIBUTES", format!("service.instance.id={id}-restarted"));
        cluster.start(id);
    }
    wait_for_full_contact(&cluster);

    wait_for("the rules to be asked", || prometheus.answer("count(raft:leads) == 1"));
    prometheus.assert_no_rule_failed();
    let pages = "count by (alertname) (count_over_time(ALERTS{severity=\"page\", alertstate=\"firing\"}[10m]))";
    assert!(prometheus.has_no_series(pages), "somebody was paged for nothing");
}

/// Kills a follower, the leader and the last member. `RaftNoLeader` must outlast their series.
#[test]
#[ignore = "needs prometheus"]
fn an_outage_alerts_even_when_all_members_are_down() {
    // With a higher factor, a sample that a busy machine delays could reset a pending alert.
    kill_all(&Prometheus::start(10));
}

#[test]
#[ignore = "needs prometheus"]
fn an_outage_of_scraped_members_alerts_even_when_all_are_down() {
    kill_all(&Prometheus::scraping(10, &MEMBERS));
}

fn kill_all(prometheus: &Prometheus) {
    let mut cluster = start(prometheus);
    let leader = wait_for("a leader", || cluster.leader(&[]));
    wait_for("its work to run", || prometheus.answer("raft_work_running == 1"));
    let mut followers = MEMBERS.into_iter().filter(|id| *id != leader);
    let (first, last) = (followers.next().expect("one"), followers.next().expect("another"));

    cluster.kill(first);
    prometheus.wait_for_alert("RaftMemberSilent", "demo");
    prometheus.wait_for_alert("RaftNoSpare", "demo");

    cluster.kill(&leader);
    prometheus.wait_for_alert("RaftNoLeader", "demo");
    prometheus.wait_for_alert("RaftElectionsFail", "demo");
    prometheus.wait_for_alert("RaftLeaderlessBudget", "demo");

    cluster.kill(last);
    wait_for("their last values to be forgotten", || {
        prometheus.has_no_series("raft_node_term").then_some(())
    });
    let no_leader = r#"ALERTS{alertname="RaftNoLeader", alertstate="firing"}"#;
    assert!(prometheus.answer(no_leader).is_some(), "nobody is left to say so");
    prometheus.assert_no_rule_failed();
}

#[test]
fn every_alert_links_to_its_runbook_section() {
    let rules = fs::read_to_string(config("rules.yaml")).expect("the rules");
    let guide = fs::read_to_string(config("../../docs/alerts.md")).expect("the guide");
    let alerts: Vec<&str> =
        rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    let headings = guide.lines().filter_map(|line| line.strip_prefix("## "));
    let sections: Vec<&str> = headings.filter(|heading| !heading.contains(' ')).collect();
    assert_eq!(sections, alerts);

    for alert in alerts {
        let address = format!("runbook: docs/alerts.md#{}\n", alert.to_lowercase());
        assert!(rules.contains(&address), "{alert}");
    }
}
