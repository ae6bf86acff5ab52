//! The tool through one forwarded port, through a proxy, and through a failover.

use std::convert::Infallible;
use std::process::Stdio;

use hustings::Elector;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, ChildStdout, Command};

use super::commands::ask;
use crate::support::electors::node;
use crate::support::site::{Site, lead, ready, start_one, stop};
use crate::support::waiting::{patiently, until, until_told};

/// The first bytes of a connection between members: the HTTP/2 preface and a private setting. The
/// CLI does not send that setting.
const PEER_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\x06\x04\0\0\0\0\0\xf8\x57";

pub(super) async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("its address").to_string();
    (listener, address)
}

/// The address of a TCP forwarder for the connections that begin with `only`.
async fn forward(to: &str, only: &'static [u8]) -> String {
    let ((listener, address), to) = (listen().await, to.to_owned());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let to = to.clone();
            tokio::spawn(async move {
                let mut first = vec![0; only.len()];
                client.read_exact(&mut first).await?;
                if first == only {
                    let mut member = TcpStream::connect(to).await?;
                    member.write_all(&first).await?;
                    tokio::io::copy_bidirectional(&mut client, &mut member).await?;
                }
                std::io::Result::Ok(())
            });
        }
    });
    address
}

/// Three members that list each other at addresses which the tool cannot use, and a forwarded port to
/// each. `n0` leads.
pub(super) async fn hidden(site: &Site) -> (Vec<Elector>, Vec<String>) {
    let (mut peers, mut ports, mut all) = (Vec::new(), Vec::new(), Vec::new());
    for (at, address) in site.addresses[..3].iter().enumerate() {
        peers.push((node(at).to_string(), forward(address, PEER_PREFACE).await));
        ports.push(forward(address, b"").await);
    }
    for at in 0..3 {
        let member =
            site.member(at, &[0, 1, 2]).peers(peers.clone()).journal(site.disk(at).join("journal"));
        all.push(start_one(member.advertise(format!("app-{at}:80"))).await);
    }
    lead(&all[0]).await;
    ready(&all).await;
    for member in &all {
        until("n0 is known to lead", || member.view().leader == Some(node(0))).await;
    }
    (all, ports)
}

/// Repeats `hustings status` until it exits with `exit`, and returns its output.
async fn status(arguments: &[&str], exit: i32) -> String {
    until_told(&format!("{arguments:?} exits with {exit}"), async || {
        let (status, out, _) = ask(&[&["status"], arguments].concat()).await;
        (status == exit).then_some(out)
    })
    .await
}

/// A running `hustings watch --json`, and its output.
pub(super) struct Watch(Child, Lines<BufReader<ChildStdout>>);

impl Watch {
    pub(super) fn start(address: &str) -> Watch {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hustings"));
        command.args(["watch", "--json", address]).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().expect("the tool runs");
        let lines = BufReader::new(child.stdout.take().expect("its output")).lines();
        Watch(child, lines)
    }

