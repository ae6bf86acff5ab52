//! Diagnostics that need no setup: log lines without telemetry, and conditions with their causes.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{ConditionKind, Elector, ElectorBuilder, PeerCause};
use hustings::event::{Alarm, Role};
use hustings::internal::TARGET;
use hustings::telemetry::Spans;
use hustings::transport::memory::MemoryNetwork;
use hustings::types::NodeId;
use tracing::Level;

use crate::support::electors::shipped;
use crate::support::log::{self, Line};
use crate::support::waiting::until;
use crate::support::{ports, virtual_time};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The lines of one member with that event name, or all of them if `name` is empty. Each test has its
/// own group.
fn logged(group: &str, node: &str, name: &str) -> Vec<Line> {
    log::lines(|line| {
        (line.target, line.field("group"), line.field("node")) == (TARGET, group, node)
            && (name.is_empty() || line.field("event") == name)
    })
}

fn timing() -> Timing {
    Timing::of(Duration::from_millis(100))
}

fn in_memory(network: &MemoryNetwork, group: &str, name: &str) -> ElectorBuilder {
    let transport = network.transport(&NodeId::new(name).expect("a name"));
    let builder = Elector::builder().cluster("conditions").group(group).node(name).members(NAMES);
    virtual_time::apply(builder).volatile().timing(timing()).transport(transport)
}

/// Waits for at least one such line, because lines are written on another thread.
async fn wait_for_lines(group: &str, node: &str, name: &str) -> Vec<Line> {
    until(name, || !logged(group, node, name).is_empty()).await;
    logged(group, node, name)
}

/// Logging is on by default, and enabling traces does not duplicate its lines.
#[tokio::test]
async fn lines_need_no_telemetry_and_are_written_once_with_it() {
    log::start();
    let network = MemoryNetwork::new(1);
    let plain = in_memory(&network, "lines", "a").start().await.expect("it starts");
    let traced =
        in_memory(&network, "lines", "b").telemetry(Spans::new()).start().await.expect("it starts");
    until("both know who leads", || {
        [&plain, &traced].iter().all(|elector| elector.view().leader.is_some())
    })
    .await;

    for node in ["a", "b"] {
        let started = wait_for_lines("lines", node, "raft.started").await;
        assert_eq!(started.len(), 1, "{started:?}");
        assert_eq!(started[0].level, Level::INFO);
        assert!(
            logged("lines", node, "raft.driver.paused").is_empty(),
            "nobody stands still before the start"
        );
    }

    plain.shutdown().await;
    traced.shutdown().await;
    assert_eq!(logged("lines", "a", "raft.stopped").len(), 1);
}

/// Two of three members stop. The survivor's warning gives the cause for each of them.
#[tokio::test]
async fn an_unreachable_quorum_logs_one_warning_and_few_other_lines() {
    log::start();
    let network = MemoryNetwork::new(2);
    let mut electors = Vec::new();
    for name in NAMES {
        electors.push(in_memory(&network, "quorum", name).start().await.expect("it starts"));
    }
    until("all know who leads", || electors.iter().all(|elector| elector.view().leader.is_some()))
        .await;
    until("one waits for work", || electors.iter().any(|elector| !elector.conditions().is_empty()))
        .await;

    for elector in &electors[1..] {
        elector.shutdown().await;
    }

    let a = &electors[0];
    let no_quorum =
        || a.conditions().into_iter().find(|condition| condition.kind == ConditionKind::NoQuorum);
    until("no quorum", || no_quorum().is_some()).await;
    let condition = no_quorum().expect("it lasts");
    assert_eq!(condition.peers.len(), 2, "{condition}");
    assert!(condition.peers.iter().all(|peer| peer.cause != PeerCause::Untried), "{condition}");

    // Only two campaigns are logged in full, and their lines may arrive late. A dozen would take
    // seventy lines.
    let campaigns = || logged("quorum", "a", "raft.election.started").len();
    let (before, lines) = (campaigns(), logged("quorum", "a", "").len());
    until("a dozen more campaigns", || campaigns() > before + 12).await;
    let later = logged("quorum", "a", "").split_off(lines);
    let info_or_above: Vec<_> = later.iter().filter(|line| line.level <= Level::INFO).collect();
    assert!(info_or_above.len() <= 18, "{info_or_above:#?}");

    let condition_lines = logged("quorum", "a", "raft.condition");
    let condition_lines: Vec<_> =
        condition_lines.iter().filter(|line| line.field("condition") == "no_quorum").collect();
    assert_eq!(
        condition_lines.iter().filter(|line| line.field("stage") == "began").count(),
        1,
        "{condition_lines:#?}"
    );
    assert_eq!(condition_lines[0].level, Level::WARN);
    assert!(
        condition_lines[0].field("message").contains("b: ")
            && condition_lines[0].field("message").contains("c: "),
        "{condition_lines:?}"
    );

    // One member returns, and the end of the condition is logged.
    let b = in_memory(&network, "quorum", "b").start().await.expect("it starts");
    until("the condition is over", || no_quorum().is_none()).await;
    until("that is said", || {
        let condition_lines = logged("quorum", "a", "raft.condition");
        condition_lines.iter().any(|line| {
            line.field("stage") == "ended"
                && line.field("condition") == "no_quorum"
                && line.level == Level::INFO
        })
    })
    .await;

    b.shutdown().await;
    a.shutdown().await;
}

