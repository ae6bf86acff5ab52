//! The jobs of `worker.py` in an embedded member. This is a module of `tests/integration/examples/embedded.rs`.

use std::fs::{self, File};
use std::io::Write;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use hustings::jobs::{Job, Jobs, Run};
use hustings::{BoxError, Leadership};

const STEP: Duration = Duration::from_millis(50);

struct Attempt {
    job: String,
    lead: Leadership,
    due: SystemTime,
    number: u32,
}

pub(crate) fn declare(list: &str) -> Result<Jobs, BoxError> {
    let jobs = list.split(' ').map(parse_job).collect::<Result<Vec<_>, _>>()?;
    Ok(Jobs::new(jobs)?)
}

pub(crate) async fn idle(lead: Leadership) -> Result<(), BoxError> {
    lead.lost().await;
    Ok(())
}

fn parse_job(spec: &str) -> Result<Job, BoxError> {
    let fields: Vec<&str> = spec.split(',').collect();
    let [name, period, attempts, length_ms, ..] = fields[..] else {
        return Err(format!("{spec:?} in JOBS is not NAME,PERIOD,ATTEMPTS,LENGTH_MS").into());
    };

    let owned_name = name.to_owned();
    if period == "0" {
        return Ok(Job::continuous(name, move |lead| consume(owned_name.clone(), lead)));
    }

    let length = Duration::from_millis(length_ms.parse()?);
    let work = move |lead, run| work(owned_name.clone(), length, lead, run);
    let mut job = Job::scheduled(name, format!("{period}s"), work);
    if attempts != "0" {
        job = job.attempts(attempts.parse()?);
    }
    if let Some(seconds) = fields.get(4) {
        job = job.retry_for(Duration::from_secs(seconds.parse()?));
    }
    Ok(job)
}

async fn work(job: String, length: Duration, lead: Leadership, run: Run) -> Result<(), BoxError> {
    let attempt = Attempt { job, lead, due: run.due, number: run.attempt };
    let began = Instant::now();
    attempt.log(SystemTime::now(), "start")?;

    loop {
        let now = SystemTime::now();
        if !attempt.lead.is_valid() {
            return Err("the leadership is lost".into());
        }
        if !attempt.step(now, began.elapsed() >= length)? {
            return Ok(());
        }
        tokio::time::sleep(STEP).await;
    }
}

async fn consume(job: String, lead: Leadership) -> Result<(), BoxError> {
    let attempt = Attempt { job, lead, due: UNIX_EPOCH, number: 0 };
    attempt.log(SystemTime::now(), "start")?;

    loop {
        let now = SystemTime::now();
        if !attempt.lead.is_valid() {
            return Ok(());
        }
        attempt.step(now, false)?;
        tokio::time::sleep(STEP).await;
    }
}

impl Attempt {
    /// Returns whether the attempt goes on. The lease was confirmed after `now`.
    fn step(&self, now: SystemTime, is_done: bool) -> Result<bool, BoxError> {
        let mode = fs::read_to_string(format!("{}.mode", self.job))?;
        if mode == "die" {
            std::process::exit(9);
        }
        if mode == "fail" || fs::exists(format!("{}.outage", self.lead.node()))? {
            self.log(now, "fail")?;
            return Err("the query failed".into());
        }

        let goes_on = mode == "hold" || !is_done;
        self.log(now, if goes_on { "step" } else { "end" })?;
        Ok(goes_on)
    }

    fn log(&self, now: SystemTime, event: &str) -> Result<(), BoxError> {
        let now = now.duration_since(UNIX_EPOCH)?.as_secs_f64();
        let due = self.due.duration_since(UNIX_EPOCH)?.as_secs_f64();
        let host = std::env::var("JOBS_HOST")?;
        let pid = std::process::id();

        let line = format!("{now} {host} {pid} {} {due:.3} {} {event}\n", self.job, self.number);
        Ok(File::options().append(true).open("runs.txt")?.write_all(line.as_bytes())?)
    }
}
