//! The orchestrator process. Every orchestrator accepts tasks over HTTP and stores them in the
//! ledger. The leader runs them, by assigning their steps to workers.

use std::error::Error;
use std::fmt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use axum::Router;
use axum::extract::{Path as UrlPath, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::routing::post;
use hustings::agent::{Agent, Attempt, Backlog, Retry, Sender, Step, StepError, Task};
use hustings::{BoxError, Leadership};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tracing::Instrument;

use crate::client::{HttpClient, Response};
use crate::ledger::{Award, Ledger};
use crate::processes::{self, Addresses};
use crate::store::StaleFence;

/// The number of tasks that the leader runs concurrently.
const RUNNING_MAX: usize = 16;
/// The pause between polls for new tasks, and between calls to an unreachable worker.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A step that a worker answers with an error is tried three times.
const RETRY: Retry = Retry::times(2).backoff(POLL_INTERVAL, Duration::from_secs(1));

/// A step has no retries left.
#[derive(Debug)]
struct GaveUp(BoxError);

#[derive(Debug, Clone)]
struct Orchestrator {
    name: String,
    addresses: Addresses,
    ledger: Ledger,
    client: HttpClient,
}

/// A task that the current leader is running.
#[derive(Debug, Clone)]
pub struct TaskRun {
    /// The task.
    pub task: Task,
    lead: Leadership,
    orchestrator: Orchestrator,
}

/// Runs an orchestrator until shutdown. While it leads, it calls `run_task` for each open task.
///
/// A task that an earlier leader began is replayed from its start. Its finished steps return their
/// stored results.
pub async fn run<C>(
    name: &str,
    dir: &Path,
    run_task: impl Fn(TaskRun) -> C + Copy + Send + Sync + 'static,
) -> Result<(), BoxError>
where
    C: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let exporter = processes::exporter(&Agent::new(name).role("orchestrator"))?;
    let addresses = Addresses::read(dir)?;
    let ledger = Ledger::open(dir)?;
    let elector = addresses.elector(name, dir, exporter.as_ref()).await?;

    let listener = TcpListener::bind(&addresses.http[name]).await?;
    let router =
        Router::new().route("/tasks/{id}", post(submit).get(progress)).with_state(ledger.clone());
    tokio::spawn(async { axum::serve(listener, router).await });

    let orchestrator =
        Orchestrator { name: name.to_owned(), addresses, ledger, client: HttpClient::default() };
    processes::lead(&elector, |lead| orchestrator.clone().lead(lead, run_task)).await?;
    if let Some(exporter) = exporter {
        exporter.shutdown();
    }
    Ok(())
}

/// Announces a task in the caller's trace. A repeated submission changes nothing.
async fn submit(
    State(ledger): State<Ledger>,
    UrlPath(id): UrlPath<String>,
    headers: HeaderMap,
) -> StatusCode {
    let request = tracing::info_span!("POST /tasks");
    Sender::of(&headers).parents(&request);
    let task = request.in_scope(|| Task::announce(id));
    ledger.submit(&task).await.map_or(StatusCode::SERVICE_UNAVAILABLE, |()| StatusCode::ACCEPTED)
}

/// Handles `GET /tasks/{id}`: 200 if the task has ended, and 202 while it is open.
async fn progress(State(ledger): State<Ledger>, UrlPath(id): UrlPath<String>) -> StatusCode {
    match ledger.has_ended(id).await {
        Ok(Some(true)) => StatusCode::OK,
        Ok(Some(false)) => StatusCode::ACCEPTED,
        Ok(None) => StatusCode::NOT_FOUND,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}

impl Orchestrator {
    /// The leader's work: runs open tasks until it is cancelled or its fence is refused.
    async fn lead<C>(
        self,
        lead: Leadership,
        run_task: impl Fn(TaskRun) -> C + Copy + Send + Sync + 'static,
    ) -> Result<(), BoxError>
    where
        C: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.ledger.register_leader(lead.fence(), self.name.clone()).await?;

        let mut tasks = JoinSet::new();
        let mut running: Vec<String> = Vec::new();
        let mut backlog = Backlog::default();
        loop {
            if tasks.len() < RUNNING_MAX {
                let (open, open_count) = self.ledger.open_tasks(running.clone()).await?;
                backlog.set(open_count);
                for task in open.into_iter().take(RUNNING_MAX - tasks.len()) {
                    task.take_over(&lead);
                    running.push(task.id().to_owned());
                    let run = TaskRun { task, lead: lead.clone(), orchestrator: self.clone() };
                    tasks.spawn(async move {
                        let outcome = match run_task(run.clone()).await {
                            Err(error) if error.is::<GaveUp>() => run.report("failed").await,
                            outcome => outcome,
                        };
                        (run.task.id().to_owned(), outcome)
                    });
                }
            }

            tokio::select! {
                Some(ended) = tasks.join_next() => {
                    let (id, outcome) = ended?;
                    running.retain(|other| *other != id);
                    match outcome {
                        Err(error) if is_fence_refused(&error) => return Err(error),
                        // After any other error the task stays open, and a later poll retries it.
                        _ => {}
                    }
                }
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }
}

fn is_fence_refused(error: &BoxError) -> bool {
    error.is::<StaleFence>() || error.downcast_ref() == Some(&StepError::FenceRefused)
}

impl fmt::Display for GaveUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a step has no retries left: {}", self.0)
    }
}

