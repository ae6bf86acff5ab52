//! Connects to several addresses concurrently and keeps the first success (Happy Eyeballs).

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

/// The delay before the next address is tried (RFC 8305, §5). Browsers wait ten times as long,
/// which a leaderless cluster cannot afford.
const HEAD_START: Duration = Duration::from_millis(25);

/// Tries the addresses in order, starting the next when an attempt fails or has had its head start.
/// Returns the first success, or the last error.
pub(super) async fn first<T, F>(
    addresses: Vec<SocketAddr>,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T>
where
    T: Send + 'static,
    F: Future<Output = io::Result<T>> + Send + 'static,
{
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    let mut attempts = JoinSet::new();
    let mut addresses = addresses.into_iter().peekable();

    loop {
        if let Some(address) = addresses.next() {
            attempts.spawn(connect(address));
        }

        tokio::select! {
            biased;
            done = attempts.join_next() => match done {
                Some(Ok(Ok(first))) => return Ok(first),
                Some(Ok(Err(error))) => failure = error,
                Some(Err(_)) => {}
                None => return Err(failure),
            },
            () = sleep(HEAD_START), if addresses.peek().is_some() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    fn address(port: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], port))
    }

    #[tokio::test]
    async fn a_hanging_address_does_not_block_the_others() {
        let connect = |to: SocketAddr| async move {
            match to.port() {
                1 => pending().await,
                2 => Err(io::ErrorKind::ConnectionRefused.into()),
                port => Ok(port),
            }
        };
        let addresses = [1, 2, 3].map(address).to_vec();
        assert_eq!(first(addresses, connect).await.expect("the last one answers"), 3);
        let refused = first(vec![address(2)], connect).await.expect_err("nobody else is there");
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        first(Vec::new(), connect).await.expect_err("no address");
    }
}
