//! A member with embedded work, for the incidents of `tests/chaos/work`. Its settings come from the
//! environment. The work follows the same files and writes the same log as `worker.py` there.
//! With the variable `JOBS`, it runs the jobs of `tests/chaos/jobs` instead, and with
//! `SERVICE_JOBS` the reference workload of the random incidents. With `PLAN`, it runs the jobs of
//! `tests/chaos/stopping`.

#[path = "../../chaos/jobs/worker.rs"]
mod jobs;
#[path = "../../chaos/work/service.rs"]
mod service;
#[path = "../../chaos/stopping/worker.rs"]
mod stopping;

use std::fs::{self, File};
use std::io::Write;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use hustings::elector::GiveUp;
use hustings::{BoxError, Leadership, Settings};
use tokio::signal;

const TICK: Duration = Duration::from_millis(100);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    if let Ok(jobs) = std::env::var("SERVICE_JOBS") {
        return service::run(&jobs).await;
    }
    if let Ok(plan) = std::env::var("PLAN") {
        return stopping::run(&plan).await;
    }

    let _exporter = hustings::telemetry::init("embedded")?;
    #[cfg(unix)]
    let mut shutdown = signal::unix::signal(signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut shutdown = signal::windows::ctrl_c()?;
    let elector = Settings::from_env()?.builder()?.start().await?;

    if let Ok(list) = std::env::var("JOBS") {
        // The benchmark compares idle jobs with plain idle work.
        if list.is_empty() {
            return Ok(elector.while_leader_until(shutdown.recv(), jobs::idle).await?);
        }
        let jobs = jobs::declare(&list)?;
        return Ok(elector.while_leader_until(shutdown.recv(), |lead| jobs.run(lead)).await?);
    }
    Ok(elector.while_leader_until(shutdown.recv(), work).await?)
}

/// Appends `TIME NODE FENCE tick` to `work.log` at each tick. A test injects a fault by writing one
/// of these words to the file `NODE.order`:
///
/// `fail` and `fail_once` return an error, and `fail_late` does so after 3 s of work. `give_up`
/// returns `GiveUp`, `panic` panics, and `finish` returns success. `hang` stops the logging and the
/// reports of progress. `deaf` keeps working, and ignores a request to stop.
async fn work(lead: Leadership) -> Result<(), BoxError> {
    let node = lead.node().to_string();
    let began = Instant::now();
    let order = format!("{node}.order");
    let log = File::options().append(true).open("work.log")?;
    let write = |what: &str| -> Result<(), BoxError> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
        Ok((&log).write_all(format!("{now} {node} {} {what}\n", lead.fence()).as_bytes())?)
    };

    loop {
        let mode = fs::read_to_string(&order).unwrap_or_default();
        if matches!(&*mode, "fail_once" | "finish" | "panic" | "give_up") {
            fs::remove_file(&order)?;
        }

        if mode == "fail"
            || mode == "fail_once"
            || mode == "fail_late" && began.elapsed().as_secs() >= 3
        {
            return write("failed").and(Err("the job is broken".into()));
        }
        match &*mode {
            "finish" => return Ok(()),
            "give_up" => return write("failed").and(Err(GiveUp::new("the job is broken").into())),
            "panic" => write("failed").map(|()| panic!("the job is broken"))?,
            "hang" => {}
            _ => write("tick").map(|()| lead.alive())?,
        }

        match &*mode {
            "deaf" => tokio::time::sleep(TICK).await,
            _ => lead.sleep(TICK).await?,
        }
    }
}
