//! Unauthenticated clients that work below the election protocol, with raw sockets and frames.

use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use hustings::elector::BoxError;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::{Plan, Tally};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const ELECTION: &str = "/hustings.v1.Election/AppendEntries";
/// The connect timeout.
const CONNECT_MAX: Duration = Duration::from_secs(3);
/// The number of resets or frames in one write.
const BATCH: u32 = 64;
/// The declared length of an incomplete body.
const BODY: u32 = 64 * 1024;

// The frame types and flags of HTTP/2.
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// A connection, in plaintext or not.
trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}
type Stream = Box<dyn Duplex>;

/// Encodes an HTTP/2 frame.
fn frame(kind: u8, flags: u8, stream: u32, content: &[u8]) -> Vec<u8> {
    let len = u32::try_from(content.len()).unwrap_or(0).to_be_bytes();
    let head = [&len[1..], &[kind, flags], &stream.to_be_bytes()].concat();
    [&head, content].concat()
}

/// Encodes the HTTP/2 preface and a SETTINGS frame.
fn greeting(settings: &[(u16, u32)]) -> Vec<u8> {
    let content: Vec<u8> = settings
        .iter()
        .flat_map(|(name, value)| [&name.to_be_bytes()[..], &value.to_be_bytes()].concat())
        .collect();
    [PREFACE, &frame(SETTINGS, 0, 0, &content)].concat()
}

/// Encodes a HEADERS frame with HPACK's static table. For a `GET`, it also ends the stream.
fn headers(stream: u32, is_get: bool, path: &str) -> Vec<u8> {
    let text = |text: &str| [&[u8::try_from(text.len()).unwrap_or(0)], text.as_bytes()].concat();

    // 0x82 is GET, 0x83 POST, and 0x86 the scheme http. A literal value follows 0x04 (:path),
    // 0x01 (:authority) and 0x0f 0x10 (content-type).
    let method = if is_get { 0x82 } else { 0x83 };
    let mut content = [&[method, 0x86, 0x04][..], &text(path), &[0x01], &text("member")].concat();
    content.extend([&[0x0f, 0x10][..], &text("application/grpc")].concat());
    frame(HEADERS, if is_get { END_HEADERS | END_STREAM } else { END_HEADERS }, stream, &content)
}

/// Returns a connector without a client certificate, which trusts the CA in a member's TLS
/// directory.
pub fn tls(folder: &Path) -> Result<TlsConnector, BoxError> {
    let mut authorities = RootCertStore::empty();
    authorities.add(CertificateDer::from_pem_file(folder.join("ca.crt"))?)?;

    #[allow(deprecated, reason = "rustls deprecates ring, which the feature `tls` promises")]
    let provider = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let mut config = config.with_root_certificates(authorities).with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(TlsConnector::from(Arc::new(config)))
}

/// Keeps `connections` connections open, reopening each after a pause when it closes.
pub async fn run(
    plan: Plan,
    (peers, tls): (&[(String, String)], Option<TlsConnector>),
    connections: usize,
    tally: &Arc<Tally>,
) -> Result<ExitCode, BoxError> {
    let mut tasks = JoinSet::new();
    for (at, (name, address)) in peers.iter().cycle().take(connections).enumerate() {
        let address = address.parse()?;
        let tally = tally.clone();
        let tls = tls.clone().map(|tls| (tls, name.clone()));
        tasks.spawn(async move {
            loop {
                run_connection(plan, at, (address, tls.as_ref()), &tally).await;
                sleep(pause(plan)).await;
            }
        });
    }
    while tasks.join_next().await.is_some() {}
    Ok(ExitCode::SUCCESS)
}

fn pause(plan: Plan) -> Duration {
    match plan {
        Plan::HalfOpen => Duration::from_secs(5),
        Plan::Greeted => Duration::from_secs(2),
        Plan::Handshakes => Duration::ZERO,
        _ => Duration::from_millis(50),
    }
}

type Target<'a> = (SocketAddr, Option<&'a (TlsConnector, String)>);

async fn run_connection(plan: Plan, at: usize, target: Target<'_>, tally: &Tally) {
    tally.add(|tally| &tally.made);
    if let Ok(Ok(stream)) = timeout(CONNECT_MAX, connect(plan, target)).await {
        let _ = match plan {
            Plan::SlowReader => ask_and_leave_unread(stream).await,
            Plan::Resets => reset(stream, tally).await,
            Plan::Bodies => send_bodies(stream, tally).await,
            Plan::Handshakes => greet_and_leave(stream).await,
            Plan::Frames => send_plain_frames(stream, at.is_multiple_of(2), tally).await,
            Plan::Greeted => send_and_wait(stream, &greeting(&[]), tally).await,
            // `HalfOpen` sends nothing, a part of the preface, or one wrong byte.
            _ => send_and_wait(stream, [&b""[..], &PREFACE[..10], b"\0"][at % 3], tally).await,
        };
    }
    tally.add(|tally| &tally.ended);
}

