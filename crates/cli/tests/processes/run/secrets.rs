//! No output has the password or the key that was in a failure's text.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hustings::internal::Key;
use hustings::jobs::{Job, Jobs};
use hustings::message::{CallError, Reply, Request};
use hustings::record::HardState;
use hustings::settings::Source;
use hustings::storage::{Storage, StorageError};
use hustings::telemetry::{self, Init};
use hustings::transport::memory::MemoryNetwork;
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::{GroupId, TraceContext};
use hustings::{BoxError, Elector, Settings};
use rustix::process::Signal;
use serde_json::json;

use super::cluster::{HUSTINGS, RunCluster};
use super::socket::Client;
use crate::support::members::get;
use crate::support::waiting::{until, wait_for};
use crate::support::{electors, log, process};

/// The password, even if it is cut, the token and each line of the key contain this.
const SECRET: &str = "hunt";
const KEY_LINES: [&str; 3] = [
    "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQghunter2hunter2hu",
    "hunter2+hunter2/hunter2hunter2hunter2hunter2hunter2hunter2hunter",
    "hunter2hunter2hunter2A==",
];

/// The value of a secret variable of each member. No pattern finds it.
const TOKEN: &str = "hunter3Zq7Xw2Lp";

/// The user's name tells which failure an output quotes.
fn url(kind: &str) -> String {
    format!("postgres://{kind}:hunter2@db/planner/{TOKEN}")
}

fn masked(kind: &str) -> String {
    format!("postgres://{kind}:***@db/planner/***")
}

fn pem(separator: &str) -> String {
    let body = KEY_LINES.join(separator);
    ["-----BEGIN PRIVATE KEY-----", &body, "-----END PRIVATE KEY-----"].join(separator)
}

/// All that members have written, exported or answered, by place.
#[derive(Clone, Default)]
struct Outputs(Arc<Mutex<Vec<(&'static str, String)>>>);

impl Outputs {
    fn add(&self, place: &'static str, bytes: impl AsRef<[u8]>) {
        let text = String::from_utf8_lossy(bytes.as_ref()).into_owned();
        self.0.lock().unwrap().push((place, text));
    }

    fn has(&self, place: &str, text: &str) -> bool {
        self.0.lock().unwrap().iter().any(|(own, output)| *own == place && output.contains(text))
    }

    /// Adds the files of a data directory, which hold the job table too, and what `why` says.
    fn add_directory(&self, directory: &Path) {
        for file in fs::read_dir(directory).unwrap() {
            self.add("data", fs::read(file.unwrap().path()).unwrap_or_default());
        }
        let why = Command::new(HUSTINGS).arg("why").arg(directory).output().unwrap();
        self.add("why", why.stdout);
    }

    /// Returns the first leak of each output, with the text before it.
    fn leaks(&self) -> Vec<String> {
        let outputs = self.0.lock().unwrap();
        let leak = |(place, text): &(&str, String)| {
            let (before, _) = text.split_once(SECRET)?;
            let context: Vec<char> = before.chars().rev().take(60).collect();
            Some(format!("{place}: {}", String::from_iter(context.iter().rev())))
        };

        let mut leaks: Vec<String> = outputs.iter().filter_map(leak).collect();
        leaks.sort();
        leaks.dedup();
        leaks
    }

    /// Starts a collector that keeps each export, and refuses it with a password in the reason.
    fn collect(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let outputs = self.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let _ = outputs.receive_export(&stream);
            }
        });
        endpoint
    }

    fn receive_export(&self, mut stream: &TcpStream) -> std::io::Result<()> {
        let mut request = BufReader::new(stream);
        let head = (&mut request).lines().map_while(Result::ok).take_while(|it| !it.is_empty());
        let len = head.filter_map(|it| it.strip_prefix("content-length: ")?.parse().ok()).last();
        let mut body = vec![0; len.unwrap_or(0)];
        request.read_exact(&mut body)?;
        let mut export = Vec::new();
        flate2::read::GzDecoder::new(&body[..]).read_to_end(&mut export)?;
        self.add("export", export);

        let head = "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close";
        write!(stream, "{head}\r\n\r\n{}", url("collector"))
    }
}

