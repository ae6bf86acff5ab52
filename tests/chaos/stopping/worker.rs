//! The application of `worker.py` under `Service`. This is a module of
//! `tests/integration/examples/embedded.rs`. The health check of the job `requests` fails while the
//! file `NODE.ill` exists.

use std::fs::{self, File};
use std::io::Write;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hustings::jobs::{Job, Requests};
use hustings::{BoxError, Leadership, Service, Settings};

const STEP: Duration = Duration::from_millis(200);
const SAVE: Duration = Duration::from_secs(6);

#[derive(Clone)]
struct Work {
    node: String,
    job: String,
    mode: String,
}

pub(crate) async fn run(plan: &str) -> Result<(), BoxError> {
    let node = std::env::var("HUSTINGS_ID")?;
    let service = Service::start(Settings::from_env()?).await?;

    let mut jobs = Vec::new();
    for spec in plan.split(' ') {
        let [job, mode, timeout] = spec.split(',').collect::<Vec<_>>()[..] else {
            return Err(format!("{spec:?} in PLAN is not NAME,MODE,TIMEOUT_SECONDS").into());
        };
        let work = Work { node: node.clone(), job: job.to_owned(), mode: mode.to_owned() };
        let timeout = Duration::from_secs(timeout.parse()?);

        jobs.push(match job {
            "requests" => {
                let check = move || work.clone().check();
                Requests::with_check(service.elector(), check).job()
            }
            "feeder" => Job::continuous(job, move |lead| work.clone().feed(lead)).timeout(timeout),
            "consumer" => Job::continuous(job, move |lead| work.clone().run(lead)).timeout(timeout),
            _ => Job::scheduled(job, "@yearly", move |lead, _| work.clone().run(lead))
                .timeout(timeout),
        });
    }
    service.run_jobs(jobs).await
}

impl Work {
    async fn run(self, lead: Leadership) -> Result<(), BoxError> {
        self.note("start")?;
        match &*self.mode {
            "wait" => {
                while self.goes_on()? {
                    tokio::time::sleep(STEP).await;
                }
            }
            "deaf" => self.block()?,
            // An attempt has a thread of its own, and a task runs on the runtime's only one.
            _ => {
                let work = self.clone();
                tokio::spawn(async move { work.block() }).await??;
            }
        }

        while self.job == "consumer" && lead.sleep(STEP).await.is_ok() {
            lead.alive();
        }
        Ok(())
    }

    async fn feed(self, lead: Leadership) -> Result<(), BoxError> {
        self.note("start")?;
        while lead.sleep(STEP).await.is_ok() {
            self.note("step")?;
            lead.alive();
        }

        tokio::time::sleep(SAVE).await;
        self.note("end")
    }

    async fn check(self) -> Result<(), BoxError> {
        match fs::exists(format!("{}.ill", self.node))? {
            true => Err("the database is down".into()),
            false => Ok(()),
        }
    }

    fn block(&self) -> Result<(), BoxError> {
        while self.goes_on()? {
            std::thread::sleep(STEP);
        }
        Ok(())
    }

    fn goes_on(&self) -> Result<bool, BoxError> {
        let is_done = fs::exists(format!("{}.done", self.job))?;
        self.note(if is_done { "end" } else { "step" })?;
        Ok(!is_done)
    }

    fn note(&self, event: &str) -> Result<(), BoxError> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
        let line = format!("{now} {} {} {} {event}\n", self.node, std::process::id(), self.job);
        Ok(File::options().append(true).open("notes")?.write_all(line.as_bytes())?)
    }
}