#[tokio::test]
async fn missing_bootstrap_members_are_reported_with_address_and_cause() {
    log::start();
    let (own, closed_address) = (ports::free(), ports::free());
    let directory = tempfile::tempdir().expect("a directory");
    let a = Elector::builder()
        .cluster("conditions")
        .group("waits")
        .node("a")
        .listen(own.clone())
        .peers([
            ("a", own),
            ("b", closed_address.clone()),
            ("c", "no-such-host.invalid:7300".to_owned()),
        ])
        .insecure()
        .data_dir(directory.path())
        .timing(shipped())
        .start()
        .await
        .expect("it starts");

    let cause = |name: &str| {
        let waits = a
            .conditions()
            .into_iter()
            .find(|condition| condition.kind == ConditionKind::WaitsForMembers);
        waits?.peers.into_iter().find(|peer| peer.node.as_str() == name)
    };
    until("it waits", || cause("b").is_some()).await;
    let b = cause("b").expect("it lasts");
    assert_eq!(
        (b.address.as_deref(), &b.cause),
        (Some(closed_address.as_str()), &PeerCause::Refused)
    );

    // Name resolution can be slow, so the first log line may not have c's cause yet.
    until("the name is known not to resolve", || {
        cause("c").is_some_and(|c| c.cause == PeerCause::Unresolved)
    })
    .await;

    let condition_lines = wait_for_lines("waits", "a", "raft.condition").await;
    assert_eq!(
        (condition_lines[0].level, condition_lines[0].field("condition")),
        (Level::WARN, "waits_for_members")
    );
    assert!(
        condition_lines[0]
            .field("message")
            .contains(&format!("b ({closed_address}): connection refused")),
        "{condition_lines:?}"
    );

    a.shutdown().await;
}

/// Reads the page at run time, so that an edit of it rebuilds nothing.
fn conditions_page() -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/conditions.md");
    std::fs::read_to_string(path).expect("the page")
}

/// Removes the backticks, and replaces each `[text][label]` with its text.
fn plain_text(markdown: &str) -> String {
    let mut plain = String::new();
    let mut rest = markdown;
    while let Some((before, link)) = rest.split_once('[') {
        let (text, label) = link.split_once("][").expect("a link with a label");
        plain.extend([before, text]);
        rest = label.split_once(']').expect("the end of the label").1;
    }
    (plain + rest).replace('`', "")
}

#[test]
fn the_conditions_page_has_the_rating_and_the_remedy_of_each_condition() {
    let page = conditions_page();
    let mut listed = BTreeSet::new();
    for section in page.split("\n### ").skip(1) {
        let (code, text) = section.split_once("\n\n").expect("a text below the heading");
        let kind = ConditionKind::from_code(code).expect("a condition");
        assert!(listed.insert(code), "{code} is listed twice");

        let blocks = if kind.blocks_rollout() { "a" } else { "no" };
        let rating = format!("**{}.** blocks {blocks} rollout.", kind.severity().code());
        assert!(text.to_lowercase().starts_with(&rating), "{code} is rated {rating}");

        let remedy = text.lines().find_map(|line| line.strip_prefix("**Do:** "));
        assert_eq!(plain_text(remedy.expect("a remedy")), kind.advice(), "{code}");
    }

    let all: BTreeSet<&str> = ConditionKind::ALL.iter().map(|kind| kind.code()).collect();
    assert_eq!(listed, all);
}

