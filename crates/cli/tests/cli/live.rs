//! The incident commands against running members.

use std::convert::Infallible;
use std::time::{Duration, UNIX_EPOCH};

use hustings::{Elector, ElectorBuilder};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;

use super::commands::ask;
use super::forwarded::{hidden, listen};
use crate::support::samples::{JOURNALS, plain};
use crate::support::site::{Site, lead, ready, start_one, stop};
use crate::support::waiting::until_told;

fn with_journal(site: &Site, at: usize, peers: &[usize]) -> ElectorBuilder {
    site.member(at, peers).journal(site.disk(at).join("journal"))
}

async fn json(arguments: &[&str]) -> Value {
    let (status, out, err) = ask(&[arguments, &["--json"]].concat()).await;
    assert_eq!((status, err.as_str()), (0, ""), "{arguments:?}");
    serde_json::from_str(&out).expect("one object")
}

/// Each member that gave no journal, as `NODE:CODE`.
fn missing(report: &Value) -> Vec<String> {
    let missing = report["missing_journals"].as_array().expect("a list");
    let text = |value: &Value| value.as_str().unwrap_or("-").to_owned();
    missing.iter().map(|it| format!("{}:{}", text(&it["node"]), text(&it["code"]))).collect()
}

/// `n0` works, and only `n2` keeps no journal.
async fn start_three(site: &Site) -> Vec<Elector> {
    let mut all = vec![start_one(with_journal(site, 0, &[0, 1, 2])).await];
    all.push(start_one(with_journal(site, 1, &[0, 1, 2])).await);
    all.push(start_one(site.member(2, &[0, 1, 2])).await);
    lead(&all[0]).await;
    ready(&all).await;
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/faults runs it"]
async fn every_command_reads_all_members_through_one_and_names_those_without_a_journal() {
    let site = Site::new();
    let all = start_three(&site).await;
    let (address, term) = (&site.addresses[2], all[0].view().term.0.to_string());
    let note =
        format!("Note: no journal from n2 at {address} (it keeps no journal): set `journal`");
    until_told("the work is recorded", async || {
        ask(&["why", address]).await.1.contains("work is running on n0")
    })
    .await;

    for command in ["why", "explain", "terms", "state", "stats", "merge", "check", "who", "render"]
    {
        let flags: &[&str] = match command {
            "who" => &["--term", &term],
            "render" => &["-o", "page.html"],
            _ => &[],
        };
        let arguments = [&[command, address, "--timeout", "60000"], flags].concat();
        let (_, out, err) = ask(&arguments).await;
        assert!(out.contains(&note) && err.is_empty(), "{command}: {out}{err}");

        let (_, out, err) = ask(&[&arguments[..], &["--json"]].concat()).await;
        if command == "merge" {
            assert!(out.contains("\"n0\"") && out.contains("\"n1\"") && err.contains("from n2"));
        } else {
            let report = serde_json::from_str(&out).expect("one object");
            assert_eq!(missing(&report), ["n2:no_journal"], "{command}");
        }

        let (status, out, err) = ask(&[&arguments[..], &["--strict"]].concat()).await;
        assert!(status == 2 && (out + &err).contains("no journal from n2"), "{command}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn filters_apply_and_files_replace_the_journal_of_a_member_that_is_down() {
    let site = Site::new();
    let all = start_three(&site).await;
    let (address, down) = (&site.addresses[0], &site.addresses[1]);
    stop([&all[1]]).await;

    let report =
        json(&["why", address, "--cluster", "site", "--group", "main", "--since", "1h"]).await;
    assert_eq!(missing(&report), ["n1:unreachable", "n2:no_journal"]);
    assert!(report["notes"][0].as_str().is_some_and(|note| note.contains("connection refused")));
    assert_eq!(missing(&json(&["why", down, address]).await), ["n1:unreachable", "n2:no_journal"]);

    let directory = site.disk(1).display().to_string();
    assert_eq!(missing(&json(&["why", address, &directory]).await), ["n2:no_journal"]);
    assert_eq!(missing(&json(&["why", down, &directory]).await), ["-:unreachable"]);

    for (arguments, words) in [
        (&["why", address, "--group", "other"][..], "no such group; the input has site/main"),
        (&["why", address, "--until", "now-1h"], "nothing was recorded until"),
        (&["check", down], "no member gave a journal"),
        (&["costs", address], "members serve no agent spans"),
        (&["why", &directory, "--timeout", "1"], "--timeout needs a running member"),
        (&["why", &site.disk(2).display().to_string()], "a data directory without a journal"),
    ] {
        let (status, _, err) = ask(arguments).await;
        assert!(status == 2 && err.contains(words), "{arguments:?}: {err}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_forwarded_port_adds_one_journal() {
    let site = Site::new();
    let (_all, ports) = hidden(&site).await;
    assert_eq!(missing(&json(&["why", &ports[1]]).await), ["n0:forwarded", "n2:forwarded"]);
    let all = json(&["why", &ports[0], &ports[1], &ports[2], "--strict"]).await;
    assert!(missing(&all).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tls_member_gives_its_journal_only_for_a_certificate() {
    let (site, authority) = (Site::new(), crate::support::authority::Authority::new());
    let elector = start_one(with_journal(&site, 0, &[]).tls(authority.tls(&["n0"]))).await;
    lead(&elector).await;
    let (address, tls) = (&site.addresses[0], site.disk(8));
    authority.write(&tls, &authority.pem(), "laptop");

    let report = json(&["why", address, "--tls", &tls.display().to_string(), "--strict"]).await;
    assert_eq!(report["cluster"], "site");
    let (status, _, err) = ask(&["why", address]).await;
    assert!(status == 2 && err.contains("requires TLS") && err.contains("--tls DIR"), "{err}");
}

#[cfg(unix)]
#[test]
fn a_file_with_the_name_of_an_address_is_read_as_a_file() {
    let (directory, name) =
        (tempfile::tempdir().expect("a directory"), crate::support::ports::free());
    std::fs::write(directory.path().join(&name), plain(JOURNALS[0])).expect("a file");
    let mut terms = std::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
    let output = terms.args(["terms", &name]).current_dir(&directory).output().expect("it runs");
    assert!(output.status.success() && output.stdout.starts_with(b"demo/main"), "{output:?}");
    assert!(super::commands::run(&["terms", &name]).2.contains("connection refused"));
}

/// A member `n0` with that status, whose answer to `/journal` is `journal`.
async fn serve_stub(status: Value, journal: hyper::Response<String>) -> String {
    let (listener, address) = listen().await;
    let answer = hyper::service::service_fn(move |request: hyper::Request<_>| {
        let status = hyper::Response::builder()
            .header("content-type", "application/json")
            .body(status.to_string());
        let is_journal = request.uri().path() == "/journal";
        let answer = if is_journal { journal.clone() } else { status.expect("an answer") };
        async move { Ok::<_, Infallible>(answer) }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            tokio::spawn(server.serve_connection(TokioIo::new(stream), answer.clone()));
        }
    });
    address
}

/// The status and the journal of a member that works.
async fn recorded(site: &Site) -> (Value, String) {
    let elector = start_one(with_journal(site, 0, &[])).await;
    lead(&elector).await;
    let journal = until_told("a sign of life of the leader", async || {
        let journal = std::fs::read_to_string(site.disk(0).join("journal")).ok()?;
        (journal.contains(r#""alive":"leader""#) && journal.ends_with('\n')).then_some(journal)
    });
    let journal = journal.await;
    let mut status = serde_json::to_value(elector.status().await).expect("JSON");
    status["members"][0]["address"].take();
    (status, journal)
}

fn journal_answer(node: &str, time: Duration) -> hyper::http::response::Builder {
    hyper::Response::builder()
        .header("content-type", "application/x-ndjson")
        .header("hustings-cluster", "site")
        .header("hustings-node", node)
        .header("hustings-time-unix-ms", time.as_millis().to_string())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_current_time_is_taken_from_the_members_clocks() {
    const BEHIND: Duration = Duration::from_hours(3 * 24);
    let site = Site::new();
    let (status, journal) = recorded(&site).await;
    let time = UNIX_EPOCH.elapsed().expect("after 1970") - BEHIND;

    let shift = |line: &str| {
        let (before, rest) = line.split_once(r#""wall_unix_ns":"#).expect("a time");
        let (wall, after) = rest.split_at(19);
        let wall = wall.parse::<u128>().expect("a number") - BEHIND.as_nanos();
        format!("{before}\"wall_unix_ns\":{wall}{after}\n")
    };
    let journal: String = journal.lines().map(shift).collect();
    let file = site.disk(0).join("copy").display().to_string();
    std::fs::write(&file, &journal).expect("a file");
    assert!(ask(&["why", &file]).await.1.contains("NO SIGN OF LIFE"));

    let address =
        serve_stub(status, journal_answer("n0", time).body(journal).expect("an answer")).await;
    for flags in [&[][..], &["--since", "10m"], &["--until", "now"], &["--until", "2200-01-01"]] {
        let (_, out, err) = ask(&[&["why", &address], flags].concat()).await;
        assert!(out.contains("\nHEALTHY: work is running on n0"), "{flags:?}: {out}{err}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_that_is_not_the_members_whole_journal_is_named() {
    let site = Site::new();
    let (status, journal) = recorded(&site).await;
    let now = UNIX_EPOCH.elapsed().expect("after 1970");
    let text = |code| {
        hyper::Response::builder().status(code).header("content-type", "text/plain; charset=utf-8")
    };
    let longer = (journal.len() + 1).to_string();

    for (answer, body, words) in [
        (text(404), "not found", "no member answers at its address"),
        (text(503), "too many \x1b[2J", "(too many \\u{1b}[2J)"),
        (text(502), "<html>", "HTTP 502"),
        (journal_answer("n1", now), &journal, "n1 of cluster site answers at that address"),
        (
            journal_answer("n0", now).header("content-length", longer),
            &journal,
            "no journal from n0",
        ),
        (
            journal_answer("n0", now).header("hustings-write-error", "No%20space"),
            &journal,
            "cannot be written: No space",
        ),
    ] {
        let address =
            serve_stub(status.clone(), answer.body(body.to_owned()).expect("an answer")).await;
        let (exit, _, err) = ask(&["why", &address, "--strict"]).await;
        assert!(exit == 2 && err.contains(words), "{words}: {err}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stats_has_no_votes_or_failovers_for_a_single_member() {
    let site = Site::new();
    let (_, single) = recorded(&site).await;

    // One journal of three members has a single writer too.
    for (journal, has_peers) in [(single, false), (plain(JOURNALS[1]), true)] {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, journal).expect("it is written");
        let (status, out, err) = ask(&["stats", file.path().to_str().expect("UTF-8")]).await;

        assert!(status == 0 && out.contains("share of time"), "{out}{err}");
        for words in ["heartbeat gaps", "votes:", "leader changes", "election timeout"] {
            assert_eq!(out.contains(words), has_peers, "{words}: {out}");
        }
    }
}
