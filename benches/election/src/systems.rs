//! The systems under test: hustings, etcd and hashicorp/raft.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use hustings::clock::Anchor;
use hustings::types::Time;
use serde_json::Value;

use crate::ports;
use crate::processes::{Addresses, Failure, NAMES, Report, System};

/// hustings, run as the program `member`.
///
/// | setting | |
/// |---|---|
/// | `heartbeat=MS`, `fastest=MS` | the configured interval between heartbeats, and the shortest one |
/// | `tolerate=MS` | pauses of that length are tolerated |
/// | `elected` | work begins when its leader is elected, and does not wait until that is exclusive |
/// | `groups=N` | N groups, all led by the member that gets the fault |
/// | `resident=MIB` | extra resident memory in each process |
/// | `refused` | a refused connection counts as the death of a leader |
/// | `tls` | mutual TLS, with certificates from `openssl` |
/// | `off` | telemetry is turned off; by default it is on, and finds no provider |
/// | `traced`, `traced=own` | every span is exported, by `telemetry::init` or by `tracer_provider` with a tonic exporter |
/// | `journal=FOLDER` | each member appends its events to a file there, for `hustings why` |
/// | `program=PATH` | another build of `member`, to compare two versions in one run |
#[derive(Debug, Clone)]
pub struct Hustings {
    /// The path of `member`.
    pub program: &'static str,
    /// Settings from the table above.
    pub settings: Vec<String>,
    /// The OTLP endpoint for spans.
    pub collector: String,
}

impl Hustings {
    fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        let mut numbers = self.settings.iter().filter_map(|setting| setting.split_once('='));
        numbers.find(|(of, _)| *of == name)?.1.parse().ok()
    }
}

impl System for Hustings {
    fn prepare(&self, dir: &Path) -> Result<(), Failure> {
        let uses_tls = self.settings.iter().any(|setting| setting == "tls");
        if uses_tls { make_certificates(&dir.join("tls")) } else { Ok(()) }
    }

    fn command(&self, index: usize, addresses: &Addresses, dir: &Path) -> Command {
        let program = self.settings.iter().find_map(|setting| setting.strip_prefix("program="));
        let settings = self.settings.iter().filter(|setting| !setting.starts_with("program="));

        // A member listens on its own address in the list.
        let mut peers = addresses.advertised.clone();
        peers[index].clone_from(&addresses.listening[index]);

        let mut command = Command::new(program.unwrap_or(self.program));
        command.arg(NAMES[index]).arg(dir).arg(peer_list(&peers)).args(settings);
        command.env("OTEL_EXPORTER_OTLP_ENDPOINT", &self.collector);
        command.env("OTEL_METRICS_EXPORTER", "none").env("RUST_LOG", "error");
        command
    }

    fn parse_line(&self, line: &str) -> Option<(Time, usize, Report)> {
        let [at, group, what, number] = line.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };

        let report = match what {
            "campaigns" => Report::Campaigns,
            "leads" => Report::Leads,
            "term" => Report::Term(number.parse().ok()?),
            "steps-down" => Report::StepsDown,
            "follows" => Report::Follows,
            "exclusive" => Report::IsExclusive,
            "wrote" => Report::Wrote,
            "cancelled" => Report::WorkCancelled,
            "returned" => Report::TransferReturned,
            "syncs" => Report::Syncs(Duration::from_nanos(number.parse().ok()?)),
            "timing" => Report::Timing(Duration::from_nanos(number.parse().ok()?)),
            "quarantine" => Report::Quarantine(Duration::from_nanos(number.parse().ok()?)),
            "pace" => Report::Pace(Duration::from_nanos(number.parse().ok()?)),
            _ => return None,
        };
        Some((Time(at.parse().ok()?), group.parse().unwrap_or(0), report))
    }

    fn groups(&self) -> usize {
        self.number("groups").unwrap_or(1)
    }

    fn is_hustings(&self) -> bool {
        true
    }

    fn works_when_elected(&self) -> bool {
        self.settings.iter().any(|setting| setting == "elected")
    }

    fn adapts_heartbeat(&self) -> bool {
        // A configured timing is fixed, unless `fastest` is also set. 10 ms and 50 ms are the
        // library's defaults.
        let is_configured = self.number::<u64>("heartbeat").or(self.number("tolerate")).is_some();
        let default_fastest = if is_configured { None } else { Some(10) };
        let fastest = self.number("fastest").or(default_fastest);
        let heartbeat = self.number("heartbeat").unwrap_or(50);
        self.groups() == 1 && fastest.is_some_and(|fastest: u64| fastest < heartbeat)
    }
}

/// `a=ADDRESS,b=ADDRESS,..`
fn peer_list(addresses: &[String]) -> String {
    let members = NAMES.iter().zip(addresses).map(|(name, address)| format!("{name}={address}"));
    members.collect::<Vec<_>>().join(",")
}