#[test]
fn the_conditions_page_lists_exactly_the_alarms() {
    let page = conditions_page();
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` | "));
    let listed: BTreeSet<&str> = rows.map(|(code, _)| code).collect();

    let all: BTreeSet<&str> = Alarm::ALL.iter().map(|alarm| alarm.code()).collect();
    assert_eq!(listed, all);
}

/// A common mistake is to await `shutdown` without polling the work that it waits for. That gets a
/// warning, and a normal drain an info line.
#[tokio::test]
async fn a_shutdown_that_waits_for_work_logs_the_reason() {
    log::start();
    for polls in [false, true] {
        let group = if polls { "polled" } else { "unpolled" };
        let builder = in_memory(&MemoryNetwork::new(1), group, "a").members(["a"]);
        let elector = builder.start().await.expect("it starts");
        let begun = tokio::sync::Notify::new();
        let mut work = Box::pin(elector.while_leader(|_| {
            begun.notify_one();
            std::future::pending()
        }));
        tokio::select! { _ = &mut work => panic!("it has no end"), () = begun.notified() => {} }

        let reason_logged = async {
            until("it says why", || {
                let lines = logged(group, "a", "");
                let (level, why) = if polls {
                    (Level::INFO, "draining")
                } else {
                    (Level::WARN, "is not being polled")
                };
                lines.iter().any(|line| line.level == level && line.field("message").contains(why))
            })
            .await;
        };

        tokio::select! {
            () = reason_logged => {}
            () = elector.shutdown() => panic!("it waits for the work"),
            _ = &mut work, if polls => panic!("it has no end"),
        }
    }
}

/// A drain warns only if it drops the work. An error from `sleep` is an orderly end.
#[tokio::test]
async fn only_a_drain_that_drops_work_warns() {
    log::start();
    for (group, job_ms) in [("finishes", 1500), ("overruns", 3_600_000)] {
        let builder = in_memory(&MemoryNetwork::new(1), group, "a").members(["a"]);
        let builder = builder.timing(virtual_time::timing()).drain_limit(Duration::from_secs(3));
        let (elector, begun) =
            (builder.start().await.expect("it starts"), tokio::sync::Notify::new());
        let work = async |lead: hustings::elector::Leadership| loop {
            begun.notify_one();
            tokio::time::sleep(Duration::from_millis(job_ms)).await;
            lead.sleep(Duration::from_mins(1)).await?;
        };

        elector.while_leader_until(begun.notified(), work).await.expect("an orderly end");

        let lines = logged(group, "a", "");
        let warnings =
            lines.iter().filter(|line| line.level <= Level::WARN).map(|line| line.field("message"));
        let warnings: Vec<_> =
            warnings.filter(|text| text.contains("work") || text.contains("drain")).collect();
        match group {
            "finishes" => assert!(warnings.is_empty(), "{warnings:?}"),
            _ => assert_matches!(warnings[..], [text] if text.contains("drain_limit of 3")),
        }
    }

    let is_failure = |line: &Line| line.target == TARGET && line.field("error") == "shutting_down";
    assert!(log::lines(is_failure).is_empty());
}

/// A dropped leader may not notify its peers before the process exits.
#[tokio::test]
async fn dropping_a_leader_without_shutdown_logs_the_lease_wait() {
    log::start();
    for shuts_down in [true, false] {
        let group = if shuts_down { "left" } else { "dropped" };
        let builder = in_memory(&MemoryNetwork::new(1), group, "a").members(["a"]);
        let elector = builder.start().await.expect("it starts");
        until("it leads", || elector.view().role == Role::Leader).await;

        if shuts_down {
            elector.shutdown().await;
        }
        drop(elector);
    }

    // One thread writes these lines in order, so a line for the first group would be there by now.
    let is_logged = |group| {
        let lines = logged(group, "a", "");
        lines.iter().any(|line| line.field("message").contains("wait for the lease to expire"))
    };
    until("the line is logged", || is_logged("dropped")).await;
    assert!(!is_logged("left"));
}
