//! The systems that can be measured, and what their members say.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime};

use hustings::clock::Anchor;
use hustings::types::Time;
use serde_json::Value;

use crate::ports;
use crate::processes::{Failure, NAMES, Said, System};

/// This library, by the program `member`.
///
/// | setting | |
/// |---|---|
/// | `heartbeat=MS`, `fastest=MS` | the configured interval between heartbeats, and the shortest one |
/// | `tolerate=MS` | pauses of that length are tolerated |
/// | `elected` | work begins when its leader is elected, and does not wait until that is exclusive |
/// | `groups=N` | so many groups, all led by the member that is lost |
/// | `resident=MIB` | so much more memory in use |
/// | `refused` | a refused connection counts as the death of a leader |
/// | `tls` | mutual TLS, by certificates that `openssl` makes |
/// | `off` | telemetry is turned off; by default it is on, and finds no provider |
/// | `traced` | every span is exported |
/// | `journal=FOLDER` | each member appends its events to a file there, for `hustings why` |
/// | `program=PATH` | another build of `member`, to compare two versions in one run |
#[derive(Debug, Clone)]
pub struct Hustings {
    /// Where `member` is.
    pub program: &'static str,
    /// What differs from the defaults.
    pub settings: Vec<String>,
    /// Where spans go.
    pub collector: String,
}

impl Hustings {
    fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        let mut numbers = self.settings.iter().filter_map(|setting| setting.split_once('='));
        numbers.find(|(of, _)| *of == name)?.1.parse().ok()
    }
}

impl System for Hustings {
    fn prepare(&self, folder: &Path) -> Result<(), Failure> {
        let uses_tls = self.settings.iter().any(|setting| setting == "tls");
        if uses_tls { make_certificates(&folder.join("tls")) } else { Ok(()) }
    }

    fn command(&self, at: usize, addresses: &[String], folder: &Path) -> Command {
        let program = self.settings.iter().find_map(|setting| setting.strip_prefix("program="));
        let settings = self.settings.iter().filter(|setting| !setting.starts_with("program="));

        let mut command = Command::new(program.unwrap_or(self.program));
        command.arg(NAMES[at]).arg(folder).arg(listed(addresses)).args(settings);
        command.env("OTEL_EXPORTER_OTLP_ENDPOINT", &self.collector);
        // Not every 5 s, so that who is killed has sent its part of the failover before.
        command.env("OTEL_BSP_SCHEDULE_DELAY", "200");
        command.env("OTEL_METRICS_EXPORTER", "none").env("RUST_LOG", "error");
        command
    }

    fn read(&self, line: &str) -> Option<(Time, usize, Said)> {
        let [at, group, what, number] = line.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        let said = match what {
            "campaigns" => Said::Campaigns,
            "leads" => Said::Leads,
            "term" => Said::Term(number.parse().ok()?),
            "steps-down" => Said::StepsDown,
            "follows" => Said::Follows,
            "exclusive" => Said::IsExclusive,
            "wrote" => Said::Wrote,
            "cancelled" => Said::Cancelled,
            "returned" => Said::Returned,
            "syncs" => Said::Syncs(Duration::from_nanos(number.parse().ok()?)),
            "timing" => Said::Timing(Duration::from_nanos(number.parse().ok()?)),
            "quarantine" => Said::Quarantine(Duration::from_nanos(number.parse().ok()?)),
            "pace" => Said::Pace(Duration::from_nanos(number.parse().ok()?)),
            _ => return None,
        };
        Some((Time(at.parse().ok()?), group.parse().unwrap_or(0), said))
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

    fn finds_pace(&self) -> bool {
        // A timing that is given is kept, unless a shortest interval is given too.
        let is_given = self.number::<u64>("heartbeat").or(self.number("tolerate")).is_some();
        let fastest = self.number("fastest").or((!is_given).then_some(10));
        let heartbeat = self.number("heartbeat").unwrap_or(50);
        self.groups() == 1 && fastest.is_some_and(|fastest: u64| fastest < heartbeat)
    }
}

/// `a=ADDRESS,b=ADDRESS,..`
fn listed(addresses: &[String]) -> String {
    let members = NAMES.iter().zip(addresses).map(|(name, address)| format!("{name}={address}"));
    members.collect::<Vec<_>>().join(",")
}

/// A directory for each member, with its certificate, its key and the authority, by the commands of
/// the guide.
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
    let made = shell.stdout(Stdio::null()).output()?;
    match made.status.success() {
        true => Ok(()),
        false => Err(format!("no certificates: {}", String::from_utf8_lossy(&made.stderr)).into()),
    }
}

