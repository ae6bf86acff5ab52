//! The lease protocol, spoken line by line. `clients/conformance` tests it through the clients.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};

use super::cluster::{HUSTINGS, RunCluster, with_signals};
use crate::support::waiting::{PATIENCE, wait_for};

pub(super) struct Client {
    stream: BufReader<UnixStream>,
    /// When the last request was sent. A lease in its answer counts from then.
    sent: Instant,
    /// The end of the newest lease.
    lease_end: Instant,
}

impl Client {
    pub(super) fn of(path: &Path) -> Client {
        let stream = wait_for("the socket", || UnixStream::connect(path).ok());
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        Client { stream: BufReader::new(stream), sent: Instant::now(), lease_end: Instant::now() }
    }

    pub(super) fn send(&mut self, line: &str) {
        self.sent = Instant::now();
        self.stream.get_ref().write_all(format!("{line}\n").as_bytes()).expect("it is sent");
    }

    pub(super) fn read(&mut self) -> Value {
        let mut line = String::new();
        self.stream.read_line(&mut line).expect("an answer");
        let answer: Value = serde_json::from_str(&line).expect("JSON");
        if let Some(lease) = answer["lease_ms"].as_u64() {
            self.lease_end = self.sent + Duration::from_millis(lease);
        }
        answer
    }

    pub(super) fn ask(&mut self, op: &str) -> Value {
        self.send(&json!({ "v": 1, "op": op }).to_string());
        self.read()
    }

    /// Asks to lead, waits for the grant, and returns its fence.
    pub(super) fn lead(&mut self) -> u64 {
        let fence = self.ask("lead")["fence"].as_u64().expect("a grant");
        assert_eq!(self.ask("renew")["state"], "leading");
        fence
    }

    /// Declares a job, leads, and returns the id of the first attempt.
    pub(super) fn start_job(&mut self, schedule: &str) -> u64 {
        self.send(
            &json!({ "v": 1, "op": "job", "name": "backup", "schedule": schedule }).to_string(),
        );
        self.read();
        self.ask("lead");
        wait_for("an attempt", || self.ask("renew")["start"][0]["id"].as_u64())
    }
}

fn start_sidecar(cluster: &mut RunCluster, node: &str, flags: &[&str]) -> Client {
    let path = cluster.path(&format!("{node}.sock"));
    let mut member = cluster.member(with_signals("--default-signal"), node);
    cluster.spawn(node, member.args(flags).env("HUSTINGS_SOCKET", &path));
    Client::of(&path)
}

