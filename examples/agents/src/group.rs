//! Processes on this machine that are killed, and come back.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use axum::Router;
use hustings::agent::Agent;
use hustings::telemetry::{self, Exporter, Init};
use hustings::{BoxError, Elector};
#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use tokio::signal;

use crate::ports;

/// Who is where: a file that every process reads.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Plan {
    /// The members of the election, where they listen for each other.
    pub members: BTreeMap<String, String>,
    /// Where each process listens for requests, workers included.
    pub doors: BTreeMap<String, String>,
}

impl Plan {
    /// For these members and workers, on ports that are free now.
    #[must_use]
    pub fn new(members: &[&str], workers: &[&str]) -> Plan {
        let address = |name: &&str| ((*name).to_owned(), ports::free());
        let doors = members.iter().chain(workers).map(address).collect();
        Plan { members: members.iter().map(address).collect(), doors }
    }

    /// Writes it for the processes that work in that folder.
    pub fn write(&self, folder: &Path) -> Result<(), BoxError> {
        Ok(std::fs::write(folder.join("plan.json"), serde_json::to_vec_pretty(self)?)?)
    }

    /// The plan of that folder.
    pub fn read(folder: &Path) -> Result<Plan, BoxError> {
        Ok(serde_json::from_slice(&std::fs::read(folder.join("plan.json"))?)?)
    }

    /// Starts that member, with its data in the folder.
    pub async fn elector(
        &self,
        name: &str,
        folder: &Path,
        exporter: Option<&Exporter>,
    ) -> Result<Elector, BoxError> {
        let mut elector = Elector::builder()
            .cluster("agents")
            .node(name)
            .listen(&self.members[name])
            .peers(self.members.clone())
            // These programs kill leaders in quick succession, and need the fastest failover.
            // A service should set `.tolerate_pauses(Duration::from_secs(2))` instead.
            .fastest_heartbeat(std::time::Duration::from_millis(10))
            .data_dir(folder.join(name));
        if let Some(exporter) = exporter {
            elector = elector.telemetry(exporter.spans_for("agents", name).build());
        }
        Ok(elector.start().await?)
    }
}

/// Exports what this process does, where `OTEL_EXPORTER_OTLP_ENDPOINT` says so.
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

/// Serves there until the process is asked to leave, and exports what is left.
pub async fn serve(
    pages: Router,
    address: &str,
    exporter: Option<Exporter>,
) -> Result<(), BoxError> {
    let http = TcpListener::bind(address).await?;
    let shutdown = shutdown_signal()?;
    tokio::select! {
        ended = async { axum::serve(http, pages).await } => ended?,
        _ = shutdown => {}
    }
    if let Some(exporter) = exporter {
        exporter.shutdown();
    }
    Ok(())
}

/// This program again, as each of the processes.
#[derive(Debug)]
pub struct Group {
    program: PathBuf,
    folder: PathBuf,
    variables: Vec<(&'static str, String)>,
    running: BTreeMap<String, Child>,
}

impl Group {
    /// A group that works in that folder, with nobody in it.
    pub fn new(folder: &Path) -> Result<Group, BoxError> {
        let (program, folder) = (std::env::current_exe()?, folder.to_owned());
        Ok(Group { program, folder, variables: Vec::new(), running: BTreeMap::new() })
    }

    /// Sets a variable for whoever is started from now on.
    pub fn set(&mut self, name: &'static str, value: impl Into<String>) {
        self.variables.push((name, value.into()));
    }

    /// Starts a process: `PROGRAM NAME FOLDER`. It ends with this one.
    pub fn start(&mut self, name: &str) -> Result<(), BoxError> {
        let mut command = Command::new(&self.program);
        // Who is killed takes with it what has not left yet.
        command.env("OTEL_BSP_SCHEDULE_DELAY", "20");
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        let child = command.arg(name).arg(&self.folder).kill_on_drop(true).spawn()?;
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

    /// Asks all to leave, and waits until they have. Windows has no SIGTERM: there they are killed.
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
