//! Finds the owner of a client's socket on Linux, and judges it.

use std::net::SocketAddr;

use super::proc_net::Tables;
use super::sock_diag::SockDiag;
use super::{Ends, Refusal, namespace};

/// Checks the clients of one listener. It takes all that it needs at its start, so that it still
/// works at the limits of processes and open files, when an operator needs it most.
pub(in crate::net::transport::grpc) struct UserCheck {
    source: Source,
    unmapped_id: Option<u32>,
}

enum Source {
    SockDiag(SockDiag),
    /// For a kernel without sock_diag, or a sandbox that forbids netlink.
    Tables(Tables),
}

impl UserCheck {
    pub(in crate::net::transport::grpc) fn start(listener: Option<SocketAddr>) -> UserCheck {
        let source = match listener.and_then(SockDiag::open) {
            Some(sock_diag) => Source::SockDiag(sock_diag),
            None => Source::Tables(Tables::start()),
        };
        UserCheck { source, unmapped_id: namespace::unmapped_id() }
    }

    pub(super) async fn of(&self, ends: Ends) -> Result<(), Refusal> {
        let owner = match &self.source {
            Source::SockDiag(sock_diag) => sock_diag.owner(ends),
            Source::Tables(tables) => tables.owner(ends).await,
        };

        match owner {
            None => Err(Refusal::Unknown),
            Some(user) if Some(user) == self.unmapped_id => Err(Refusal::Unmapped),
            Some(user) if user == 0 || user == rustix::process::geteuid().as_raw() => Ok(()),
            Some(_) => Err(Refusal::OtherUser),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::{Shutdown, TcpListener, TcpStream};
    use std::sync::Arc;
    use std::time::{Duration, Instant};

    use super::super::LocalUser;
    use super::*;

    fn connect(listener: &TcpListener, host: &str) -> (TcpStream, TcpStream, Ends) {
        let port = listener.local_addr().expect("bound").port();
        let client = TcpStream::connect((host, port)).expect("it listens");
        let (accepted, address) = listener.accept().expect("a client");
        let ends = Ends { client: address, server: accepted.local_addr().expect("bound") };
        (client, accepted, ends)
    }

    /// The check that the system allows, and the one that reads the tables.
    fn checks(listener: &TcpListener) -> [UserCheck; 2] {
        [listener.local_addr().ok(), None].map(UserCheck::start)
    }

    /// A child process that another test starts holds a copy of a closed socket until its `exec`.
    async fn wait_until_unknown(check: &UserCheck, ends: Ends) {
        let deadline = Instant::now() + Duration::from_secs(30);
        while check.of(ends).await != Err(Refusal::Unknown) {
            assert!(Instant::now() < deadline, "a closed socket still has an owner");
        }
    }

    #[tokio::test]
    async fn an_open_socket_of_this_user_is_admitted_and_a_closed_one_is_not() {
        let mut cases = vec![("127.0.0.1", "127.0.0.1"), ("127.0.0.2", "127.0.0.2")];
        if TcpListener::bind("[::1]:0").is_ok() {
            let mapped = "::ffff:127.0.0.1";
            cases.extend([("::1", "::1"), ("127.0.0.1", mapped), (mapped, "127.0.0.1")]);
        }

        for (listen, host) in cases {
            let listener = TcpListener::bind((listen, 0)).expect("a port");
            for check in checks(&listener) {
                let (client, mut accepted, ends) = connect(&listener, host);
                assert_eq!(check.of(ends).await, Ok(()), "{ends:?}");

                // As `nc` does after its request.
                client.shutdown(Shutdown::Write).expect("it is connected");
                assert_eq!(accepted.read(&mut [0]).expect("the end"), 0);
                assert_eq!(check.of(ends).await, Ok(()), "{ends:?}");

                // The kernel shows root as the owner from now on, also in TIME_WAIT.
                drop(client);
                wait_until_unknown(&check, ends).await;
                drop(accepted);
                wait_until_unknown(&check, ends).await;
            }
        }
    }

    #[tokio::test]
    async fn a_listener_at_the_address_of_a_client_that_has_gone_is_not_taken_for_it() {
        let [listener, other] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
        let [server, client] = [&listener, &other].map(|it| it.local_addr().expect("bound"));

        for check in checks(&listener) {
            assert_eq!(check.of(Ends { client, server }).await, Err(Refusal::Unknown));
        }
    }

    #[tokio::test]
    async fn the_id_of_unmapped_users_is_refused_even_if_it_is_the_members_own() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let (_client, _accepted, ends) = connect(&listener, "127.0.0.1");
        let unmapped_id = Some(rustix::process::geteuid().as_raw());

        for check in checks(&listener) {
            assert_eq!(UserCheck { unmapped_id, ..check }.of(ends).await, Err(Refusal::Unmapped));
        }
    }

    #[tokio::test]
    async fn a_connection_is_looked_up_once() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let check = Arc::new(UserCheck::start(listener.local_addr().ok()));
        let (client, _accepted, ends) = connect(&listener, "127.0.0.1");
        let user = LocalUser::new(check.clone(), Some(ends));
        assert_eq!(user.check().await, Ok(()));

        drop(client);
        wait_until_unknown(&check, ends).await;
        assert_eq!(user.check().await, Ok(()));
    }
}
