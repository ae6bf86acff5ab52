//! Socket activation: the command gets the sockets, or the member refuses them.

use std::io::Read;
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::process::Command;

use super::cluster::{HUSTINGS, RunCluster, with_script};
use crate::support::ports;
use crate::support::waiting::PATIENCE;

/// Returns the member `a`, with a socket at `address` passed the way that systemd passes it.
fn activated(cluster: &RunCluster, address: &str) -> Command {
    let script = r#"export LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_PIDFDID=7 WATCHDOG_PID=$$
        exec "$@" 3<&0 </dev/null"#;
    let mut manager = Command::new("sh");
    manager.args(["-c", script, "sh", HUSTINGS]);

    let mut member = cluster.member(manager, "a");
    member.stdin(OwnedFd::from(TcpListener::bind(address).unwrap()));
    member
}

#[test]
#[ignore = "needs python3"]
fn each_run_of_the_command_accepts_on_the_activated_socket() {
    const SERVE_ONCE: &str = "import os, socket
own = [os.environ[name] == str(os.getpid()) for name in ('LISTEN_PID', 'WATCHDOG_PID')]
answer = f'{own} {os.environ.get(\"LISTEN_PIDFDID\")}'
socket.socket(fileno=3).accept()[0].sendall(answer.encode())";

    for mode in [None, Some("--standby")] {
        let mut cluster = RunCluster::of(&[]);
        let address = ports::free();
        let mut member = activated(&cluster, &address);
        member.args(mode).args(["--restart", "always", "--", "python3", "-c", SERVE_ONCE]);
        cluster.spawn("a", &mut member);

        for _ in 0..2 {
            let mut client = TcpStream::connect(&address).unwrap();
            client.set_read_timeout(Some(PATIENCE)).unwrap();
            let mut answer = String::new();
            client.read_to_string(&mut answer).unwrap();
            assert_eq!(answer, "[True, True] None");
        }
        cluster.wait_for_log("a", "the command started");
        assert_eq!(cluster.log("a").contains("wait until the command runs"), mode.is_none());
    }
}

#[test]
fn sockets_of_another_process_are_not_claimed() {
    let mut cluster = RunCluster::of(&[]);
    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    member.envs([("LISTEN_PID", "1"), ("LISTEN_FDS", "1")]);
    cluster.spawn("a", with_script(&mut member, "note pid $LISTEN_PID; work"));

    assert_eq!(cluster.note("pid", 0).text, "pid 1");
}

#[test]
fn a_member_without_a_command_refuses_activated_sockets() {
    for mode in ["--witness", "--socket=socket"] {
        let mut cluster = RunCluster::of(&["a", "b", "c"]);
        cluster.spawn("a", activated(&cluster, &ports::free()).arg(mode));

        assert_eq!(cluster.exit_code("a"), Some(2));
        assert!(cluster.log("a").contains("without a socket unit"));
    }
}

#[test]
fn activating_the_members_own_port_is_refused() {
    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    let mut member = activated(&cluster, cluster.address("a"));
    cluster.spawn("a", with_script(&mut member, "work"));

    assert_eq!(cluster.exit_code("a"), Some(2));
    assert!(cluster.log("a").contains("the member's own address, remove it"));
}