/// Creates a directory for each member, with its certificate, its key and the CA's certificate.
fn make_certificates(directory: &Path) -> Result<(), Failure> {
    const SCRIPT: &str = r#"set -e
curve="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
openssl req -x509 $curve -days 2 -subj "/CN=benches" -keyout ca.key -out ca.crt
for node in "$@"; do
  mkdir -p $node
  openssl req $curve -subj "/CN=$node" -addext "subjectAltName=DNS:$node" -keyout $node/tls.key -out $node/tls.csr
  openssl x509 -req -in $node/tls.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days 2 -copy_extensions copy -out $node/tls.crt
  cp ca.crt $node
done"#;

    std::fs::create_dir_all(directory)?;
    let mut shell = Command::new("sh");
    shell.args(["-c", SCRIPT, "sh"]).args(NAMES).current_dir(directory);
    let output = shell.stdout(Stdio::null()).output()?;
    match output.status.success() {
        true => Ok(()),
        false => {
            Err(format!("no certificates: {}", String::from_utf8_lossy(&output.stderr)).into())
        }
    }
}

/// etcd, run as the program `etcd` on PATH.
#[derive(Debug, Clone, Copy)]
pub struct Etcd {
    /// The election timeout in milliseconds, 1000 by default. The heartbeat interval is a fifth of
    /// it, and at most the default of 100.
    pub timeout: Option<u64>,
}

impl System for Etcd {
    fn command(&self, index: usize, addresses: &Addresses, dir: &Path) -> Command {
        let mut command = Command::new("etcd");
        let url = |address: &String| format!("http://{address}");
        let listening = url(&addresses.listening[index]);
        let advertised = url(&addresses.advertised[index]);
        let clients = url(&ports::free());

        command.args(["--log-outputs", "stdout", "--name", NAMES[index]]);
        command.arg("--data-dir").arg(dir.join(NAMES[index]));
        command.args(["--listen-peer-urls", &listening]);
        command.args(["--initial-advertise-peer-urls", &advertised]);
        command.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
        let members = NAMES.iter().zip(&addresses.advertised);
        let members = members.map(|(name, address)| format!("{name}={}", url(address)));
        command.args(["--initial-cluster", &members.collect::<Vec<_>>().join(",")]);

        if let Some((timeout, heartbeat)) = self.timeout.zip(self.heartbeat()) {
            command.args(["--election-timeout", &timeout.to_string()]);
            command.args(["--heartbeat-interval", &heartbeat.as_millis().to_string()]);
        }
        command
    }

    fn heartbeat(&self) -> Option<Duration> {
        self.timeout.map(|timeout| Duration::from_millis((timeout / 5).clamp(1, 100)))
    }

    fn parse_line(&self, line: &str) -> Option<(Time, usize, Report)> {
        let report = if line.contains(" became leader at term ") {
            Report::Leads
        } else if let Some((_, term)) = line.split_once(" became candidate at term ") {
            Report::Term(term.split('"').next()?.parse().ok()?)
        } else if line.contains(" became follower at term ") {
            Report::StepsDown
        } else if line.contains(" elected leader ") || line.contains(" changed leader ") {
            Report::Follows
        } else {
            return None;
        };

        // etcd logs wall-clock time. The lines that are timed are less than a minute old, so the
        // timestamp's seconds suffice to compute their age and convert it to monotonic time.
        let line: Value = serde_json::from_str(line).ok()?;
        let second: f64 = line["ts"].as_str()?.get(17..26)?.parse().ok()?;
        let Anchor { wall, at } = Anchor::now();
        let now = wall.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs_f64();
        let age = Duration::from_secs_f64((now - second).rem_euclid(60.0));
        Some((at.before(age), 0, report))
    }
}

/// hashicorp/raft, run as a program `hashicorp-node` on PATH. It takes the flags below, and prints
/// a line of JSON whenever its member sees another leader, or none (`""`):
/// `{"boottime_ns":1173422291708,"is_leader":false,"leader":"a"}`.
#[derive(Debug, Clone, Copy)]
pub struct Hashicorp {
    /// The heartbeat timeout in milliseconds; else the default, which is 1000.
    pub timeout: Option<u64>,
}

impl System for Hashicorp {
    fn command(&self, index: usize, addresses: &Addresses, dir: &Path) -> Command {
        let mut command = Command::new("hashicorp-node");
        command.args(["--id", NAMES[index], "--listen", &addresses.listening[index]]);
        command.args(["--peers", &peer_list(&addresses.advertised)]);
        command.arg("--data").arg(dir.join(NAMES[index]));
        if let Some(timeout) = self.timeout {
            command.args(["--heartbeat-timeout", &format!("{timeout}ms")]);
        }
        command.stderr(Stdio::null());
        command
    }

    fn parse_line(&self, line: &str) -> Option<(Time, usize, Report)> {
        let line: Value = serde_json::from_str(line).ok()?;
        let report = if line["leader"] == "" {
            Report::StepsDown
        } else if line["is_leader"] == true {
            Report::Leads
        } else {
            Report::Follows
        };
        Some((Time(line["boottime_ns"].as_u64()?), 0, report))
    }
}
