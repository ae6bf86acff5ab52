//! The command-line tool as users run it: its output and its exit status.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use hustings::Elector;
use hustings::record::{HardState, Member, Record, RecordId};
use hustings::storage::FileStorage;
use hustings::storage::Storage;
use hustings::types::{ClusterId, DiskId, GroupId, NodeId, Term};

use crate::support::electors::shipped;
use crate::support::ports;
use crate::support::site::{ready, stop};
use crate::support::waiting::until_told;

fn hustings(arguments: &[&str], directory: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hustings"));
    command
        .env_remove("HUSTINGS_PEERS")
        .args(arguments)
        .current_dir(directory)
        .stdin(Stdio::null())
        .output()
        .expect("the tool runs")
}

/// Runs the CLI in a new directory. Returns its exit code, standard output and standard error.
pub(super) fn run(arguments: &[&str]) -> (i32, String, String) {
    let directory = tempfile::tempdir().expect("a directory");
    code_and_output(&hustings(arguments, directory.path()))
}

pub(super) fn code_and_output(output: &Output) -> (i32, String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code().unwrap_or(-1), text(&output.stdout), text(&output.stderr))
}

fn write_story(directory: &Path, text: &str) -> PathBuf {
    let file = directory.join("s.txt");
    std::fs::write(&file, text).expect("a story");
    file
}

/// Runs a story with that text and these flags. Returns status, output, errors, and the file's text
/// afterwards.
fn run_story(text: &str, flags: &[&str]) -> (i32, String, String, String) {
    let directory = tempfile::tempdir().expect("a directory");
    let file = write_story(directory.path(), text);
    let (status, out, err) =
        code_and_output(&hustings(&[&["sim", "run", "s.txt"], flags].concat(), directory.path()));
    (status, out, err, std::fs::read_to_string(file).expect("the story"))
}

const PASSING_STORY: &str =
    "nodes a b c\nsettings\nstart a b c\nrun until leader\nexpect changes = 1\n";

#[test]
fn a_passing_story_prints_its_events_and_exits_with_0() {
    let (status, out, err, file) = run_story(PASSING_STORY, &[]);
    assert_eq!((status, err.as_str()), (0, ""));
    assert!(out.contains("| ") && out.contains("elected leader of T1"), "{out}");
    assert_eq!(file, PASSING_STORY, "the file is left alone");
    assert_eq!(run_story(PASSING_STORY, &["--quiet"]).1, "");
}

#[test]
fn a_story_is_rewritten_on_demand_and_then_compared() {
    let (status, out, _, file) = run_story(PASSING_STORY, &["--rewrite"]);
    assert_eq!((status, &out), (0, &file));
    assert_eq!(run_story(&file, &[]).0, 0);

    let forged = file.replacen("elected leader", "anointed leader", 1);
    let (status, _, err, kept) = run_story(&forged, &[]);
    assert_eq!(status, 1);
    assert!(
        err.contains("the output differs") && err.contains("- |") && err.contains("anointed"),
        "{err}"
    );
    assert_eq!(kept, forged);
}

#[test]
fn an_expectation_that_is_not_met_names_its_line() {
    let (status, _, err, _) = run_story("nodes a b c\nstart a\nrun 1s\nexpect leader a\n", &[]);
    assert_eq!(status, 1);
    assert_eq!(err.trim_end(), "s.txt: line 4: expected leader a, seen: leader none");
}

#[test]
fn a_syntax_error_in_a_story_shows_its_line_and_column() {
    let (status, out, err, _) = run_story("nodes a b\n  start x\n", &[]);
    assert_eq!((status, out.as_str()), (2, ""));
    assert_eq!(
        err,
        "s.txt:2:9: expected a node of a b, found x\n  |\n2 |   start x\n  |         ^\n"
    );
}

#[test]
fn the_caret_points_at_the_invalid_word() {
    let (_, _, err, _) = run_story("nodes a b\n\ncut a ->\tzoë # why", &[]);
    let expected = "s.txt:3:10: expected a node of a b, found zoë\n  |\n3 | cut a ->\tzoë # why\n  |         \t^^^\n";
    assert_eq!(err, expected);
}

#[test]
fn the_caret_points_at_the_end_of_an_incomplete_line() {
    let (_, _, err, _) = run_story("nodes a b\nrun", &[]);
    assert!(err.ends_with("2 | run\n  |    ^\n"), "{err}");
}

#[test]
fn a_story_without_commands_does_not_pass() {
    for text in ["", "# nodes a b\n\n"] {
        let (status, _, err, _) = run_story(text, &[]);
        assert!(status == 2 && err.contains("has no commands"), "{err}");
    }
}

