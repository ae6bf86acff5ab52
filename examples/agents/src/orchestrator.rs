//! An orchestrator: any of them takes requests, and the one that leads has them done.

use std::error::Error;
use std::fmt;
use std::future::Future;
use std::path::Path;
use std::time::{Duration, SystemTime};

use axum::Router;
use axum::extract::{Path as At, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::routing::post;
use hustings::agent::{Agent, Attempt, Backlog, Retry, Sender, Step, StepError, Task};
use hustings::{BoxError, Leadership};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tracing::Instrument;

use crate::group::{self, Plan};
use crate::ledger::{Award, Ledger};
use crate::post::{Answer, Post};
use crate::store::Outdated;

/// How many tasks a leader has in hand.
const IN_HAND: usize = 16;
/// How long it waits before it asks a worker again that is gone, or looks for new tasks.
const PAUSE: Duration = Duration::from_millis(5);
/// A step that a worker answers with an error is tried three times.
const RETRY: Retry = Retry::times(2).backoff(PAUSE, Duration::from_secs(1));

/// A step has no retries left.
#[derive(Debug)]
struct GaveUp(BoxError);

#[derive(Debug, Clone)]
struct Orchestrator {
    name: String,
    plan: Plan,
    ledger: Ledger,
    post: Post,
}

/// A task in the hands of a leader.
#[derive(Debug, Clone)]
pub struct Case {
    /// The task.
    pub task: Task,
    lead: Leadership,
    me: Orchestrator,
}

/// Takes part in the election, takes requests, and has `carry` bring each task to its end as long as
/// this process leads. A task that another leader has begun is carried from its beginning: what was
/// done is answered at once.
pub async fn run<C>(
    name: &str,
    folder: &Path,
    carry: impl Fn(Case) -> C + Copy + Send + Sync + 'static,
) -> Result<(), BoxError>
where
    C: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let exporter = group::exporter(&Agent::new(name).role("orchestrator"))?;
    let (plan, ledger) = (Plan::read(folder)?, Ledger::open(folder)?);
    let elector = plan.elector(name, folder, exporter.as_ref()).await?;
    let http = TcpListener::bind(&plan.doors[name]).await?;
    let pages =
        Router::new().route("/tasks/{id}", post(submit).get(progress)).with_state(ledger.clone());
    tokio::spawn(async { axum::serve(http, pages).await });

    let me = Orchestrator { name: name.to_owned(), plan, ledger, post: Post::default() };
    let shutdown = crate::group::shutdown_signal()?;
    elector.while_leader_until(shutdown, |lead| me.clone().lead(lead, carry)).await?;
    if let Some(exporter) = exporter {
        exporter.shutdown();
    }
    Ok(())
}

/// Announces a task in the caller's trace. A repeated submission changes nothing.
async fn submit(
    State(ledger): State<Ledger>,
    At(id): At<String>,
    headers: HeaderMap,
) -> StatusCode {
    let request = tracing::info_span!("POST /tasks");
    Sender::of(&headers).parents(&request);
    let task = request.in_scope(|| Task::announce(id));
    ledger.submit(&task).await.map_or(StatusCode::SERVICE_UNAVAILABLE, |()| StatusCode::ACCEPTED)
}

async fn progress(State(ledger): State<Ledger>, At(id): At<String>) -> StatusCode {
    match ledger.has_ended(id).await {
        Ok(Some(true)) => StatusCode::OK,
        Ok(Some(false)) => StatusCode::ACCEPTED,
        Ok(None) => StatusCode::NOT_FOUND,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}

impl Orchestrator {
    /// Has every task done that is open, as long as it leads.
    async fn lead<C>(
        self,
        lead: Leadership,
        carry: impl Fn(Case) -> C + Copy + Send + Sync + 'static,
    ) -> Result<(), BoxError>
    where
        C: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.ledger.lead(lead.fence(), self.name.clone()).await?;
        let mut tasks = JoinSet::new();
        let mut in_hand: Vec<String> = Vec::new();
        let mut backlog = Backlog::default();
        loop {
            if tasks.len() < IN_HAND {
                let (open, all) = self.ledger.open_tasks(in_hand.clone()).await?;
                backlog.set(all);
                for task in open.into_iter().take(IN_HAND - tasks.len()) {
                    task.take_over(&lead);
                    in_hand.push(task.id().to_owned());
                    let case = Case { task, lead: lead.clone(), me: self.clone() };
                    tasks.spawn(async move {
                        let carried = match carry(case.clone()).await {
                            Err(error) if error.is::<GaveUp>() => case.report("failed").await,
                            carried => carried,
                        };
                        (case.task.id().to_owned(), carried)
                    });
                }
            }
            tokio::select! {
                Some(ended) = tasks.join_next() => {
                    let (id, carried) = ended?;
                    in_hand.retain(|other| *other != id);
                    match carried {
                        Err(error) if is_refused(&error) => return Err(error),
                        // Whatever it was, the task is still open, and comes again.
                        _ => {}
                    }
                }
                () = tokio::time::sleep(PAUSE) => {}
            }
        }
    }
}

