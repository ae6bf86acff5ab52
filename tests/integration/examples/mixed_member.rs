//! A member for `test_mixed.py`, which builds with the last release and with this checkout.
//!
//! Usage: `mixed_member tcp|bytes NAME [NAME=PORT/ADMIN_PORT ...]`. The member `w` is a witness.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hustings::jobs::{Job, Run};
use hustings::transport::ByteTransport;
use hustings::{BoxError, Elector, Leadership, NodeId, Service};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Returns a transport with one connection for each request, and serves it on `address`.
async fn byte_transport(address: &str) -> Result<ByteTransport, BoxError> {
    let transport = ByteTransport::new(async |to, bytes| {
        let mut stream = TcpStream::connect(to.address).await?;
        stream.write_all(&bytes).await?;
        stream.shutdown().await?;

        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        if answer.is_empty() { Err("no answer".into()) } else { Ok(answer.into()) }
    });

    let listener = TcpListener::bind(address).await?;
    let member = transport.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(answer(member.clone(), stream));
        }
    });
    Ok(transport)
}

async fn answer(member: ByteTransport, mut stream: TcpStream) -> Result<(), BoxError> {
    let mut request = Vec::new();
    stream.read_to_end(&mut request).await?;
    Ok(stream.write_all(&member.receive(&request, None).await?).await?)
}

#[expect(clippy::print_stdout, reason = "the test reads these lines")]
fn report(what: &str, lead: &Leadership, time: SystemTime) {
    let micros = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros();
    println!("{what} {micros} {}", lead.fence());
}

fn jobs() -> [Job; 2] {
    let work = Job::continuous("work", async |lead: Leadership| {
        loop {
            let now = SystemTime::now();
            if lead.is_valid() {
                report("WORK", &lead, now);
            }
            lead.sleep(Duration::from_millis(20)).await?;
        }
    });
    let tick = Job::scheduled("tick", "2s", async |lead: Leadership, run: Run| {
        report(if run.attempt == 1 { "TICK" } else { "AGAIN" }, &lead, run.due);
        Ok(())
    });
    [work, tick]
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [kind, name, members @ ..] = &arguments[..] else { return Err("too few arguments".into()) };

    let (mut peers, mut admin) = (BTreeMap::new(), BTreeMap::new());
    for member in members {
        let (node, ports) = member.split_once('=').ok_or("no name")?;
        let (port, admin_port) = ports.split_once('/').ok_or("no admin port")?;
        let port = if kind == "tcp" { admin_port } else { port };
        peers.insert(node.to_owned(), format!("127.0.0.1:{port}"));
        admin.insert(node.to_owned(), format!("127.0.0.1:{admin_port}"));
    }

    let builder = Elector::builder().cluster("mixed").node(name).peers(peers.clone());
    let mut builder = builder.listen(&admin[name]).data_dir(name);
    if name == "w" {
        builder = builder.witness();
    }
    if kind == "bytes" {
        builder = builder
            .transport(byte_transport(&peers[name]).await?)
            .insecure()
            .local_admin()
            .admin_addresses(move |node: &NodeId| admin.get(node.as_str()).cloned());
    }
    Service::start(builder).await?.run_jobs(jobs()).await
}
