//! An HTTP readiness probe without a web framework. Three members run in this process, and each
//! serves `GET /readyz`.
//!
//! ```text
//! cargo run --example readiness
//! ```
//!
//! The program probes all three (200), shuts one down, probes that one again (503), and exits.
//!
//! With axum, actix or hyper you need only [`readyz`]; the rest is a minimal HTTP server and
//! client. gRPC probes need no code at all: each member serves `grpc.health.v1.Health` on its own
//! port.

use std::error::Error;
use std::io::{self, Write};
use std::net::TcpListener as StdListener;
use std::time::Duration;

use hustings::elector::Elector;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// Returns the status and JSON body for `GET /readyz`: 200 on a ready leader or follower, and 503
/// with the reason on a member that is not ready yet or is shutting down.
fn readyz(elector: &Elector) -> (u16, String) {
    let readiness = elector.readiness();
    (readiness.http_status(), readiness.to_json())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // Every member needs all addresses at start, so reserve three free ports first.
    let mut peers = Vec::new();
    let mut reserved = Vec::new();
    for name in ["a", "b", "c"] {
        let port = StdListener::bind("127.0.0.1:0")?;
        peers.push((name, port.local_addr()?.to_string()));
        reserved.push(port);
    }

    let mut electors = Vec::new();
    let mut probe_addresses = Vec::new();
    for ((name, address), port) in peers.iter().zip(reserved) {
        drop(port);
        let elector = Elector::builder()
            .cluster("readiness")
            .node(*name)
            .listen(address.as_str())
            .tolerate_pauses(Duration::from_secs(2))
            .peers(peers.clone())
            .volatile() // keeps no state on disk; a real service sets `data_dir`
            .start()
            .await?;

        let listener = TcpListener::bind("127.0.0.1:0").await?;
        probe_addresses.push(listener.local_addr()?);
        tokio::spawn(serve(listener, elector.clone()));
        electors.push(elector);
    }

    // Wait until every member is ready.
    for elector in &electors {
        let mut watch = elector.watch_health();
        let ready = async {
            while watch.unready().is_some() {
                watch.changed().await;
            }
        };
        timeout(Duration::from_secs(30), ready).await?;
    }

    let mut out = io::stdout();
    writeln!(out, "one leads, two follow, all are ready:")?;
    for address in &probe_addresses {
        writeln!(out, "{}", probe(*address).await?)?;
    }

    electors[0].shutdown().await;
    writeln!(out, "one has left:")?;
    writeln!(out, "{}", probe(probe_addresses[0]).await?)?;

    for elector in &electors[1..] {
        elector.shutdown().await;
    }
    Ok(())
}

async fn serve(listener: TcpListener, elector: Elector) {
    while let Ok((stream, _)) = listener.accept().await {
        let elector = elector.clone();
        tokio::spawn(async move {
            // A slow or oversized request gets no response.
            let _ = timeout(Duration::from_secs(2), respond(stream, &elector)).await;
        });
    }
}

/// Reads one request up to the end of its headers, and writes the response.
async fn respond(mut stream: TcpStream, elector: &Elector) -> io::Result<()> {
    let (mut request, mut len) = ([0; 4096], 0);
    while !request[..len].windows(4).any(|end| end == b"\r\n\r\n") {
        match stream.read(&mut request[len..]).await? {
            0 => return Ok(()),
            read => len += read,
        }
    }

    let (status, body) = match request.starts_with(b"GET /readyz ") {
        true => readyz(elector),
        false => (404, String::new()),
    };
    let head = format!(
        "HTTP/1.1 {status} \r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    stream.write_all(head.as_bytes()).await?;
    stream.write_all(body.as_bytes()).await
}

/// Requests `/readyz`, and returns the status and the body as one line.
async fn probe(address: std::net::SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n").await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;

    let status = response.split(' ').nth(1).unwrap_or_default();
    let body = response.split("\r\n\r\n").nth(1).unwrap_or_default();
    Ok(format!("  {status} {body}"))
}