async fn connect(plan: Plan, (address, tls): Target<'_>) -> Result<Stream, BoxError> {
    let stream = TcpStream::connect(address).await?;
    // Skip TIME_WAIT, so that the port is free as soon as the connection closes.
    let _ = stream.set_zero_linger();
    Ok(match tls {
        Some((tls, name)) if plan != Plan::HalfOpen => {
            Box::new(tls.connect(name.clone().try_into()?, stream).await?)
        }
        _ => Box::new(stream),
    })
}

/// Sends bytes, and reads until the connection closes.
async fn send_and_wait(mut stream: Stream, words: &[u8], tally: &Tally) -> Result<(), BoxError> {
    stream.write_all(words).await?;
    let mut buffer = [0; 64];
    let mut is_answered = false;
    while stream.read(&mut buffer).await? > 0 {
        if !std::mem::replace(&mut is_answered, true) {
            tally.add(|tally| &tally.answered);
        }
    }
    Ok(())
}

async fn greet_and_leave(mut stream: Stream) -> Result<(), BoxError> {
    Ok(stream.write_all(&greeting(&[])).await?)
}

/// Offers hustings' own framing with the setting 0xf857. Then sends one frame without its last
/// byte, or else empty frames without reading the replies.
async fn send_plain_frames(
    mut stream: Stream,
    is_incomplete: bool,
    tally: &Tally,
) -> Result<(), BoxError> {
    // The kind 1 (a message), slot 0 in 2 bytes, call number 0 in 8 bytes, and the length.
    let head = |len: u32| [&[1][..], &[0; 10], &len.to_be_bytes()].concat();
    stream.write_all(&greeting(&[(0xf857, 1)])).await?;
    if is_incomplete {
        return send_and_wait(stream, &[head(BODY), vec![0; BODY as usize - 1]].concat(), tally)
            .await;
    }
    loop {
        stream.write_all(&head(0).repeat(BATCH as usize)).await?;
        tally.made.fetch_add(u64::from(BATCH), Ordering::Relaxed);
    }
}

/// Sends requests with a flow-control window of zero. Pings then detect when the connection closes.
async fn ask_and_leave_unread(mut stream: Stream) -> Result<(), BoxError> {
    const WINDOW: u16 = 4;
    stream.write_all(&greeting(&[(WINDOW, 0)])).await?;
    for at in 0..200 {
        stream.write_all(&headers(2 * at + 1, true, "/status")).await?;
    }
    loop {
        sleep(Duration::from_millis(500)).await;
        stream.write_all(&frame(PING, 0, 0, &[0; 8])).await?;
    }
}

async fn reset(mut stream: Stream, tally: &Tally) -> Result<(), BoxError> {
    const CANCEL: [u8; 4] = [0, 0, 0, 8];
    stream.write_all(&greeting(&[])).await?;
    let mut unread = [0; 4096];
    for batch in 0..u32::MAX / (2 * BATCH) {
        let streams = (0..BATCH).map(|at| 2 * (batch * BATCH + at) + 1);
        let frames: Vec<u8> = streams
            .flat_map(|at| {
                [headers(at, false, ELECTION), frame(RST_STREAM, 0, at, &CANCEL)].concat()
            })
            .collect();
        stream.write_all(&frames).await?;
        tally.made.fetch_add(u64::from(BATCH), Ordering::Relaxed);
        if matches!(timeout(Duration::ZERO, stream.read(&mut unread)).await, Ok(Ok(0))) {
            break;
        }
    }
    Ok(())
}

/// Opens as many requests as the member allows, each without its last byte.
async fn send_bodies(stream: Stream, tally: &Tally) -> Result<(), BoxError> {
    let (mut sender, connection) = h2::client::handshake(stream).await?;
    let mut tasks = JoinSet::new();
    tasks.spawn(async move { drop(connection.await) });
    loop {
        sender = sender.ready().await?;
        let request = http::Request::post(format!("http://member{ELECTION}"))
            .header("content-type", "application/grpc")
            .body(())?;
        let (response, mut body) = sender.send_request(request, false)?;
        tally.add(|tally| &tally.made);
        tasks.spawn(async move {
            let _ = body.send_data([&[0], &BODY.to_be_bytes()[..]].concat().into(), false);
            let _ = body.send_data(Bytes::from_static(&[0; BODY as usize - 1]), false);
            let _ = response.await;
        });
        while tasks.try_join_next().is_some() {}
    }
}