#[test]
fn no_kind_of_failure_exports_a_password() {
    if process::passed_in_child() {
        return;
    }
    let outputs = Outputs::default();
    let endpoint = outputs.collect();

    fail_starts(&outputs, &endpoint);
    fail_launches(&outputs, &endpoint);
    fail_clients(&outputs, &endpoint);
    fail_embedded(&outputs, &endpoint);

    assert_eq!(outputs.leaks(), [""; 0]);

    // Each failure is still recorded, with all but its password.
    for kind in ["command", "plain", "scheduled", "standby", "client", "client-job", "work", "job"]
    {
        for place in ["data", "export"] {
            assert!(outputs.has(place, &masked(kind)), "{kind} is not in {place}");
        }
    }
    for kind in ["panic", "job-panic", "storage", "transport", "unfit"] {
        assert!(outputs.has("data", &masked(kind)), "{kind} is not in the journal");
    }
    assert!(outputs.has("why", &masked("command")) && outputs.has("export", &masked("load")));
    assert!(outputs.has("log", &masked("collector")) && outputs.has("log", &masked("variable")));
}

/// Returns `hustings run` for the single member `a`, which exports to `endpoint`.
fn member(cluster: &RunCluster, endpoint: &str) -> Command {
    let mut member = cluster.member(Command::new(HUSTINGS), "a");
    member.arg("--single").env("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint);
    member.env("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf").env("API_TOKEN", TOKEN);
    member
}

/// Returns a member that has run and stopped, so that its directory records failed starts.
fn stopped_member() -> RunCluster {
    let mut cluster = RunCluster::of(&["a"]);
    cluster.start("a", &["--single"], "work");
    cluster.note("start", 0);
    cluster.signal("a", Signal::TERM);
    assert_eq!(cluster.exit_code("a"), Some(0));
    cluster
}

fn fail_to_start(outputs: &Outputs, member: &mut Command) -> String {
    let output = member.output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    outputs.add("log", &output.stderr);
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn fail_starts(outputs: &Outputs, endpoint: &str) {
    let cluster = stopped_member();

    // Errors cut long values. The padding puts each cut within the password.
    let cut_at = |len: usize| format!("a://{}:hunter2@db/{}", "x".repeat(len - 10), "x".repeat(99));
    for arguments in [
        ["--drain-limit", &cut_at(200), "--", "true"],
        ["--group", &cut_at(20), "--", "true"],
        ["--schedule", &url("schedule"), "--", "true"],
        ["--priority", "ann:hunter2@db", "--", "true"],
        ["--restart", "always", "--", "ann:hunter2@db"],
        ["--restart", "always", "--", &format!("psql {}", url("command"))],
    ] {
        fail_to_start(outputs, member(&cluster, endpoint).args(arguments));
        outputs.add_directory(&cluster.path("a"));
    }
}

/// Waits until the journal has the failure. Then stops the member, and adds its outputs.
fn finish(mut cluster: RunCluster, kind: &str, outputs: &Outputs) {
    wait_for(kind, || cluster.read("a/hustings.journal").contains(&format!("postgres://{kind}:")));
    for path in ["/status", "/metrics"] {
        outputs.add("status", get(cluster.address("a"), path).unwrap().1);
    }
    outputs.add("status", cluster.status("a"));

    cluster.signal("a", Signal::TERM);
    assert_eq!(cluster.exit_code("a"), Some(0));
    outputs.add("log", cluster.log("a"));
    outputs.add_directory(&cluster.path("a"));
}

/// The command's path is a URL. It runs once, and cannot be started again.
fn fail_launches(outputs: &Outputs, endpoint: &str) {
    for (kind, flags) in
        [("plain", &[][..]), ("scheduled", &["--schedule", "1s"]), ("standby", &["--standby"])]
    {
        let mut cluster = RunCluster::of(&["a"]);
        let script = cluster.path(&url(kind));
        fs::create_dir_all(script.parent().unwrap()).unwrap();
        fs::write(&script, "#!/bin/sh\nchmod -x \"$0\"; exit 1\n").unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();

        let mut member = member(&cluster, endpoint);
        cluster.spawn("a", member.args(flags).args(["--", &url(kind)]));
        finish(cluster, kind, outputs);
    }
}

/// Speaks the protocol of the Python and Node packages, and masks nothing.
fn fail_clients(outputs: &Outputs, endpoint: &str) {
    for kind in ["client", "client-job"] {
        let mut cluster = RunCluster::of(&["a"]);
        let mut member = member(&cluster, endpoint);
        cluster.spawn("a", member.args(["--socket", "a.sock"]));
        let mut client = Client::of(&cluster.path("a.sock"));
        let error = format!("{} {}", url(kind), pem("\n"));

        if kind == "client" {
            client.lead();
            client.send(&json!({ "v": 1, "op": "release", "error": error }).to_string());
        } else {
            let ended = [json!({ "id": client.start_job("1s"), "error": error })];
            client.send(&json!({ "v": 1, "op": "renew", "ended": ended }).to_string());
            client.read();
            client.send(r#"{"v":1,"op":"release"}"#);
        }
        finish(cluster, kind, outputs);
    }
}

/// A storage and a transport whose errors quote their server's URL.
#[derive(Clone, Copy, PartialEq)]
enum Remote {
    FailsToLoad,
    /// It saves only the state with which a member starts.
    FailsLater,
    Fails,
}

impl Storage for Remote {
    fn load(&mut self, _: &GroupId) -> Result<Option<HardState>, StorageError> {
        if *self == Remote::FailsToLoad { Err(StorageError::Other(url("load"))) } else { Ok(None) }
    }

    fn save(&mut self, _: &[(GroupId, HardState)]) -> Result<(), StorageError> {
        match std::mem::replace(self, Remote::Fails) {
            Remote::Fails => Err(StorageError::Other(url("storage"))),
            _ => Ok(()),
        }
    }
}

impl Transport for Remote {
    async fn start(&self, _: Inbox) -> Result<(), TransportError> {
        Ok(())
    }

    async fn call(&self, _: Request, _: TraceContext, _: Duration) -> Result<Reply, CallError> {
        Err(CallError::Unreachable(url("transport")))
    }

    async fn stop(&self) {}
}

fn fail_embedded(outputs: &Outputs, endpoint: &str) {
    // Only a new process can be given variables.
    let mut child = process::child_running(&process::this_binary(), &[], EMBEDDED);
    let directory = tempfile::tempdir().unwrap();
    child.current_dir(&directory).env("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint);
    child.env("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf").env("API_TOKEN", TOKEN);
    let output = child.env("OTEL_EXPORTER_OTLP_TIMEOUT", url("variable")).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    for place in ["log", "status"] {
        let text = fs::read_to_string(directory.path().join(place)).unwrap();
        text.lines().for_each(|line| outputs.add(place, line));
    }
    for journal in fs::read_dir(directory.path().join("journals")).unwrap() {
        outputs.add_directory(&journal.unwrap().path());
    }
}

const EMBEDDED: &str = "processes::run::secrets::embedded_members";

/// The child of [`fail_embedded`]. It leaves its outputs in the working directory.
#[tokio::test]
async fn embedded_members() {
    if !process::is_child() {
        return;
    }
    log::start();
    let exporter = telemetry::init(Init::new("planner").without_subscriber()).unwrap();
    let single = || electors::builder(&MemoryNetwork::new(1), 1, 0);
    single().storage(Remote::FailsToLoad).start().await.unwrap_err();

    let mut statuses = String::new();
    for kind in ["work", "panic", "job", "job-panic", "storage", "transport", "unfit"] {
        let builder = match kind {
            "storage" => single().storage(Remote::FailsLater),
            "transport" => electors::builder(&MemoryNetwork::new(1), 2, 0).transport(Remote::Fails),
            _ => single(),
        };
        fs::create_dir_all(format!("journals/{kind}")).unwrap();
        let journal = format!("journals/{kind}/hustings.journal");
        let elector = builder.journal(&journal).start().await.unwrap();

        tokio::spawn(fail_work(elector.clone(), kind));
        let quoted = format!("postgres://{kind}:");
        until(kind, || fs::read_to_string(&journal).unwrap().contains(&quoted)).await;
        statuses += &format!("{:?}\n", elector.status().await);
        elector.shutdown().await;
    }
    drop(exporter);

    let lines = log::lines(|_| true).into_iter().map(|line| format!("{line:?}\n"));
    fs::write("log", String::from_iter(lines)).unwrap();
    fs::write("status", statuses).unwrap();
}

async fn fail_work(elector: Elector, kind: &'static str) {
    let fail = move || -> Result<(), BoxError> {
        assert!(!kind.ends_with("panic"), "{}", url(kind));
        Err(url(kind).into())
    };
    let jobs = Jobs::new([Job::scheduled("backup", "1s", move |_, _| async move { fail() })]);
    let jobs = jobs.unwrap();

    let never = std::future::pending::<()>();
    match kind {
        "unfit" => elector.set_fit(false, url(kind)).unwrap(),
        "job" | "job-panic" => drop(elector.while_leader(|lead| jobs.run(lead)).await),
        _ => drop(elector.while_leader_until(never, |_| async move { fail() }).await),
    }
}

/// The forms in which a key reaches a variable: as it is, on one line, and encoded once more.
fn pasted_keys() -> Vec<String> {
    let mut keys = ["\n", "\r\n", " ", "\\n", ""].map(pem).to_vec();
    keys.extend(["\n", ""].map(|separator| KEY_LINES.join(separator)));
    keys.push(pem("\n").replace("PRIVATE KEY", "CERTIFICATE"));
    keys.push(format!("LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0t{}", KEY_LINES[1..].concat()));
    keys
}

#[test]
fn every_setting_refuses_a_key_without_quoting_it() {
    for key in Key::all() {
        let error = Settings::default().set(key.name, &pem("\n"), Source::Code).unwrap_err();
        assert!(error.to_string().contains("is a key or a certificate"), "{error}");

        for pasted in pasted_keys() {
            let variable = Settings::default().with_variables([(key.variable(), &pasted)]);
            let file = serde_json::from_value::<Settings>(json!({ key.name: pasted }));
            let errors = format!("{:?} {:?}", variable.err(), file.err());
            assert!(!errors.contains(SECRET), "{errors}");
        }
    }

    // A leader may advertise its certificate.
    let certificate = pem("\n").replace("PRIVATE KEY", "CERTIFICATE");
    assert!(Settings::default().with_variables([("HUSTINGS_ADVERTISE", certificate)]).is_ok());
}

#[test]
fn a_pasted_key_is_in_no_output() {
    let outputs = Outputs::default();
    let endpoint = outputs.collect();
    let cluster = stopped_member();
    let member = || member(&cluster, &endpoint);

    for key in pasted_keys() {
        let error = fail_to_start(&outputs, member().env("HUSTINGS_TLS", &key));
        assert!(error.contains("HUSTINGS_TLS"), "{error}");
        fail_to_start(&outputs, member().args(["--tls", &key]));
        fail_to_start(&outputs, member().arg(format!("--config={key}")));
        fail_to_start(&outputs, member().arg(format!("--socket={key}")));
        fail_to_start(&outputs, member().args(["--", &key]));

        let mut exporting = member();
        exporting.env("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint.replace("http", "https"));
        exporting.env("OTEL_EXPORTER_OTLP_CERTIFICATE", &key);
        fail_to_start(&outputs, exporting.args(["--", "true"]));

        for quote in ["", "\"", "'''"] {
            for name in ["tls", "timing"] {
                fs::write(cluster.path("a.toml"), format!("{name} = {quote}{key}{quote}")).unwrap();
                fail_to_start(&outputs, member().args(["--config", "a.toml"]));
            }
        }

        let mut settings = Settings::default();
        (settings.single, settings.listen) = (true, Some("127.0.0.1:0".into()));
        settings.tls = Some(key.clone().into());
        outputs.add("error", settings.check().unwrap_err().to_string());
        let unread = hustings::transport::grpc::Tls::from_directory(&key).unwrap_err();
        outputs.add("error", format!("{unread:?}"));
    }
    outputs.add_directory(&cluster.path("a"));

    assert_eq!(outputs.leaks(), [""; 0]);
    assert!(outputs.has("export", "is a key or a certificate"));
}

#[test]
fn an_ordinary_error_names_its_path_or_value() {
    let outputs = Outputs::default();
    let endpoint = outputs.collect();
    let cluster = stopped_member();

    let long_path = format!("/etc/planner/{}/tls", "0123456789abcdef".repeat(4));
    for (flag, value) in [
        ("--tls", "/etc/planner/MIGRATED/tls"),
        ("--tls", &long_path),
        ("--drain-limit", "postgres://db:5432/planner"),
        ("--", "./worker@2"),
    ] {
        let error = fail_to_start(&outputs, member(&cluster, &endpoint).args([flag, value]));
        assert!(error.contains(value), "{error}");
        assert!(cluster.read("a/hustings.journal").contains(value), "{value}");
        assert!(outputs.has("export", value), "{value}");
    }
}