fn is_refused(error: &BoxError) -> bool {
    error.is::<Outdated>() || error.downcast_ref() == Some(&StepError::FenceRefused)
}

impl fmt::Display for GaveUp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a step has no retries left: {}", self.0)
    }
}

impl Error for GaveUp {}

impl Case {
    /// Returns this case for the compensation of a step.
    #[must_use]
    pub fn compensating(&self, step: &str) -> Case {
        Case { task: self.task.compensating(step), ..self.clone() }
    }

    /// Has the cheapest of these workers do a step, once: whoever leads next asks the same one, and
    /// gets the same answer.
    pub async fn have_done(&self, step: &str, workers: &[&str]) -> Result<String, BoxError> {
        let Case { task, lead, me } = self;
        let (id, step) = (task.id().to_owned(), step.to_owned());
        let worker = match me.ledger.award_of(id.clone(), step.clone()).await? {
            Some(Award { result: Some(result), .. }) => return Ok(result),
            Some(Award { worker, .. }) => worker,
            None => {
                let worker = self.cheapest(workers).await;
                me.ledger.award(lead.fence(), id.clone(), step.clone(), worker.clone()).await?;
                worker
            }
        };
        let save = |task| async move { me.ledger.save(lead.fence(), &task).await };
        let answer = loop {
            let ask = |given| self.ask(given, &step, &worker);
            match task.attempt_stored_on(lead, &step, &worker, RETRY, save, ask).await? {
                Attempt::Done(answer) => break answer,
                Attempt::GaveUp { error, .. } => return Err(GaveUp(error).into()),
                Attempt::NotDue { wait, .. } => lead.sleep(wait).await?,
                _ => {}
            }
        };
        me.ledger.answered(lead.fence(), id, step, answer.clone()).await?;
        Ok(answer)
    }

    /// The task is over.
    pub async fn report(&self, outcome: &str) -> Result<(), BoxError> {
        let span = self.task.report(outcome);
        self.lead.link(&span);
        let id = self.task.id().to_owned();
        self.me.ledger.done(self.lead.fence(), id, outcome.to_owned()).instrument(span).await
    }

    /// Asks all workers for a bid, and takes the lowest.
    async fn cheapest(&self, workers: &[&str]) -> String {
        if let [only] = workers {
            return (*only).to_owned();
        }
        loop {
            let mut bids = JoinSet::new();
            for worker in workers {
                let (post, worker) = (self.me.post.clone(), (*worker).to_owned());
                let address = self.me.plan.doors[&worker].clone();
                bids.spawn(async move {
                    let headers = HeaderMap::new();
                    let bid = post.ask(Method::GET, &address, "/bid", headers, String::new()).await;
                    let bid = String::from_utf8(bid.ok()?.body.to_vec()).ok()?;
                    Some((bid.parse::<usize>().ok()?, worker))
                });
            }
            if let Some((_, worker)) = bids.join_all().await.into_iter().flatten().min() {
                return worker;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Asks a worker again and again until it answers, since only it knows whether it has done the step
    /// before.
    async fn ask(&self, given: Step, step: &str, worker: &str) -> Result<String, BoxError> {
        let Case { task, me, .. } = self;
        let mut headers = HeaderMap::new();
        given.inject(&mut headers);
        let (address, asked) = (&me.plan.doors[worker], SystemTime::now());
        for attempt in 0.. {
            let question = format!("{step} for {}", task.id());
            match me.post.ask(Method::POST, address, "/step", headers.clone(), question).await {
                Ok(Answer { status: StatusCode::OK, body, .. }) => {
                    if attempt > 0 {
                        task.waited(worker, asked);
                    }
                    return Ok(String::from_utf8(body.to_vec())?);
                }
                Ok(Answer { status: StatusCode::CONFLICT, .. }) => {
                    return Err(StepError::FenceRefused.into());
                }
                Ok(Answer { status: StatusCode::UNPROCESSABLE_ENTITY, body, .. }) => {
                    return Err(String::from_utf8_lossy(&body).into());
                }
                _ => tokio::time::sleep(PAUSE).await,
            }
        }
        unreachable!("it asks until it has an answer, or leads no more")
    }
}
