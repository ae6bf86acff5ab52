//! The real HAProxy, with `examples/haproxy.cfg`.

// Only Linux has further loopback addresses without setup.
#![cfg(target_os = "linux")]

mod dns;

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use super::member::{NodeCluster, wait_for};
use crate::support::backends::program::{Program, get, port};
use crate::support::{ports, process};
use dns::Dns;

const IDS: [&str; 3] = ["a", "b", "c"];

/// The DNS name of a server in the example.
fn name(n: usize) -> String {
    format!("planner-{n}.planner.team.svc.cluster.local")
}

/// Answers every request with `id`. It outlives its member, so only the check can move requests away.
///
/// To `/slow` it sends the head at once, and the body when the client has sent its own.
fn application(address: &str, id: &'static str) {
    let listener = TcpListener::bind(address).expect("a free port");
    let answer = move |stream: TcpStream| {
        let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let head: Vec<String> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
        let _ = write!(&stream, "HTTP/1.0 200 OK\r\ncontent-length: {}\r\n\r\n", id.len());
        if head.first().is_some_and(|line| line.contains("/slow")) {
            lines.next();
        }
        let _ = write!(&stream, "{id}");
    };
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || answer(stream));
        }
    });
}

fn leads(cluster: &NodeCluster, id: &str) -> bool {
    get(cluster.address(id), "/leader").is_some()
}

struct Proxy {
    frontend: String,
    dns: Dns,
    _program: Program,
}

impl Proxy {
    /// The example with this DNS server, and with the ports of each application and its member.
    fn start(dns: Dns, servers: &[[String; 2]]) -> Proxy {
        let frontend = ports::free();
        let mut text = include_str!("../../../../examples/haproxy.cfg").to_owned();
        let mut replace = |old: &str, new: &str| {
            assert!(text.contains(old), "{old}");
            text = text.replace(old, new);
        };
        replace("bind 127.0.0.1:8080", &format!("bind {frontend}"));
        replace("parse-resolv-conf", &format!("nameserver test {}", dns.address));
        for (n, [application, member]) in servers.iter().enumerate() {
            let server = format!("{}:{} check port {}", name(n), port(application), port(member));
            replace(&format!("{}:8080 check port 7300", name(n)), &server);
        }

        let program = Program::start("haproxy", &process::find("haproxy"), |command, folder| {
            std::fs::write(folder.join("haproxy.cfg"), text).expect("a file");
            command.arg("-db").arg("-f").arg(folder.join("haproxy.cfg"));
        });
        Proxy { frontend, dns, _program: program }
    }

    /// Three members with the default tolerance of `hustings run`, and a proxy for them.
    fn with_cluster() -> (Proxy, NodeCluster) {
        let (mut cluster, dns) = (NodeCluster::plain(&IDS), Dns::start());
        let mut servers = Vec::new();
        for (n, id) in IDS.into_iter().enumerate() {
            cluster.start_with(id, &["--tolerate-pauses", "2000"]);
            dns.set(&name(n), Ipv4Addr::LOCALHOST);
            let address = ports::free();
            application(&address, id);
            servers.push([address, cluster.address(id).to_owned()]);
        }
        (Proxy::start(dns, &servers), cluster)
    }

    /// Round robin would spread these requests over all servers that are up.
    fn reaches_only(&self, id: &str) -> bool {
        (0..10).all(|_| get(&self.frontend, "/").is_some_and(|body| body == id.as_bytes()))
    }

    fn await_leader(&self, cluster: &NodeCluster) -> &'static str {
        wait_for("all requests to reach the leader", || {
            IDS.into_iter().find(|id| leads(cluster, id) && self.reaches_only(id))
        })
    }

    /// Sends a request that stays in flight. The result finishes it, and returns the answer's body.
    fn begin_request(&self) -> impl FnOnce() -> String + use<> {
        let mut stream = TcpStream::connect(&self.frontend).expect("it listens");
        write!(stream, "POST /slow HTTP/1.0\r\ncontent-length: 1\r\n\r\n").expect("it is sent");
        let mut reader = BufReader::new(stream);
        let head = (&mut reader).lines().map_while(Result::ok);
        head.take_while(|line| !line.is_empty()).for_each(drop);
        move || {
            let _ = writeln!(reader.get_mut());
            std::io::read_to_string(reader).unwrap_or_default()
        }
    }
}

#[test]
#[ignore = "needs haproxy"]
fn haproxy_follows_the_leader_through_a_kill_and_cuts_no_request() {
    let (proxy, mut cluster) = Proxy::with_cluster();
    let first = proxy.await_leader(&cluster);

    let finish = proxy.begin_request();
    cluster.kill(first);
    let second = proxy.await_leader(&cluster);
    // A pause of the host or the network fails the check just as this kill did.
    assert_eq!(finish(), first, "a failed check cut a request");

    // The last member has no quorum.
    cluster.kill(second);
    let is_refused = |_| get(&proxy.frontend, "/").is_none();
    wait_for("no server to be up", || (0..10).all(is_refused).then_some(()));
}

#[test]
#[ignore = "needs haproxy"]
fn haproxy_serves_every_request_during_a_tolerated_pause() {
    const PAUSE: Duration = Duration::from_secs(2);
    let (proxy, cluster) = Proxy::with_cluster();
    wait_for("a pause that a busy machine did not prolong", || {
        let leader = proxy.await_leader(&cluster);
        let (finish, began) = (proxy.begin_request(), Instant::now());
        let (served, took) = std::thread::scope(|scope| {
            let pause = scope.spawn(|| {
                cluster.pause(&[leader], PAUSE);
                leads(&cluster, leader).then(|| began.elapsed())
            });
            let mut served = true;
            while !pause.is_finished() {
                served &= proxy.reaches_only(leader);
                std::thread::park_timeout(PAUSE / 50);
            }
            (served, pause.join().expect("no panic"))
        });

        (took? < PAUSE + PAUSE / 10).then(|| {
            assert_eq!(finish(), leader, "the request in flight was cut");
            assert!(served && proxy.reaches_only(leader), "a new request was refused");
        })
    });
}

#[test]
#[ignore = "needs haproxy"]
fn haproxy_starts_without_a_name_and_follows_it_to_a_new_address() {
    let server = [ports::free(), ports::free()];
    let proxy = Proxy::start(Dns::start(), std::slice::from_ref(&server));
    wait_for("a lookup that fails", || proxy.dns.has_denied(&name(0)).then_some(()));
    for (host, id) in [(2, "old"), (3, "new")] {
        let ip = Ipv4Addr::new(127, 0, 0, host);
        let [own, listen] = server.each_ref().map(|address| format!("{ip}:{}", port(address)));
        application(&own, id);
        let hustings = env!("CARGO_BIN_EXE_hustings").as_ref();
        let _member = Program::start("hustings", hustings, |command, folder| {
            command.args(["run", "--single", "--listen", &listen, "--data"]).arg(folder.join("a"));
            command.args(["--", "sleep", "600"]);
        });
        proxy.dns.set(&name(0), ip);
        wait_for("requests to reach that address", || proxy.reaches_only(id).then_some(()));
    }
}
