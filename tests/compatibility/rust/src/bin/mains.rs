//! Ways to write `main`, chosen by the first argument. Each prints `begin` and `end` for a run, and `saved` after its clean-up.
//! LONG is the length of a computation or a clean-up, in seconds.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use hustings::jobs::{Job, Run};
use hustings::{BoxError, GiveUp, Leadership, Service, Settings};
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::{LocalSet, spawn_blocking, spawn_local};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

/// Stands for a computation, without taking a core.
fn compute() {
    std::thread::sleep(SECOND * std::env::var("LONG").map_or(1, |text| text.parse().unwrap()));
}

async fn start() -> Result<Service, BoxError> {
    Service::start(Settings::from_env()?).await
}

fn job<F: Future<Output = Result<(), BoxError>> + Send + 'static>(body: fn() -> F) -> [Job; 1] {
    let run = move |lead: Leadership, run: Run| async move {
        println!("begin {} {} attempt {}", lead.node(), lead.fence(), run.attempt);
        body().await?;
        println!("end");
        Ok(())
    };
    [Job::scheduled("report", "2s", run).timeout(SECOND * 600)]
}

fn plain() -> [Job; 1] {
    job(|| async { Ok(sleep(SECOND).await) })
}

fn main() -> Result<(), BoxError> {
    let form = std::env::args().nth(1).ok_or("no form")?;
    let runtime = match std::env::var("THREADS").map_or(Ok(2), |text| text.parse())? {
        0 => Builder::new_current_thread().enable_all().build()?,
        threads => Builder::new_multi_thread().worker_threads(threads).enable_all().build()?,
    };
    match &*form {
        "actix" => actix_web::rt::System::new().block_on(actix())?,
        "local_set" => LocalSet::new()
            .block_on(&runtime, async { spawn_local(start().await?.run_jobs(plain())).await? })?,
        _ => runtime.block_on(serve(&form))?,
    }
    if form.starts_with("cleanup") {
        compute();
    }
    println!("saved");
    Ok(())
}

async fn actix() -> Result<(), BoxError> {
    let service = start().await?;
    let server = actix_web::HttpServer::new(actix_web::App::new)
        .workers(1)
        .bind_uds(format!("{}.sock", std::process::id()))?
        .run();
    let (served, ran) = tokio::join!(server, service.run_jobs(plain()));
    served?;
    ran
}

async fn serve(form: &str) -> Result<(), BoxError> {
    match form {
        "awaited" | "cleanup" => start().await?.run_jobs(plain()).await,
        "select" | "cleanup_select" => {
            let mut term = signal(SignalKind::terminate())?;
            tokio::select! { ran = start().await?.run_jobs(plain()) => ran, _ = term.recv() => Ok(()) }
        }
        // The form of docs/embedding.md, "Keep your own main".
        "spawned" | "cleanup_spawned" => {
            let service = start().await?;
            let elector = service.elector().clone();
            tokio::spawn(service.run_jobs(plain()));
            Ok(elector.stopped().await)
        }
        "cleanup_signal" => {
            let mut term = signal(SignalKind::terminate())?;
            tokio::spawn(start().await?.run_jobs(plain()));
            term.recv().await.ok_or("no signals".into())
        }
        "signal_hook" => {
            let seen = Arc::new(AtomicBool::new(false));
            signal_hook::flag::register(signal_hook::consts::SIGTERM, seen.clone())?;
            start().await?.run_jobs(plain()).await?;
            Ok(assert!(seen.load(SeqCst)))
        }
        "ctrlc_before" | "ctrlc_after" => {
            let (sender, mut stop) = tokio::sync::mpsc::unbounded_channel();
            let early = if form == "ctrlc_after" { Some(start().await?) } else { None };
            ctrlc::set_handler(move || _ = sender.send(()))?;
            let service = if let Some(service) = early { service } else { start().await? };
            service.until(async move { stop.recv().await }).run_jobs(plain()).await
        }
        "compute_inline" => start().await?.run_jobs(job(|| async { Ok(compute()) })).await,
        "compute_blocking" => {
            start().await?.run_jobs(job(|| async { Ok(spawn_blocking(compute).await?) })).await
        }
        // A batch with as many parts as the runtime has workers.
        "compute_tasks" => {
            let batch = || async {
                let workers = tokio::runtime::Handle::current().metrics().num_workers();
                let parts: tokio::task::JoinSet<_> =
                    (0..workers).map(|_| async { compute() }).collect();
                Ok(drop(parts.join_all().await))
            };
            start().await?.run_jobs(job(batch)).await
        }
        // A model is loaded after the service was spawned.
        "slow_setup" => {
            let running = tokio::spawn(start().await?.run_jobs(plain()));
            sleep(SECOND).await;
            compute();
            running.await?
        }
        // The start is tried until it works, as while a volume is not mounted yet.
        "retried_start" => loop {
            match start().await {
                Ok(service) => return service.run_jobs(plain()).await,
                Err(error) => println!("retry: {error}"),
            }
            sleep(SECOND).await;
        },
        "panics" => start().await?.run_jobs(job(|| async { panic!("a bug") })).await,
        "give_up" => {
            start()
                .await?
                .run_jobs(job(|| async { Err(GiveUp::new("card declined").into()) }))
                .await
        }
        "give_up_anyhow" => {
            async fn charge() -> anyhow::Result<()> {
                Err(GiveUp::new("card declined").into())
            }
            start().await?.run_jobs(job(|| async { Ok(charge().await?) })).await
        }
        _ => Err("unknown form".into()),
    }
}