    /// The next line in which that key has that text.
    pub(super) async fn next(&mut self, key: &str, text: &str) -> Value {
        loop {
            let line = patiently(self.1.next_line()).await.expect("a text");
            let line = line.unwrap_or_else(|| panic!("it has ended: {:?}", self.0.try_wait()));
            let change: Value = serde_json::from_str(&line).expect("an object on each line");
            if change[key] == text {
                return change;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_shows_the_view_of_the_forwarded_member() {
    let site = Site::new();
    let (all, ports) = hidden(&site).await;
    let out = status(&[&ports[0]], 0).await;
    assert!(out.contains("This is the view of n0: the members' addresses are not"), "{out}");
    assert_eq!(
        out.matches("not reachable from here; n0 is in contact with it").count(),
        2,
        "{out}"
    );
    assert!(!out.contains("does not answer"), "{out}");

    let json = status(&[&ports[0], "--json"], 0).await;
    assert_eq!(json.matches(r#""contact":"heard""#).count(), 2, "{json}");

    let out = status(&[&ports[1]], 2).await;
    assert!(
        out.starts_with("site/main: n0 leads term ") && out.contains("the address of n0"),
        "{out}"
    );
    assert!(out.contains("its state is unknown to n1") && !out.contains("not answer"), "{out}");
    let out = status(&[&ports[1], "--alone"], 0).await;
    assert!(out.contains("not queried; n1 is in contact with it"), "{out}");
    let out = status(&[&ports[0], &ports[1], &ports[2]], 0).await;
    assert!(!out.contains("view of"), "{out}");

    let mut watch = Watch::start(&ports[0]);
    watch.next("state", "not reachable from here; n0 is in contact with it").await;
    stop([&all[2]]).await;
    let lost = watch.next("state", "not reachable from here; n0 has lost contact with it").await;
    assert_eq!(lost["subject"], "site/main n2");
    let out = status(&[&ports[0]], 1).await;
    assert!(out.contains("n0 has not heard from n2 for "), "{out}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_admin_command_works_at_the_leaders_port_and_a_follower_names_the_leader() {
    let site = Site::new();
    let (_all, ports) = hidden(&site).await;

    let (exit, _, err) = ask(&["remove-member", &ports[1], "n2"]).await;
    assert!(exit == 1 && err.contains("Nothing was sent"), "{err}");
    assert!(err.contains("forward one to n0 instead of n1"), "{err}");

    let (exit, _, err) = ask(&["resign", &ports[1], "--alone"]).await;
    assert!(exit == 1 && err.contains("n0"), "{err}");

    let (exit, out, err) = ask(&["remove-member", &ports[0], "n2"]).await;
    assert_eq!((exit, out.trim()), (0, "n2 is no longer a member"), "{err}");
}

/// The follower lists its leader at an address where a member of another cluster listens.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_cluster_at_the_leaders_address_gets_no_command() {
    let site = Site::new();
    let other = start_one(site.member(3, &[]).cluster("other")).await;
    lead(&other).await;
    let held = other.leadership().expect("it leads");

    // The leader dials its follower, and needs no call back.
    let peers = [("n0", &site.addresses[3]), ("n1", &site.addresses[1])];
    let all = [start_one(site.member(0, &[1])).await, start_one(site.member(1, &[0])).await];
    ready(&all).await;
    stop([&all[1]]).await;
    let follower = start_one(site.member(1, &[0]).peers(peers)).await;
    lead(&all[0]).await;
    until("n0 is known to lead", || follower.view().leader == Some(node(0))).await;

    let (exit, _, err) = ask(&["resign", &site.addresses[1]]).await;
    assert!(exit == 1 && err.contains("n3 of cluster other answers at that address"), "{err}");
    assert!(held.is_valid());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_follows_a_failover_away_from_the_member_that_it_was_given() {
    let (site, mut all) = (Site::new(), Vec::new());
    for at in 0..3 {
        all.push(start_one(site.member(at, &[0, 1, 2]).advertise(format!("app-{at}:80"))).await);
    }
    let first = lead(&all[0]).await.lock().expect("unpoisoned")[0];
    ready(&all).await;

    let mut watch = Watch::start(&site.addresses[0]);
    let change = watch.next("advertised", "app-0:80").await;
    assert!(change["leader"] == "n0" && change["fence"] == first, "{change}");

    stop([&all[0]]).await;
    let second = lead(&all[1]).await.lock().expect("unpoisoned")[0];
    let change = watch.next("advertised", "app-1:80").await;
    assert!(change["leader"] == "n1" && change["fence"] == second, "{change}");
    assert!(change["term"] == second && change["group"] == "main", "{change}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_page_of_a_proxy_is_neither_printed_nor_taken_for_a_status() {
    for (code, kind) in [(502, "text/html"), (200, "text/html"), (504, "text/plain; charset=utf-8")]
    {
        let (listener, address) = listen().await;
        let page = hyper::service::service_fn(move |_| async move {
            let page = hyper::Response::builder().status(code).header("content-type", kind);
            Ok::<_, Infallible>(page.body("<html>\r\n</html>".to_owned()).expect("a page"))
        });
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                tokio::spawn(server.serve_connection(TokioIo::new(stream), page));
            }
        });

        let (exit, out, _) = ask(&["status", &address, "--timeout", "60000"]).await;
        assert!(exit == 1 && out.contains(&format!("HTTP {code} ")) && !out.contains('<'), "{out}");

        let (exit, _, err) = ask(&["campaign", &address]).await;
        assert!(exit == 1 && err.contains("outcome is unknown") && !err.contains('<'), "{err}");
    }
}
