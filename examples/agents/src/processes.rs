//! Starts, kills and stops an example's child processes. Also has the set-up that the children
//! share: addresses, elector, exporter and HTTP server.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::Router;
use hustings::BoxError;
use hustings::agent::Agent;
use hustings::elector::{Elector, LeadError, Leadership};
use hustings::telemetry::{self, Exporter, Init};
#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use tokio::signal;

use crate::ports;

/// The addresses of all processes, by name. The parent writes them to a file for its children.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Addresses {
    /// The Raft address of each member.
    pub members: BTreeMap<String, String>,
    /// The HTTP address of each member and worker.
    pub http: BTreeMap<String, String>,
}

impl Addresses {
    /// Assigns free loopback ports.
    #[must_use]
    pub fn new(members: &[&str], workers: &[&str]) -> Addresses {
        let address = |name: &&str| ((*name).to_owned(), ports::free());
        let http = members.iter().chain(workers).map(address).collect();
        Addresses { members: members.iter().map(address).collect(), http }
    }

    /// Writes the addresses to `plan.json` in `dir`.
    pub fn write(&self, dir: &Path) -> Result<(), BoxError> {
        Ok(std::fs::write(dir.join("plan.json"), serde_json::to_vec_pretty(self)?)?)
    }

    /// Reads the addresses from `plan.json` in `dir`.
    pub fn read(dir: &Path) -> Result<Addresses, BoxError> {
        Ok(serde_json::from_slice(&std::fs::read(dir.join("plan.json"))?)?)
    }

    /// Starts the member `name`, with its data directory under `dir`.
    ///
    /// If `TOLERATE_PAUSES_SECONDS` is set, the leader keeps its lease through a pause of that length.
    pub async fn elector(
        &self,
        name: &str,
        dir: &Path,
        exporter: Option<&Exporter>,
    ) -> Result<Elector, BoxError> {
        let mut elector = Elector::builder()
            .cluster("agents")
            .node(name)
            .listen(&self.members[name])
            .peers(self.members.clone())
            // The list is fixed, and some of these programs run one member on purpose.
            .expect_members(self.members.len())
            .data_dir(dir.join(name));

        // By default these programs take the fastest failover, because they kill leaders in quick
        // succession. A busy machine then causes elections too, so a service should tolerate pauses.
        elector = match std::env::var("TOLERATE_PAUSES_SECONDS") {
            Ok(seconds) => elector.tolerate_pauses(Duration::from_secs(seconds.parse()?)),
            Err(_) => elector.fastest_heartbeat(Duration::from_millis(10)),
        };
        if let Some(exporter) = exporter {
            elector = elector.telemetry(exporter.spans_for("agents", name).build());
        }
        Ok(elector.start().await?)
    }
}

/// Starts an OTLP exporter for `agent`, if `OTEL_EXPORTER_OTLP_ENDPOINT` is set.
pub fn exporter(agent: &Agent) -> Result<Option<Exporter>, BoxError> {
    if std::env::var_os("OTEL_EXPORTER_OTLP_ENDPOINT").is_none() {
        return Ok(None);
    }

    let attributes: Vec<_> = agent.resource().collect();
    let service = attributes.first().map_or("agent", |(_, name)| name).to_owned();
    let init = attributes
        .into_iter()
        .fold(Init::new(service), |init, (key, value)| init.attribute(key, value));
    Ok(Some(telemetry::init(init)?))
}

/// Completes at SIGTERM, or at Ctrl-C on Windows.
pub fn shutdown_signal() -> std::io::Result<impl Future<Output = Option<()>>> {
    #[cfg(unix)]
    let mut shutdown = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut shutdown = signal::windows::ctrl_c()?;
    Ok(async move { shutdown.recv().await })
}

/// Runs `work` whenever this member leads, until the shutdown signal. The member goes on voting
/// whatever the work returns.
pub async fn lead<F>(
    elector: &Elector,
    mut work: impl FnMut(Leadership) -> F,
) -> Result<(), BoxError>
where
    F: Future<Output = Result<(), BoxError>>,
{
    let (shutdown, member) = (shutdown_signal()?, elector.clone());
    tokio::spawn(async move {
        shutdown.await;
        member.shutdown().await;
    });

    while !matches!(elector.while_leader(&mut work).await, Err(LeadError::Stopped)) {}
    elector.stopped().await;
    Ok(())
}

/// Serves `router` until the shutdown signal, and then flushes the exporter.
pub async fn serve(
    router: Router,
    address: &str,
    exporter: Option<Exporter>,
) -> Result<(), BoxError> {
    let listener = TcpListener::bind(address).await?;
    let shutdown = shutdown_signal()?;
    tokio::select! {
        ended = async { axum::serve(listener, router).await } => ended?,
        _ = shutdown => {}
    }

    if let Some(exporter) = exporter {
        exporter.shutdown();
    }
    Ok(())
}

/// The child processes. Each runs the current executable, and takes its role from its name.
#[derive(Debug)]
pub struct Processes {
    program: PathBuf,
    dir: PathBuf,
    variables: Vec<(&'static str, String)>,
    running: BTreeMap<String, Child>,
}

impl Processes {
    /// Returns an empty set of processes that will share `dir`.
    pub fn new(dir: &Path) -> Result<Processes, BoxError> {
        let program = std::env::current_exe()?;
        let dir = dir.to_owned();
        Ok(Processes { program, dir, variables: Vec::new(), running: BTreeMap::new() })
    }

    /// Sets an environment variable for processes that start from now on.
    pub fn set_env(&mut self, name: &'static str, value: impl Into<String>) {
        self.variables.push((name, value.into()));
    }

    /// Starts `PROGRAM NAME DIR`. The child is killed when `self` is dropped.
    pub fn start(&mut self, name: &str) -> Result<(), BoxError> {
        let mut command = Command::new(&self.program);
        // Export every 20 ms, because a killed process loses its buffered spans.
        command.env("OTEL_BSP_SCHEDULE_DELAY", "20");
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        let child = command.arg(name).arg(&self.dir).kill_on_drop(true).spawn()?;
        self.running.insert(name.to_owned(), child);
        Ok(())
    }

    /// Kills a process, as `kill -9` does.
    pub async fn kill(&mut self, name: &str) -> Result<(), BoxError> {
        match self.running.get_mut(name) {
            Some(child) => Ok(child.kill().await?),
            None => Ok(()),
        }
    }

    /// Sends SIGTERM to all children, and waits for them to exit. On Windows it kills them.
    pub async fn stop(mut self) -> Result<(), BoxError> {
        for child in self.running.values_mut() {
            #[cfg(windows)]
            child.start_kill()?;
            #[cfg(unix)]
            if let Some(process) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
                kill_process(process, Signal::TERM)?;
            }
        }

        for child in self.running.values_mut() {
            child.wait().await?;
        }
        Ok(())
    }
}