#[test]
fn a_missing_story_file_is_named_in_the_error() {
    let (status, _, err) = run(&["sim", "run", "nowhere.txt"]);
    assert_eq!(status, 2);
    assert!(err.starts_with("nowhere.txt: "), "{err}");
}

#[test]
fn a_story_of_this_repository_passes() {
    let root = crate::support::root();
    let output = hustings(&["sim", "run", "--quiet", "tests/stories/scenario_24_chain.txt"], root);
    assert_eq!(code_and_output(&output), (0, String::new(), String::new()));
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn sim_hunt_prints_its_totals() {
    let (status, out, err) = run(&["sim", "hunt", "--seeds", "0..12", "--jobs", "2"]);
    assert_eq!((status, err.as_str()), (0, ""), "{out}");
    for words in ["12  seeds", "steps", "elections", "exclusive terms", "p50", "verdict: holds"] {
        assert!(out.contains(words), "{words}: {out}");
    }
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn sim_hunt_runs_with_each_net_option() {
    for net in ["swarm", "promises", "disks", "volatile", "losses", "leases"] {
        assert_eq!(run(&["sim", "hunt", "--seeds", "5", "--net", net]).0, 0, "{net}");
    }
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn sim_graph_prints_its_cases_and_a_verdict() {
    let (status, out, _) = run(&["sim", "graph", "--nodes", "3", "--jobs", "2"]);
    assert_eq!(status, 0, "{out}");
    for words in [
        "8 undirected graphs of 3 nodes, 96 cases",
        "84  cases with a quorum-connected node",
        "verdict: holds",
    ] {
        assert!(out.contains(words), "{words}: {out}");
    }

    let (status, out, _) = run(&["sim", "graph", "--nodes", "5", "--sample", "50"]);
    assert!(status == 0 && out.contains("50 cases"), "{out}");

    let (status, out, _) = run(&["sim", "graph", "--nodes", "3", "--directed", "--case", "518"]);
    assert!(status == 0 && out.starts_with("a->b a->c b-c, a led, stale: c, seed 518\n"), "{out}");
}

/// The samples are the journals of a real run.
#[test]
fn check_and_who_report_on_recorded_elections() {
    let sample = |node| {
        format!("{}/../trace/tests/trace/samples/{node}.journal.gz", env!("CARGO_MANIFEST_DIR"))
    };
    let [a, b, c] = ["a", "b", "c"].map(sample);
    let (status, out, err) = run(&["check", "--strict", &a, &b, &c]);
    assert_eq!((status, err.as_str()), (0, ""), "{out}");
    assert!(out.contains("holds       S1  a term has at most one leader (3 terms)"), "{out}");

    let (status, out, _) = run(&["check", &b]);
    assert!(status == 2 && out.contains("missing: events of a, in T3"), "{out}");

    let (status, out, _) = run(&["check", "nowhere"]);
    assert!(status == 2 && out.contains("nowhere: cannot be opened"), "{out}");

    let (status, out, _) = run(&["who", "--term", "3", &a, &b, &c]);
    assert!(status == 0 && out.starts_with("demo/main T3: b leads by 3 of 3 votes"), "{out}");
    assert_eq!(run(&["who", "--term", "9", &a]).0, 2);

    // Without a term, it shows the newest election, in whichever order the files are read.
    assert_eq!(run(&["who", &a, &b, &c]).1, out);
    assert_eq!(run(&["who", &c, &b, &a]).1.lines().next(), out.lines().next());
}

/// The sample is the trace of a task whose leader was killed.
#[test]
fn request_costs_and_graph_report_on_a_recorded_task() {
    let sample =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../trace/tests/trace/samples/delegation.json.gz");
    let (status, out, err) = run(&["request", sample]);
    assert_eq!((status, &*err), (0, ""), "{out}");
    assert!(out.contains("resumed by another leader") && out.contains("\nTrace: "), "{out}");

    let task = out.split(',').next().expect("its name");
    assert_eq!(run(&["request", task, sample]).1, out);
    let (status, _, err) = run(&["request", "trip-none", sample]);
    assert_eq!((status, err.contains("no task trip-none")), (2, true), "{err}");

    for (arguments, expected) in [
        (&["costs", sample][..], "0.001760 EUR"),
        (&["costs", "--by", "leader", sample], "agents/main/"),
        (
            &["graph", sample],
            "single points of failure: researcher, small were part of all 2 requests",
        ),
        (&["graph", "--format", "mermaid", sample], "flowchart LR"),
        (&["graph", "--format", "dot", sample], "digraph agents"),
    ] {
        let (status, out, err) = run(arguments);
        assert!(status == 0 && out.contains(expected), "{arguments:?}: {out}{err}");
    }

    let elections =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../trace/tests/trace/samples/a.journal.gz");
    let (status, _, err) = run(&["graph", elections]);
    assert_eq!((status, err.contains("OpenInference")), (2, true), "{err}");
}

#[test]
fn an_invalid_argument_is_named_and_exits_with_2() {
    for (arguments, culprit) in [
        (&["sim", "hunt", "--seeds", "9..2"][..], "9..2"),
        (&["sim", "hunt", "--seeds", "few"], "few"),
        (&["sim", "hunt"], "--seeds"),
        (&["sim", "hunt", "--seeds", "1", "--net", "fish"], "fish"),
        (&["sim", "hunt", "--seeds", "1", "--jobs", "0"], "--jobs"),
        (&["sim", "graph", "--nodes", "9"], "--nodes"),
        (&["sim", "graph", "--nodes", "6", "--directed"], "--nodes 6"),
        (&["sim", "graph", "--nodes", "3", "--case", "96"], "--case 96"),
        (&["sim", "graph", "--sample", "0"], "--sample"),
        (&["sim", "run"], "<SCENARIO>"),
        (&["sim", "rum"], "rum"),
        (&["disk", "recover", "a", "--fence-floor", "few"], "few"),
        (&["--vote"], "--vote"),
    ] {
        let (status, out, err) = run(arguments);
        assert_eq!((status, out.as_str()), (2, ""), "{arguments:?}: {err}");
        assert!(err.contains(culprit), "{arguments:?}: {err}");
    }
}

/// The disk of member `a` of `a b c`, stopped at term 41.
fn disk(directory: &Path) -> FileStorage {
    let node = |name: &str| NodeId::new(name).expect("a name");
    let member = |(name, disk)| Member { node: node(name), disk: DiskId(disk), voter: true };
    let members = [("a", 7), ("b", 8), ("c", 9)].map(member).to_vec();
    let id = RecordId { term: Term(41), index: 17 };
    let record = Record { id, parent: RecordId::default(), members, proclaimed: "here".into() };
    let blank = HardState::new(DiskId(7), Duration::from_millis(150));
    let voted_for = Some(node("b"));
    let state = HardState {
        term: Term(41),
        votes_above: Some(Term(0)),
        record: Some(record.into()),
        voted_for,
        ..blank
    };
    let cluster = ClusterId::new("planner").expect("a name");
    let mut storage = FileStorage::open(directory, &cluster, &node("a")).expect("a sound disk");
    storage.save(&[(GroupId::default(), state)]).expect("a sound disk");
    storage
}

#[test]
fn disk_show_reads_a_directory_that_is_in_use() {
    let directory = tempfile::tempdir().expect("a directory");
    let open_storage = disk(&directory.path().join("a"));
    let show = || code_and_output(&hustings(&["disk", "show", "a"], directory.path()));
    let (status, out, err) = show();
    assert_eq!((status, err.as_str()), (0, ""));
    for words in [
        "a: in use by a process",
        "node a, group main of cluster planner",
        "41, voted for b",
        "term 41, index 17",
        "c on",
    ] {
        assert!(out.contains(words), "{words}: {out}");
    }

    let json = hustings(&["disk", "show", "a", "--json"], directory.path()).stdout;
    let json: serde_json::Value = serde_json::from_slice(&json).expect("JSON");
    let group = &json["groups"][0];
    assert!(json["in_use"] == true && group["term"] == 41 && group["voted_for"] == "b", "{json}");
    assert_eq!(group["record"]["members"][2]["disk"], format!("{:032}", 9));

    drop(open_storage);
    assert!(show().1.starts_with("a: not in use"));
    let (status, _, err) = code_and_output(&hustings(&["disk", "show", "."], directory.path()));
    assert!(status == 1 && err.contains(". holds no state of any member"), "{err}");
    let (status, _, err) = code_and_output(&hustings(&["disk", "show", "b"], directory.path()));
    assert!(status == 1 && err.contains("cannot read b"), "{err}");
}

/// It prints the change, writes it only with `--yes`, and never under a running member.
#[test]
fn disk_recover_writes_only_with_yes_and_to_an_unused_directory() {
    let directory = tempfile::tempdir().expect("a directory");
    let open_storage = disk(&directory.path().join("a"));

    let recover = |flags: &[&str]| {
        code_and_output(&hustings(&[&["disk", "recover", "a"], flags].concat(), directory.path()))
    };
    let file = || std::fs::read(directory.path().join("a/group-main.state")).expect("the state");
    let before = file();

    let (status, out, err) = recover(&["--yes"]);
    assert!(
        status == 1 && out.is_empty() && err.contains("in use by another process"),
        "{out}{err}"
    );

    drop(open_storage);
    let (status, out, _) = recover(&[]);
    assert_eq!(status, 1);
    for words in [
        "a becomes the only member of group main",
        "41 => 97000000",
        "b, c",
        "Recover ONE member only",
        "Nothing was written",
    ] {
        assert!(out.contains(words), "{words}: {out}");
    }
    assert_eq!(file(), before);

    let (status, out, err) = recover(&["--fence-floor", "100000000", "--yes"]);
    assert!(status == 0 && out.contains("41 => 348000000") && out.contains("Done"), "{out}{err}");
    assert!(out.contains("ONE member only") && out.contains("a new data directory"), "{out}");
    let (_, out, _) = code_and_output(&hustings(&["disk", "show", "a"], directory.path()));
    assert!(
        out.contains("term     348000000, no vote cast") && out.matches("member ").count() == 1,
        "{out}"
    );
}

#[test]
fn a_recovery_reports_as_json_whether_it_was_written() {
    let directory = tempfile::tempdir().expect("a directory");
    drop(disk(&directory.path().join("a")));
    let json = |arguments: &[&str]| {
        let (status, out, _) = code_and_output(&hustings(
            &[&["disk"], arguments, &["a", "--json"]].concat(),
            directory.path(),
        ));
        (status, serde_json::from_str::<serde_json::Value>(&out).expect("JSON"))
    };
    for (arguments, exit, term) in
        [(&["recover"][..], 1, 41), (&["recover", "--yes"], 0, 97_000_000)]
    {
        let (status, report) = json(arguments);
        assert!(status == exit && report["written"] == (exit == 0), "{report}");
        assert_eq!(report["changes"][0]["removed"], serde_json::json!(["b", "c"]));
        assert_eq!(json(&["show"]).1["groups"][0]["term"], term);
    }
}

#[test]
fn recovery_names_the_groups_that_it_skips() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut storage = disk(&directory.path().join("a"));
    let good = storage.load(&GroupId::default()).expect("a sound disk").expect("a state");
    let blank = HardState::new(DiskId(7), Duration::from_millis(150));
    let states = [("job", good), ("new", blank)];
    let states = states.map(|(name, state)| (GroupId::new(name).expect("a name"), state));
    storage.save(&states).expect("a sound disk");
    drop(storage);

    let recover = |flags: &[&str]| {
        code_and_output(&hustings(
            &[&["disk", "recover", "a", "--yes"], flags].concat(),
            directory.path(),
        ))
    };

    let (status, out, err) = recover(&["--group", "job", "--group", "new"]);
    assert!(status == 1 && out.is_empty() && err.contains("new/a holds no record"), "{out}{err}");

    let (status, out, err) = recover(&["--group", "job"]);
    assert!(status == 0 && out.contains("of group job\n  term 41 =>"), "{out}{err}");
    assert!(out.contains("group main is skipped") && out.contains("Keep their"), "{out}");

    let (status, out, err) = recover(&[]);
    assert!(status == 0 && out.contains("of group main\n  term 41 =>"), "{out}{err}");
    assert!(out.contains("group new is skipped: this member holds no record"), "{out}");
}

// Commands against running members.

/// Starts three members, and returns them with their addresses once they are ready.
async fn members() -> (Vec<Elector>, Vec<String>) {
    let addresses = [(); 3].map(|()| ports::free());
    let peers = ["n0", "n1", "n2"].into_iter().zip(addresses.clone());
    let mut electors = Vec::new();
    for (node, address) in peers.clone() {
        let builder = Elector::builder().cluster("planner").node(node).listen(address).volatile();
        let builder = builder.timing(shipped());
        let elector = builder.peers(peers.clone()).start().await.expect("it starts");
        electors.push(elector);
    }
    ready(&electors).await;
    (electors, addresses.into())
}

/// Like [`run`], but does not block the runtime, which may have to serve the command's requests.
pub(super) async fn ask(arguments: &[&str]) -> (i32, String, String) {
    let arguments: Vec<String> = arguments.iter().map(|argument| (*argument).to_owned()).collect();
    let asked = tokio::task::spawn_blocking(move || {
        run(&arguments.iter().map(String::as_str).collect::<Vec<_>>())
    });
    asked.await.expect("no panic")
}

#[tokio::test]
async fn status_shows_the_leader_and_unreachable_members() {
    let (electors, addresses) = members().await;
    // A leader without work is reported as idle after a while, so start work on every member.
    let work = electors.iter().cloned().map(|elector| {
        tokio::spawn(async move {
            elector
                .while_leader(async |lead| {
                    lead.lost().await;
                    Ok(())
                })
                .await
        })
    });
    let work: Vec<_> = work.collect();

    let (status, out, err) = ask(&["transfer", &addresses[0], "--to-member", "n1"]).await;
    if electors[1].view().leader.is_none_or(|leader| leader.as_str() != "n1") {
        panic!("{status}: {out}{err}");
    }

    // The former leader may not have heard of its successor yet.
    let status = async || Some(ask(&["status", &addresses[2]]).await).filter(|it| it.0 == 0);
    let (_, out, err) = until_told("status to exit with 0", status).await;
    assert_eq!(err, "");
    assert!(out.starts_with("planner/main: n1 leads term "), "{out}");
    assert!(out.contains("\n  heartbeats every "), "{out}");
    assert!(out.contains("won 2 of 3") || out.contains("won 3 of 3"), "{out}");
    for (node, address) in ["n0", "n1", "n2"].iter().zip(&addresses) {
        let row = out.lines().find(|line| line.trim_start().starts_with(node)).expect("a row");
        assert!(row.contains(address) && row.contains("yes"), "{row}");
    }

    let (_, json, _) = ask(&["status", &addresses[2], "--json"]).await;
    assert_eq!(json.lines().filter(|line| line.contains(r#""leader":"n1""#)).count(), 3, "{json}");

    electors[0].shutdown().await;
    let (status, out, _) = ask(&["status", &addresses[2]]).await;
    assert_eq!(status, 1, "{out}");
    let row = out.lines().find(|line| line.trim_start().starts_with("n0")).expect("a row");
    assert!(row.ends_with("does not answer: connection refused"), "{row}");

    stop(&electors[1..]).await;
    for work in work {
        let _ = work.await.expect("no panic");
    }

    let (status, out, err) = ask(&["resign", &addresses[2]]).await;
    assert_eq!((status, out.as_str()), (1, ""));
    assert_eq!(err, format!("error: {}: connection refused\n", addresses[2]));
}

#[test]
fn an_address_without_a_port_is_explained() {
    let (status, out, _) = run(&["status", "planner-0"]);
    assert_eq!(status, 1);
    assert!(out.contains("planner-0 is not an address: a port is missing"), "{out}");
}

#[tokio::test]
async fn watch_prints_each_change() {
    watch(&[], "planner/main: n", "planner/main n2: does not answer: connection refused").await;
}

#[tokio::test]
async fn watch_prints_each_change_as_json() {
    let down = r#""state":"does not answer: connection refused","subject":"planner/main n2"}"#;
    watch(&["--json"], r#""subject":"planner/main"}"#, down).await;
}

/// Waits for a line with `first`, stops a member, and waits for one with `then`.
async fn watch(flags: &[&str], first: &str, then: &str) {
    use tokio::io::{AsyncBufReadExt as _, BufReader};
    let (electors, addresses) = members().await;
    let mut watch = tokio::process::Command::new(env!("CARGO_BIN_EXE_hustings"))
        .args(["watch", &addresses[0]])
        .args(flags)
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .expect("the tool runs");
    let mut lines = BufReader::new(watch.stdout.take().expect("its output")).lines();
    let mut wait_for_line = async |words: &str| {
        let heard = async {
            while let Some(line) = lines.next_line().await.expect("a text") {
                if line.contains(words) {
                    return;
                }
            }
            panic!("it ended without {words}");
        };
        tokio::time::timeout(Duration::from_secs(30), heard).await.expect(words);
    };

    wait_for_line(first).await;
    electors[2].shutdown().await;
    wait_for_line(then).await;
    stop(&electors[..2]).await;
}

#[test]
fn without_a_terminal_the_tui_names_an_alternative() {
    for (arguments, instead) in [
        (&["sim", "watch"][..], "`cargo run --example watch`"),
        (&["watch", "--tui", "127.0.0.1:1"][..], "`hustings watch` without --tui"),
    ] {
        let (status, out, err) = run(arguments);
        assert_eq!((status, out.as_str()), (2, ""));
        assert!(err.contains("needs a terminal") && err.contains(instead), "{err}");
    }
}