impl Error for GaveUp {}

impl TaskRun {
    /// Returns a handle whose steps are traced as the compensation of `step`.
    #[must_use]
    pub fn compensating(&self, step: &str) -> TaskRun {
        TaskRun { task: self.task.compensating(step), ..self.clone() }
    }

    /// Runs a step on the least busy of `workers`, and returns its result.
    ///
    /// The assignment is stored before the call. A later leader therefore calls the same worker,
    /// which recognizes the step and does not repeat its side effect.
    pub async fn run_step(&self, step: &str, workers: &[&str]) -> Result<String, BoxError> {
        let TaskRun { task, lead, .. } = self;
        let ledger = &self.orchestrator.ledger;
        let id = task.id().to_owned();
        let step = step.to_owned();

        let worker = match ledger.find_award(id.clone(), step.clone()).await? {
            Some(Award { result: Some(result), .. }) => return Ok(result),
            Some(Award { worker, .. }) => worker,
            None => {
                let worker = self.lowest_bidder(workers).await;
                ledger.award(lead.fence(), id.clone(), step.clone(), worker.clone()).await?;
                worker
            }
        };

        // `save` stores the attempt count, so that the retry limit holds across leaders.
        let save = |task| async move { ledger.save(lead.fence(), &task).await };
        let answer = loop {
            let call = |context| self.call_worker(context, &step, &worker);
            match task.attempt_stored_on(lead, &step, &worker, RETRY, save, call).await? {
                Attempt::Done(answer) => break answer,
                Attempt::GaveUp { error, .. } => return Err(GaveUp(error).into()),
                Attempt::NotDue { wait, .. } => lead.sleep(wait).await?,
                _ => {}
            }
        };

        ledger.save_result(lead.fence(), id, step, answer.clone()).await?;
        Ok(answer)
    }

    /// Ends the task with `outcome`, in the trace and in the ledger.
    pub async fn report(&self, outcome: &str) -> Result<(), BoxError> {
        let span = self.task.report(outcome);
        self.lead.link(&span);

        let id = self.task.id().to_owned();
        let ledger = &self.orchestrator.ledger;
        ledger.finish(self.lead.fence(), id, outcome.to_owned()).instrument(span).await
    }

    /// Asks all workers for a bid, and takes the lowest.
    async fn lowest_bidder(&self, workers: &[&str]) -> String {
        if let [only] = workers {
            return (*only).to_owned();
        }

        loop {
            let mut bids = JoinSet::new();
            for worker in workers {
                let client = self.orchestrator.client.clone();
                let worker = (*worker).to_owned();
                let address = self.orchestrator.addresses.http[&worker].clone();
                bids.spawn(async move {
                    let headers = HeaderMap::new();
                    let bid =
                        client.request(Method::GET, &address, "/bid", headers, String::new()).await;
                    let bid = String::from_utf8(bid.ok()?.body.to_vec()).ok()?;
                    Some((bid.parse::<usize>().ok()?, worker))
                });
            }

            if let Some((_, worker)) = bids.join_all().await.into_iter().flatten().min() {
                return worker;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Calls `worker` until it answers. No other worker can take over, because only this one knows
    /// whether it has already executed the step.
    async fn call_worker(
        &self,
        context: Step,
        step: &str,
        worker: &str,
    ) -> Result<String, BoxError> {
        let task = &self.task;
        let Orchestrator { addresses, client, .. } = &self.orchestrator;
        let mut headers = HeaderMap::new();
        context.inject(&mut headers);
        let address = &addresses.http[worker];
        let first_sent = SystemTime::now();

        for attempt in 0.. {
            let request = format!("{step} for {}", task.id());
            match client.request(Method::POST, address, "/step", headers.clone(), request).await {
                Ok(Response { status: StatusCode::OK, body, .. }) => {
                    // Show in the trace for how long the worker was unavailable.
                    if attempt > 0 {
                        task.waited(worker, first_sent);
                    }
                    return Ok(String::from_utf8(body.to_vec())?);
                }
                Ok(Response { status: StatusCode::CONFLICT, .. }) => {
                    return Err(StepError::FenceRefused.into());
                }
                Ok(Response { status: StatusCode::UNPROCESSABLE_ENTITY, body, .. }) => {
                    return Err(String::from_utf8_lossy(&body).into());
                }
                _ => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
        unreachable!("it asks until it has an answer, or leads no more")
    }
}
