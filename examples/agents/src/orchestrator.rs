//! An orchestrator: any of them takes requests, and the one that leads has them done.

use std::future::Future;
use std::path::Path;
use std::time::{Duration, SystemTime};

use axum::Router;
use axum::extract::{Path as At, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::routing::post;
use hustings::agent::{Agent, Backlog, Step, Task};
use hustings::{BoxError, Leadership};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tracing::Instrument;

use crate::group::{self, Plan};
use crate::ledger::{Award, Ledger, Open};
use crate::post::{Answer, Post};
use crate::store::Outdated;

/// How many tasks a leader has in hand.
const IN_HAND: usize = 16;
/// How long it waits before it asks a worker again that is gone, or looks for new tasks.
const PAUSE: Duration = Duration::from_millis(5);

#[derive(Debug, Clone)]
struct Orchestrator {
    name: String,
    plan: Plan,
    ledger: Ledger,
    post: Post,
}

/// A task in the hands of a leader.
#[derive(Debug)]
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
    let pages = Router::new().route("/tasks/{id}", post(ask)).with_state(ledger.clone());
    tokio::spawn(async { axum::serve(http, pages).await });

    let me = Orchestrator { name: name.to_owned(), plan, ledger, post: Post::default() };
    let shutdown = crate::group::shutdown_signal()?;
    elector.while_leader_until(shutdown, |lead| me.clone().lead(lead, carry)).await?;
    if let Some(exporter) = exporter {
        exporter.shutdown();
    }
    Ok(())
}

/// Takes a request, once however often it comes, and says whether it is done.
async fn ask(State(ledger): State<Ledger>, At(id): At<String>) -> (StatusCode, String) {
    match ledger.ask(id).await {
        Ok(true) => (StatusCode::OK, String::new()),
        Ok(false) => (StatusCode::ACCEPTED, String::new()),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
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
                for open in open.into_iter().take(IN_HAND - tasks.len()) {
                    let (me, lead, id) = (self.clone(), lead.clone(), open.task.id().to_owned());
                    in_hand.push(id.clone());
                    tasks.spawn(async move {
                        let carried = async { carry(Case::take(me, lead, open).await?).await };
                        (id, carried.await)
                    });
                }
            }
            tokio::select! {
                Some(ended) = tasks.join_next() => {
                    let (id, carried) = ended?;
                    in_hand.retain(|other| *other != id);
                    match carried {
                        Err(error) if error.is::<Outdated>() => return Err(error),
                        // Whatever it was, the task is still open, and comes again.
                        _ => {}
                    }
                }
                () = tokio::time::sleep(PAUSE) => {}
            }
        }
    }
}

impl Case {
    async fn take(me: Orchestrator, lead: Leadership, open: Open) -> Result<Case, BoxError> {
        let Open { task, fence } = open;
        if fence.is_some_and(|fence| fence != lead.fence().as_i64()) {
            task.take_over(&lead);
        }
        me.ledger.take(lead.fence(), me.name.clone(), task.id().to_owned()).await?;
        Ok(Case { task, lead, me })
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
        let ask = |given| self.ask(given, &step, &worker);
        let answer = task.run_on(lead, &step, &worker, ask).await?;
        me.ledger.answered(lead.fence(), id, step, answer.clone()).await?;
        Ok(answer)
    }

    /// The task is over.
    pub async fn report(&self, outcome: &str) -> Result<(), BoxError> {
        let span = self.task.report(outcome);
        self.lead.link(&span);
        let id = self.task.id().to_owned();
        self.me.ledger.done(self.lead.fence(), id).instrument(span).await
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
                Ok(Answer { status: StatusCode::CONFLICT, .. }) => return Err(Outdated.into()),
                _ => tokio::time::sleep(PAUSE).await,
            }
        }
        unreachable!("it asks until it has an answer, or leads no more")
    }
}
