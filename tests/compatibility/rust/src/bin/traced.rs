//! `traced HOST BODY` runs an agent once, or logs many lines, and then stops the service.
//! HOST is `outside` (before the work), `run`, `continuous` or `scheduled`.

use hustings::jobs::Job;
use hustings::{BoxError, Leadership, Service, Settings};
use tokio::sync::Notify;
use tracing::Instrument;

static DONE: Notify = Notify::const_new();

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let service = Service::start(Settings::from_env()?).await?.until(DONE.notified());
    let continuous = async |lead: Leadership| {
        body().await?;
        Err(lead.lost().await.into())
    };
    match &*std::env::args().nth(1).ok_or("no host")? {
        "run" => service.run(continuous).await,
        "continuous" => service.run_jobs([Job::continuous("answer", continuous)]).await,
        "scheduled" => service.run_jobs([Job::scheduled("answer", "2s", |_, _| body())]).await,
        _ => {
            body().await?;
            service.run(async |_| Ok(())).await
        }
    }
}

async fn body() -> Result<(), BoxError> {
    let body = std::env::args().nth(2).ok_or("no body")?;
    match &*body {
        "agent" => agent().await?,
        "spawned_agent" => tokio::spawn(agent().in_current_span()).await??,
        "wrapped_agent" => agent().instrument(tracing::info_span!("ticket")).await?,
        "counter" => {
            opentelemetry::global::meter("desk").u64_counter("desk.tickets").build().add(7, &[])
        }
        "error" => {
            tracing::info!("an ordinary line");
            tracing::error!("the model refused");
        }
        _ => {
            for line in 0..=200_000 {
                tracing::info!(line, "handled a message");
                if line % 100_000 == 0 {
                    println!(
                        "pages {}",
                        std::fs::read_to_string("/proc/self/statm")?.split(' ').nth(1).unwrap()
                    );
                }
            }
        }
    }
    DONE.notify_one();
    Ok(())
}

/// One request: a model call, a tool call and another model call. Like the library rig, it opens a
/// span of its own only if the caller has none.
async fn agent() -> Result<(), BoxError> {
    let caller = Some(tracing::Span::current()).filter(|span| !span.is_disabled());
    let request = caller.unwrap_or_else(|| {
        tracing::info_span!("invoke_agent", gen_ai.operation.name = "invoke_agent")
    });
    for name in ["chat", "execute_tool", "chat"] {
        tokio::task::yield_now()
            .instrument(tracing::info_span!(parent: &request, "step", otel.name = name, gen_ai.operation.name = name))
            .await;
    }
    Ok(())
}
