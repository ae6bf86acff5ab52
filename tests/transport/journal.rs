//! `GET /journal` on a member's port.

use std::fs;

use hustings::observer::journal::Journal;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;

use super::http::leader;
use crate::support::http::Http;
use crate::support::site::Site;
use crate::support::waiting::{patiently, until_told};

/// A megabyte of numbered lines.
fn old_lines() -> String {
    (0..1000).map(|number| format!("{{\"v\":2,\"dropped\":{number}{:1000}}}\n", "")).collect()
}

/// Starts a download whose client has a small window and reads nothing.
async fn stalled(address: &str) -> hyper::Response<Incoming> {
    let stream = TokioIo::new(TcpStream::connect(address).await.expect("it listens"));
    let mut client = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
    let greeted = client.initial_stream_window_size(1024).handshake(stream).await;
    let (mut sender, connection) = greeted.expect("a connection");
    tokio::spawn(connection);
    let request = hyper::Request::get("http://member/journal").body(String::new());
    patiently(sender.send_request(request.expect("a request"))).await.expect("an answer")
}

#[tokio::test]
async fn both_files_are_served_in_order_without_foreign_or_unfinished_lines() {
    let (site, directory) = (Site::new(), tempfile::tempdir().expect("a directory"));
    let (file, old) = (directory.path().join("journal"), old_lines());
    fs::write(file.with_extension("1"), format!("{old}{{\"v\":2,\"drop")).expect("a file");
    fs::write(&file, "password=secret\n").expect("a file");
    let journal = Journal::create(&file).expect("it opens");
    let _elector = leader(&site, |it| it.observer(journal.clone())).await;
    for http in Http::BOTH {
        let answer = until_told("the start of the work is recorded", async || {
            let answer = http.get(&site.addresses[0], "/journal").await;
            answer.text.contains("work_started").then_some(answer)
        })
        .await;
        assert_eq!(answer.headers["content-type"], "application/x-ndjson");
        assert_eq!(answer.headers["hustings-node"], "n0");
        let new = answer.text.strip_prefix(&old).expect("the rotated file comes first");
        let stored = fs::read_to_string(&file).expect("a file");
        assert!(stored["password=secret\n".len()..].starts_with(new), "{new}");
        for line in answer.text.lines() {
            assert_eq!(serde_json::from_str::<serde_json::Value>(line).expect(line)["v"], 2);
        }

        let head = http.ask(&site.addresses[0], "HEAD /journal", &[]).await;
        assert_eq!((head.code, head.text.as_str()), (200, ""));
    }
}

#[tokio::test]
async fn a_member_without_a_journal_file_says_so() {
    let sink = Journal::to_writer(std::io::sink(), 100).expect("a thread");
    for (journal, reason) in [(None, "keeps no journal"), (Some(sink), "not written to a regular")]
    {
        let site = Site::new();
        let _elector = leader(&site, |it| {
            journal.clone().into_iter().fold(it, |it, journal| it.observer(journal))
        })
        .await;
        let answer = Http::One.get(&site.addresses[0], "/journal").await;
        assert!(answer.code == 404 && answer.text.contains(reason), "{answer:?}");
    }
}

/// This test waits ten seconds for the member to disconnect the idle clients.
#[tokio::test]
async fn clients_that_do_not_read_hold_the_four_downloads_until_they_are_disconnected() {
    let (site, directory) = (Site::new(), tempfile::tempdir().expect("a directory"));
    let (file, address) = (directory.path().join("journal"), &site.addresses[0]);
    fs::write(&file, old_lines()).expect("a file");
    let elector = leader(&site, |it| it.journal(&file)).await;
    let mut held = Vec::new();
    for _ in 0..4 {
        held.push(stalled(address).await);
    }
    assert!(held.iter().all(|response| response.status() == 200));
    assert_eq!(Http::One.get(address, "/leader").await.code, 200);
    let refused = Http::One.get(address, "/journal").await;
    assert!(refused.code == 503 && refused.text.contains("too many downloads"), "{refused:?}");
    until_told("there is room", async || Http::Two.get(address, "/journal").await.code == 200)
        .await;
    assert!(elector.leadership().is_some());
}