/// etcd, by the program `etcd` on PATH.
#[derive(Debug, Clone, Copy)]
pub struct Etcd {
    /// The election timeout in milliseconds, with heartbeats five times as often; else the defaults,
    /// which are 1000 and 100.
    pub timeout: Option<u64>,
}

impl System for Etcd {
    fn command(&self, at: usize, addresses: &[String], folder: &Path) -> Command {
        let mut command = Command::new("etcd");
        let url = |address: &String| format!("http://{address}");
        let (peers, clients) = (url(&addresses[at]), url(&ports::free()));
        command.args(["--log-outputs", "stdout", "--name", NAMES[at]]);
        command.arg("--data-dir").arg(folder.join(NAMES[at]));
        command.args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers]);
        command.args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients]);
        let members = NAMES.iter().zip(addresses).map(|(name, at)| format!("{name}={}", url(at)));
        command.args(["--initial-cluster", &members.collect::<Vec<_>>().join(",")]);
        if let Some(timeout) = self.timeout {
            command.args(["--election-timeout", &timeout.to_string()]);
            command.args(["--heartbeat-interval", &(timeout / 5).max(1).to_string()]);
        }
        command
    }

    fn read(&self, line: &str) -> Option<(Time, usize, Said)> {
        let said = match () {
            () if line.contains(" became leader at term ") => Said::Leads,
            () if line.contains(" became follower at term ") => Said::StepsDown,
            () if line.contains(" elected leader ") => Said::Follows,
            () if line.contains(" changed leader ") => Said::Follows,
            () => return None,
        };
        // Of the wall clock, and less than a minute old where it matters.
        let line: Value = serde_json::from_str(line).ok()?;
        let second: f64 = line["ts"].as_str()?.get(17..26)?.parse().ok()?;
        let Anchor { wall, at } = Anchor::now();
        let now = wall.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs_f64();
        Some((at.before(Duration::from_secs_f64((now - second).rem_euclid(60.0))), 0, said))
    }
}

/// hashicorp/raft, by a program `hashicorp-node` on PATH. That takes the flags below, and prints a
/// line of JSON whenever its member sees another leader, or none (`""`):
/// `{"boottime_ns":1173422291708,"is_leader":false,"leader":"a"}`.
#[derive(Debug, Clone, Copy)]
pub struct Hashicorp {
    /// The heartbeat timeout in milliseconds; else the default, which is 1000.
    pub timeout: Option<u64>,
}

impl System for Hashicorp {
    fn command(&self, at: usize, addresses: &[String], folder: &Path) -> Command {
        let mut command = Command::new("hashicorp-node");
        command.args(["--id", NAMES[at], "--listen", &addresses[at]]);
        command.args(["--peers", &listed(addresses)]);
        command.arg("--data").arg(folder.join(NAMES[at]));
        if let Some(timeout) = self.timeout {
            command.args(["--heartbeat-timeout", &format!("{timeout}ms")]);
        }
        command.stderr(Stdio::null());
        command
    }

    fn read(&self, line: &str) -> Option<(Time, usize, Said)> {
        let line: Value = serde_json::from_str(line).ok()?;
        let said = match () {
            () if line["leader"] == "" => Said::StepsDown,
            () if line["is_leader"] == true => Said::Leads,
            () => Said::Follows,
        };
        Some((Time(line["boottime_ns"].as_u64()?), 0, said))
    }
}
