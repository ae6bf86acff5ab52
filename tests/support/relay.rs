//! A TCP relay between members, which counts bytes and can force gRPC.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// The bytes with which a member opens a connection. The peer's reply follows below.
pub const OFFER: &[u8] =
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\x06\x04\0\0\0\0\0\xf8\x57\0\0\0\x01";
pub const ACCEPT: &[u8] = b"hustings/1\n";

#[derive(Clone, Copy, PartialEq)]
pub enum Speaks {
    Frames,
    /// The relay changes the offer of frames to an unknown version, which forces gRPC.
    Grpc,
}

/// Starts a TCP proxy to `to`. Returns its address and a count of the bytes that it forwards there.
pub async fn relay(to: SocketAddr, speaks: Speaks) -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (address, count) = (listener.local_addr().expect("an address"), Arc::default());
    let pass = move |near: TcpStream, count: Arc<AtomicUsize>| async move {
        let (mut near, mut back) = near.into_split();
        let (mut far, mut onward) = TcpStream::connect(to).await?.into_split();
        tokio::spawn(async move { tokio::io::copy(&mut far, &mut back).await });
        let mut bytes = [0; 4096];
        while let len @ 1.. = near.read(&mut bytes).await? {
            bytes[len - 1] += u8::from(speaks == Speaks::Grpc && bytes[..len] == *OFFER);
            count.fetch_add(len, Ordering::Relaxed);
            onward.write_all(&bytes[..len]).await?;
        }
        std::io::Result::Ok(())
    };

    let counted = Arc::clone(&count);
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            tokio::spawn(pass(near, Arc::clone(&counted)));
        }
    });
    (address, count)
}
