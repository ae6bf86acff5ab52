//! One connection to whichever address of a name answers first.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

/// How much earlier than the next one an address is tried (RFC 8305, §5). Browsers wait for ten
/// times as long; a cluster without a leader must not.
const HEAD_START: Duration = Duration::from_millis(25);

/// Tries the addresses in their order, each next one once those before it have failed or had their
/// head start. The first success wins: an address that swallows packets, or accepts and says
/// nothing, costs its head start.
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

    /// N7.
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
