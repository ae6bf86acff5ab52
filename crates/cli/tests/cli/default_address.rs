//! Commands without an address ask the members in `HUSTINGS_PEERS`.

use std::process::Command;

use hustings::jobs::{Job, Jobs};
use serde_json::Value;

use super::commands::code_and_output;
use crate::support::authority::Authority;
use crate::support::ports;
use crate::support::site::{Site, start_one};
use crate::support::waiting::until;

/// Runs the CLI with these variables, checks its exit status, and returns all its output.
#[track_caller]
fn run(variables: &[(&str, &str)], line: &str, exit: i32) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hustings"));
    command.env_remove("HUSTINGS_PEERS").env_remove("HUSTINGS_TLS").envs(variables.iter().copied());
    let (status, out, err) = code_and_output(&command.args(line.split(' ')).output().unwrap());
    assert_eq!(status, exit, "{line}: {out}{err}");
    out + &err
}

#[test]
fn without_the_variable_a_missing_address_is_an_error_that_names_it() {
    let lines = ["status", "watch", "why", "who", "check", "transfer", "job list", "job run a"];
    for line in lines.into_iter().chain(["job retry --all", "remove-member a", "drain"]) {
        for variables in [&[][..], &[("HUSTINGS_PEERS", "")]] {
            assert!(run(variables, line, 2).contains("HUSTINGS_PEERS"), "{line}");
        }
    }
    for line in ["job list report", "drain n1"] {
        let error = run(&[], line, 1);
        assert!(error.contains("a port is missing") && error.contains("HUSTINGS_PEERS"), "{error}");
    }
    assert!(run(&[], "job run 127.0.0.1:1", 2).contains("<NAME>"));
}

#[test]
fn a_wrong_variable_is_named_and_matters_only_without_an_address() {
    let down = ports::free();
    for peers in ["nonsense", "a=planner.a", "a=ann:hunter2@localhost"] {
        let variables = [("HUSTINGS_PEERS", peers), ("HUSTINGS_TLS", "/nowhere")];
        let error = run(&variables, "status", 2);
        assert!(error.contains("HUSTINGS_PEERS") && !error.contains("hunter2"), "{error}");
        assert!(run(&variables, &format!("status {down}"), 1).contains("refused"));
    }

    let error = run(&[("HUSTINGS_PEERS", &format!("a={down}"))], "resign", 1);
    assert!(error.contains("no member in HUSTINGS_PEERS") && error.contains(&down), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_ask_the_peers_that_answer_unless_they_act_on_one_member() {
    let site = Site::new();
    let members = site.three().await;
    let job = |name| Job::scheduled(name, "17 3 29 2 *", async |_, _| Ok(()));
    let jobs = Jobs::new(["report", "db:5", "-dash"].map(job)).unwrap();
    for member in &members {
        let (member, jobs) = (member.clone(), jobs.clone());
        tokio::spawn(async move { member.while_leader(|lead| jobs.run(lead)).await });
        until("the jobs are stored", || members[0].proclaimed().is_some()).await;
    }

    let [n0, n1, n2, down, ..] = &site.addresses[..] else { panic!("too few hosts") };
    let all = format!("n0={n0}, n1={n1},n2={n2}");
    assert!(run(&[("HUSTINGS_PEERS", &all)], "status", 0).contains("n0 leads"));
    let error = run(&[("HUSTINGS_PEERS", &format!("a={n0}"))], "resign", 1);
    assert!(error.contains("n0 of cluster site answers there"), "{error}");

    let peers = format!("n3={down},{all}");
    let run = |line: &str, exit| run(&[("HUSTINGS_PEERS", &peers)], line, exit);
    for (line, exit, expected) in [
        ("job list", 0, "db:5"),
        ("job list report --group main", 0, "report"),
        ("job run db:5 --wait", 0, "job db:5"),
        ("job run --wait -- -dash", 0, "job -dash"),
        ("job retry report --all", 0, "none"),
        ("job retry --all", 0, "none"),
        (&format!("job run {n1}"), 2, "<NAME>"),
        (&format!("job list {down}"), 1, "refused"),
        ("remove-member n9", 1, "not a member"),
        (&format!("add-member n1 {n1}"), 1, "a member already"),
        ("drain n2", 0, "n2 is drained"),
        ("undrain n2", 0, "n2 may run work"),
        ("terms", 2, "no journal from n1"),
        ("why 0af7651916cd43dd8448eb211c80319c", 2, "no journal from n1"),
        ("costs", 2, "<FILE>"),
        ("transfer --to-member n0", 1, "n0 leads already. Nothing was changed"),
        ("transfer --to-member n9", 1, "n9 is not a member: the members are n0, n1, n2"),
    ] {
        let output = run(line, exit);
        assert!(output.contains(expected), "{line}: {output}");
    }
    for line in ["campaign", "trial", "drain", "undrain", "resign --alone", "status --alone"] {
        assert!(run(line, 2).contains("pass its HOST:PORT"), "{line}");
    }

    let lines = run(&format!("status {n0} --alone --json"), 0);
    let has_verdict =
        |line| serde_json::from_str::<Value>(line).unwrap()["group_verdict"].is_object();
    assert_eq!(Vec::from_iter(lines.lines().map(has_verdict)), [true; 3], "{lines}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tls_variable_applies_only_without_an_address_and_without_the_flag() {
    let (authority, site) = (Authority::new(), Site::new());
    let member = start_one(site.member(0, &[]).tls(authority.tls(&["n0", "127.0.0.1"]))).await;
    until("it is ready", || member.readiness().is_ready()).await;

    let directory = tempfile::tempdir().unwrap();
    authority.write(directory.path(), &authority.pem(), "ops");
    let (tls, address) = (directory.path().to_str().unwrap(), &site.addresses[0]);
    let peers = format!("n0={address}");

    let variables = [("HUSTINGS_PEERS", &*peers), ("HUSTINGS_TLS", tls)];
    run(&variables, "status", 0);
    run(&variables, "job list", 0);
    run(&variables, &format!("status {address}"), 1);
    run(&variables[..1], "job list", 1);
    run(&[variables[0], ("HUSTINGS_TLS", "/nowhere")], &format!("job list --tls {tls}"), 0);
}
