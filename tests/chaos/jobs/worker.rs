//! The jobs of `worker.py` in an embedded member. This is a module of `tests/support/embedded.rs`.

use std::fs::{self, File};
use std::io::Write;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use hustings::jobs::{Job, Jobs, Run};
use hustings::{BoxError, Leadership};

const STEP: Duration = Duration::from_millis(50);

pub(crate) fn declare(list: &str) -> Result<Jobs, BoxError> {
    let mut jobs = Vec::new();
    for spec in list.split(' ') {
        let [name, period, attempts, length_ms] = spec.split(',').collect::<Vec<_>>()[..] else {
            return Err(format!("{spec:?} in JOBS is not NAME,PERIOD,ATTEMPTS,LENGTH_MS").into());
        };

        let job = name.to_owned();
        let length = Duration::from_millis(length_ms.parse()?);
        let work = move |lead, run| work(job.clone(), length, lead, run);
        jobs.push(Job::scheduled(name, format!("{period}s"), work).attempts(attempts.parse()?));
    }
    Ok(Jobs::new(jobs)?)
}

pub(crate) async fn idle(lead: Leadership) -> Result<(), BoxError> {
    lead.lost().await;
    Ok(())
}

async fn work(job: String, length: Duration, lead: Leadership, run: Run) -> Result<(), BoxError> {
    let began = Instant::now();
    log(SystemTime::now(), &job, &run, "start")?;

    loop {
        let now = SystemTime::now();
        if !lead.is_valid() {
            return Err("the leadership is lost".into());
        }

        match &*fs::read_to_string(format!("{job}.order")).unwrap_or_default() {
            "fail" => return Err("the job is broken".into()),
            "die" => std::process::exit(9),
            "" if began.elapsed() >= length => return log(now, &job, &run, "end"),
            _ => log(now, &job, &run, "step")?,
        }
        tokio::time::sleep(STEP).await;
    }
}

fn log(now: SystemTime, job: &str, run: &Run, event: &str) -> Result<(), BoxError> {
    let now = now.duration_since(UNIX_EPOCH)?.as_secs_f64();
    let due = run.due.duration_since(UNIX_EPOCH)?.as_secs();
    let host = std::env::var("JOBS_HOST")?;
    let line = format!("{now} {host} {} {job} {due} {} {event}\n", std::process::id(), run.attempt);
    Ok(File::options().append(true).open("runs.txt")?.write_all(line.as_bytes())?)
}