#[test]
fn leadership_goes_where_a_client_waits_and_each_fence_to_one_connection() {
    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|node| start_sidecar(&mut cluster, node, &[]));
    let first = b.lead();
    assert_eq!(cluster.get("b", "/leader").0, 200);
    assert_eq!(cluster.get("a", "/status").1["work"]["state"], "idle");
    wait_for("the note of missing standbys", || {
        b.ask("renew");
        let status = cluster.status("b");
        let mut lines = status.lines().skip_while(|line| !line.contains("Voters: "));
        lines.nth(1).is_some_and(|line| line.contains("No other member waits to run the work"))
    });

    let mut sibling = Client::of(&cluster.path("b.sock"));
    sibling.send(r#"{"v":1,"op":"lead"}"#);
    a.send(r#"{"v":1,"op":"lead"}"#);
    wait_for("the leader hears of a", || {
        b.ask("renew");
        cluster.get("b", "/status").1["members"][0]["willingness"] == "willing"
    });

    b.send(r#"{"v":1,"op":"release","error":"no database"}"#);
    assert!(a.read()["fence"].as_u64() > Some(first));
    assert!(Instant::now() < b.lease_end, "a release hands over before the lease ends");
    assert_eq!(cluster.get("b", "/status").1["work"]["last_failure"]["message"], "no database");

    a.ask("renew");
    for (to, cause) in [("b", "b had work that failed"), ("c", "c is idle")] {
        let mut transfer = cluster.admin("transfer", "a", &["--to-member", to]);
        let output = transfer.stderr(Stdio::piped()).output().expect("it runs");
        assert!(String::from_utf8_lossy(&output.stderr).contains(cause), "{output:?}");
        assert_eq!(output.status.code(), Some(1));
        assert_eq!(a.ask("renew")["stop"], false);
    }

    c.send(r#"{"v":1,"op":"lead"}"#);
    wait_for("c to wait", || cluster.get("c", "/status").1["work"]["state"] == "waiting");
    let mut transfer =
        cluster.admin("transfer", "a", &["--to-member", "c"]).spawn().expect("it runs");
    wait_for("the stop", || a.ask("renew")["stop"] == true);
    assert_eq!(a.ask("renew")["state"], "leading", "the lease is renewed while the job finishes");
    assert_eq!(a.ask("release")["state"], "idle");
    assert!(c.read()["fence"].as_u64() > Some(first + 1));
    assert!(transfer.wait().expect("it ends").success());

    c.ask("release");
    assert!(sibling.read()["fence"].as_u64() > Some(first + 2));
}

#[test]
fn a_client_that_releases_at_once_in_a_loop_backs_off() {
    for finished in [true, false] {
        let mut cluster = RunCluster::of(&[]);
        let mut client = start_sidecar(&mut cluster, "a", &[]);
        let release = json!({ "v": 1, "op": "release", "finished": finished }).to_string();
        client.lead();

        let began = Instant::now();
        for _ in 0..5 {
            client.send(&release);
            client.read();
            client.lead();
        }

        // The waits are 0, 100, 200, 400 and 800 ms.
        assert!(began.elapsed() >= Duration::from_secs(1), "finished: {finished}");
    }
}

#[test]
fn a_closed_connection_and_a_killed_member_are_waited_out() {
    let mut cluster = RunCluster::of(&[]);
    let mut first = start_sidecar(&mut cluster, "a", &["--tolerate-pauses", "1s"]);
    first.lead();
    let lease_end = first.lease_end;
    drop(first);

    let mut second = Client::of(&cluster.path("a.sock"));
    second.ask("lead");
    assert!(Instant::now() >= lease_end);

    second.ask("renew");
    cluster.signal("a", Signal::KILL);
    cluster.exit_code("a");
    start_sidecar(&mut cluster, "a", &["--tolerate-pauses", "10ms"]).ask("lead");
    assert!(Instant::now() >= second.lease_end);
}

#[test]
fn a_holder_that_stops_renewing_is_replaced_after_the_work_timeout() {
    let mut cluster = RunCluster::of(&[]);
    let flags = ["--tolerate-pauses", "500ms", "--work-timeout", "2s"];
    let mut silent = start_sidecar(&mut cluster, "a", &flags);
    let (began, fence) = (Instant::now(), silent.lead());
    assert!(Client::of(&cluster.path("a.sock")).lead() > fence);
    assert!(began.elapsed() >= Duration::from_secs(2));
    assert_eq!(silent.ask("renew")["state"], "idle");
    cluster.wait_for_log("a", "stalled");
}

#[test]
fn bad_clients_are_refused_and_cost_no_lease() {
    let mut cluster = RunCluster::of(&[]);
    let mut holder = start_sidecar(&mut cluster, "a", &[]);
    let path = cluster.path("a.sock");
    assert_eq!(path.metadata().expect("a socket").permissions().mode() & 0o777, 0o600);
    holder.lead();

    for (line, error) in [
        ("x".repeat(100_000), "line_too_long"),
        ("GET / HTTP/1.1".to_owned(), "invalid_request"),
        (r#"{"v":1,"op":"renew","progres":true}"#.to_owned(), "invalid_request"),
        (r#"{"v":2,"op":"renew"}"#.to_owned(), "unsupported_version"),
        (r#"{"v":1,"op":"lead"}"#.to_owned(), "already_leading"),
    ] {
        holder.send(&line);
        assert_eq!(holder.read()["error"], error);
    }

    let mut slow = Client::of(&path);
    slow.send(&[r#"{"v":1,"op":"renew"}"#; 1000].join("\n"));
    // Writing fails once the member has closed the connection.
    wait_for("the close", || slow.stream.get_ref().write_all(b" ").is_err());
    wait_for("the refusal", || slow.read()["error"] == "slow_reader");

    // With the holder, the last of these is one client too many.
    let mut crowd: Vec<Client> = (0..128).map(|_| Client::of(&path)).collect();
    assert_eq!(crowd[127].read()["error"], "too_many_clients");
    assert_eq!(crowd[126].ask("renew")["state"], "idle");
    assert_eq!(holder.ask("renew")["stop"], false);

    std::fs::remove_file(&path).expect("a socket");
    drop(crowd);
    assert_eq!(Client::of(&path).ask("renew")["state"], "idle");
}

#[test]
fn a_standby_command_is_started_again_and_stopped_only_after_the_job() {
    let script = "trap 'note term; exit' TERM; note start; [ -e up ] || exit 3; note serving $HUSTINGS_SOCKET; sleep 600 & wait";
    let mut cluster =
        RunCluster::single(&["--standby"], &script.replace("note ", "HUSTINGS_FENCE=0 note "));
    cluster.note("start", 1);
    cluster.wait_for_log("a", "the command ended (exit status 3)");

    // A process that has only started may have missed the file, and be about to exit.
    cluster.touch("up");
    let serving = cluster.note("serving", 0);
    let mut holder = Client::of(Path::new(&serving.text["serving ".len()..]));
    holder.lead();

    cluster.signal("a", Signal::TERM);
    wait_for("the stop", || holder.ask("renew")["stop"] == true);
    holder.ask("renew");
    assert_eq!(cluster.notes("term"), []);
    holder.ask("release");
    assert_eq!(cluster.exit_code("a"), Some(0));
    assert_eq!(cluster.notes("term").len(), 1);
}

#[test]
fn wrong_flags_and_paths_are_refused_before_anything_is_written() {
    let mut cluster = RunCluster::of(&[]);
    let _serving = start_sidecar(&mut cluster, "a", &[]);
    cluster.touch("file");
    let long = "s".repeat(120);

    for (flags, problem) in [
        (&["--standby"][..], "--standby needs a command"),
        (&["--socket", "s", "--", "true"], "needs --standby"),
        (&["--socket-mode", "660", "--", "true"], "needs --standby or --socket"),
        (&["--socket", "s", "--socket-mode", "rw"], "octal"),
        (&["--socket", "file"], "is no socket"),
        (&["--socket", &long], "longer than"),
        (&["--socket", "missing/s"], "directory that exists"),
        (&["--socket", "a.sock"], "another member serves it"),
    ] {
        let mut member = cluster.member(Command::new(HUSTINGS), "b");
        let output =
            member.args(["--volatile=false", "--data", "b"]).args(flags).output().expect("it runs");
        let stderr_text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && stderr_text.contains(problem), "{stderr_text}");
    }
    assert!(!cluster.path("b").exists() && cluster.path("a.sock").exists());
}

#[test]
#[ignore = "slow: .ci/faults runs it"]
fn jobs_that_only_followers_declare_are_named_through_the_leader() {
    let mut cluster = RunCluster::of(&["a", "b", "c"]);
    cluster.start("a", &["--tolerate-pauses", "5s"], "work");
    start_sidecar(&mut cluster, "b", &["--tolerate-pauses", "5s"]);
    let mut client = start_sidecar(&mut cluster, "c", &["--tolerate-pauses", "5s"]);
    cluster.settle();

    // Only now do the others get work, so neither has ever run its job.
    cluster.signal("b", Signal::TERM);
    assert_eq!(cluster.exit_code("b"), Some(0));
    cluster.start("b", &["--tolerate-pauses", "5s", "--schedule", "@yearly"], ":");
    client.send(r#"{"v":1,"op":"job","name":"backup","schedule":"@daily"}"#);
    client.read();
    client.send(r#"{"v":1,"op":"lead"}"#);

    cluster.wait_for_log("c", "the leader does not run (job backup)");
    cluster.wait_for_log("b", "the leader does not run (job command)");
    wait_for("the leader to learn of it", || {
        let alone = cluster.admin("status", "a", &["--alone"]).output().expect("it runs");
        String::from_utf8_lossy(&alone.stdout).contains("c declares a job")
    });
    assert_eq!(cluster.status_code("a"), Some(0), "{}", cluster.status("a"));
}
