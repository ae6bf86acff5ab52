//! A running cluster of the released version is upgraded one member at a time.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use super::member::{NodeCluster, wait_for};

const MEMBERS: [&str; 3] = ["a", "b", "c"];

#[test]
#[ignore = "needs HUSTINGS_RELEASED, a build of the released version: see .ci/compatibility"]
fn a_released_cluster_is_upgraded_member_by_member() {
    let released = std::env::var_os("HUSTINGS_RELEASED").expect("run this by .ci/compatibility");
    let released = PathBuf::from(released);
    let tools = [released.join("hustings"), env!("CARGO_BIN_EXE_hustings").into()];
    let folder = tempfile::tempdir().expect("a folder");
    let journals = MEMBERS.map(|id| folder.path().join(id).display().to_string());
    let mut cluster = NodeCluster::untraced(&MEMBERS);
    for (id, journal) in MEMBERS.into_iter().zip(&journals) {
        cluster.start_program(&released.join("node"), id, &["--journal", journal]);
    }
    let mut fence = lead_in_turn(&cluster, &tools, 0);

    for (id, journal) in MEMBERS.into_iter().zip(&journals) {
        let disk =
            word_after(&cluster, id, "started (incarnation 1) on disk ").expect("its first start");
        stop(&mut cluster, id);
        wait_for("the other two to go on", || cluster.leader(&[id]));
        cluster.start_with(id, &["--journal", journal]);
        let reopened = wait_for("its second start", || {
            word_after(&cluster, id, "started (incarnation 2) on disk ")
        });
        assert_eq!(reopened, disk);
        wait_out_quarantine(&cluster, id);
        fence = lead_in_turn(&cluster, &tools, fence);
    }

    MEMBERS.into_iter().for_each(|id| stop(&mut cluster, id));
    let [a, b, c] = &journals;
    let verdict = run(&tools[1], &["check", a, b, c]).expect("the journals of both versions check");
    assert!(verdict.contains("  holds       S1") && !verdict.contains("violated"), "{verdict}");
}

/// Hands leadership round all members, by the old and the new CLI, and returns the last fence.
fn lead_in_turn(cluster: &NodeCluster, tools: &[PathBuf; 2], mut fence: u64) -> u64 {
    let first = wait_for("a leader", || cluster.leader(&[]));
    let successors = MEMBERS.into_iter().cycle().skip_while(|id| *id != first).skip(1);
    for (id, tool) in successors.zip(tools.iter().cycle()).take(2 * MEMBERS.len()) {
        let address = cluster.address(id);
        wait_for("every member to be ready", || {
            // `status` may exit with 1 until then.
            let (Ok(status) | Err(status)) = run(tool, &["status", address, "--json"]);
            (status.matches(r#""ready":true"#).count() == MEMBERS.len()).then_some(())
        });
        run(tool, &["transfer", address, "--to-member", id]).expect("a transfer");
        wait_for("the successor to work", || cluster.leader(&[]).filter(|leader| leader == id));
        let next = word_after(cluster, id, "fencing token ").and_then(|word| word.parse().ok());
        assert!(next > Some(fence), "fence {next:?} after {fence}");
        fence = next.expect("compared above");
    }
    fence
}

/// A restarted member refuses leadership for the time that it prints. No event marks the end of it.
fn wait_out_quarantine(cluster: &NodeCluster, id: &str) {
    let printed = word_after(cluster, id, "refuses votes for ").expect("a quarantine");
    let millis: f64 = printed.trim_end_matches("ms").parse().expect("milliseconds");
    let end = Instant::now() + Duration::from_secs_f64(millis / 1e3);
    wait_for("the quarantine to end", || (Instant::now() > end).then_some(()));
}

fn stop(cluster: &mut NodeCluster, id: &str) {
    cluster.terminate(id);
    assert!(cluster.wait_for_exit(id).success());
}

/// The word after the last time that a member printed `text`.
fn word_after(cluster: &NodeCluster, id: &str, text: &str) -> Option<String> {
    let word = |line: &String| Some(line.split_once(text)?.1.split([' ', ',']).next()?.to_owned());
    cluster.lines_after(id, 0).iter().rev().find_map(word)
}

fn run(tool: &Path, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(tool).args(arguments).output().expect("the CLI starts");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}
