//! Runs the examples of `Service`, each as three replicas.

mod streams;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use crate::support::process;
use crate::support::replicas::Service;
use crate::support::waiting::wait_for;

// Each runs as a child of this binary, because cargo builds no examples for a filtered test run.
#[path = "../../../../examples"]
mod examples {
    /// Shadows `std::format` in the examples below, so that they run unchanged on free ports.
    macro_rules! format {
        ($($arguments:tt)*) => {
            crate::support::replicas::with_free_port(std::format!($($arguments)*))
        };
    }

    #[path = "../tests/support/programs/redirecting.rs"]
    pub(super) mod redirecting;
    pub(super) mod service;
    #[cfg(target_os = "linux")]
    pub(super) mod systemd;
}

/// Returns the whole HTTP response, with status line and headers.
fn http_get(address: &str, path: &str) -> Option<String> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;

    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    Some(answer)
}

/// One replica works, and its election is exported. At SIGTERM it hands over and exits.
#[test]
fn the_readmes_service_exports_its_trace_and_hands_over() {
    if process::is_child() {
        return examples::service::main().expect("the example succeeds");
    }
    let collector = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoint = format!("http://{}", collector.local_addr().expect("an address"));
    let (sender, exported) = std::sync::mpsc::channel();
    let keep = async move |body: bytes::Bytes| drop(sender.send(body));
    let routes = axum::Router::new().fallback(keep);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    collector.set_nonblocking(true).expect("a socket");
    runtime
        .spawn(async { axum::serve(tokio::net::TcpListener::from_std(collector)?, routes).await });

    let mut service = Service::start(&[7300], |program| {
        program.env("OTEL_EXPORTER_OTLP_ENDPOINT", &endpoint);
        program.env("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");
        program.env("OTEL_BSP_SCHEDULE_DELAY", "50");
    });
    let working = || {
        (0..3).find(|replica| {
            let answer = http_get(&service.addresses[&(7300 + replica)], "/leader");
            answer.is_some_and(|answer| answer.starts_with("HTTP/1.1 200"))
        })
    };
    let leader: usize = wait_for("a replica to work", working);
    wait_for("the election's trace", || {
        exported.try_iter().any(|body| {
            let mut export = Vec::new();
            flate2::read::GzDecoder::new(&body[..]).read_to_end(&mut export).expect("gzip");
            String::from_utf8_lossy(&export).contains("raft.election.won")
        })
    });

    service.terminate(leader);
    let exit = service.replicas[leader].wait_for_exit();
    assert!(exit.success(), "at SIGTERM it ends with {exit}");
    wait_for("another replica to work", working);
    let journal = service.folder.path().join(format!("data/n{leader}/hustings.journal"));
    assert!(std::fs::read_to_string(journal).expect("a journal").contains("work_started"));
}

/// Stands in for systemd's notification socket.
#[cfg(target_os = "linux")]
struct Systemd {
    socket: std::os::unix::net::UnixDatagram,
    folder: tempfile::TempDir,
}

#[cfg(target_os = "linux")]
impl Systemd {
    fn new() -> Systemd {
        let folder = tempfile::tempdir().expect("a folder");
        let socket = std::os::unix::net::UnixDatagram::bind(folder.path().join("notify"));
        let socket = socket.expect("a socket");
        socket.set_read_timeout(Some(Duration::from_mins(1))).expect("a limit");
        Systemd { socket, folder }
    }

    fn supervise(&self, program: &mut std::process::Command) {
        program.env("NOTIFY_SOCKET", self.folder.path().join("notify"));
        program.env("WATCHDOG_USEC", "300000");
    }

    fn receive(&self) -> String {
        let mut received = [0; 64];
        // On Linux, a read with a timeout is interrupted when its process is suspended and resumed.
        let length = loop {
            match self.socket.recv(&mut received) {
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                result => break result.expect("the service reports"),
            }
        };
        String::from_utf8_lossy(&received[..length]).trim().to_owned()
    }
}

/// Under `Type=exec`, the watchdog runs from the start.
#[test]
#[cfg(target_os = "linux")]
fn a_service_that_waits_for_its_peers_feeds_the_watchdog_and_is_not_ready() {
    if process::is_child() {
        return examples::systemd::main().expect("the example succeeds");
    }
    let systemd = Systemd::new();
    let _service = Service::start_only(&["0"], &[7340], |program| systemd.supervise(program));

    assert_eq!([(); 6].map(|()| systemd.receive()), ["WATCHDOG=1"; 6]);
}

/// Each replica sends `READY=1` once, and otherwise only `WATCHDOG=1`.
#[test]
#[cfg(target_os = "linux")]
fn a_service_tells_systemd_when_it_is_ready() {
    if process::is_child() {
        return examples::systemd::main().expect("the example succeeds");
    }
    let systemd = Systemd::new();
    let service = Service::start(&[7340], |program| systemd.supervise(program));

    // A replica may feed its watchdog many times before the slowest one is ready.
    let mut received: Vec<String> = Vec::new();
    let ready = |received: &[String]| received.iter().filter(|word| *word == "READY=1").count();
    wait_for("all three to be ready", || {
        received.push(systemd.receive());
        ready(&received) == 3
    });
    received.extend((0..6).map(|_| systemd.receive()));
    assert_eq!(ready(&received), 3, "each of the three, once: {received:?}");
    assert!(received.iter().all(|word| word == "READY=1" || word == "WATCHDOG=1"), "{received:?}");
    drop(service);
}

/// Followers redirect to the leader, and to its successor after it is killed.
#[test]
fn each_replica_directs_clients_to_the_leader() {
    if process::is_child() {
        return examples::redirecting::main().expect("the service succeeds");
    }
    let mut service = Service::start(&[7320, 7330], |_| {});
    // The leader answers itself; the others name its address.
    let agreed_leader = |asked: &[usize]| {
        let answers: Option<Vec<String>> = asked
            .iter()
            .map(|asked| http_get(&service.addresses[&(7330 + asked)], "/answer/0?a=b"))
            .collect();
        let answers = answers?;
        let leader = answers.iter().position(|answer| answer.contains(" under fence "))?;
        let location =
            format!("location: http://{}/answer/0?a=b", service.addresses[&(7330 + asked[leader])]);
        let rest = answers.iter().enumerate().filter(|(at, _)| *at != leader);
        rest.clone()
            .all(|(_, answer)| answer.starts_with("HTTP/1.1 307") && answer.contains(&location))
            .then_some(asked[leader])
    };
    let leader = wait_for("all lead to one", || agreed_leader(&[0, 1, 2]));
    service.replicas[leader].kill().expect("it runs");
    let others: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
    wait_for("the others lead to a new one", || agreed_leader(&others));
}
