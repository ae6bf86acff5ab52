//! Trace context and fencing tokens over the Agent2Agent protocol (A2A 1.0, JSON-RPC over HTTP).
//! The leader, `editor`, calls an A2A server, `writer`, which runs as a child process.
//!
//! ```text
//! cargo run -p hustings-neighbours --bin a2a
//! ```
//!
//! It prints a line for each of three steps:
//!
//! 1. The editor sends a message, for which the writer creates a task.
//! 2. The editor resigns and is elected again, which stands in for a failover. It polls the task
//!    by its id, in a new trace that links to the message.
//! 3. A message with the old fencing token is refused with status 409.
//!
//! Set `OTEL_EXPORTER_OTLP_ENDPOINT` to export the traces.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::routing::post;
use axum::{Json, Router};
use hustings::agent::{Agent, AgentSpan, FenceLayer, Relation, Sender, Task, inject};
use hustings::{BoxError, Elector, Leadership};
use hustings_agents::client::HttpClient;
use hustings_agents::processes::{self, Addresses, Processes};
use hustings_neighbours::{CLUSTER, GROUP, LEADER, reelect, with_elector};
use serde_json::{Value, json};
use tracing::{Instrument, Span, field};

const WRITER: &str = "writer";
const VERSION: &str = "1.0";
/// The time that the writer needs for a task.
const WRITE_DURATION: Duration = Duration::from_millis(500);
/// The pause between polls of a task, and between connection attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

const SUBMITTED: &str = "TASK_STATE_SUBMITTED";
const WORKING: &str = "TASK_STATE_WORKING";
const COMPLETED: &str = "TASK_STATE_COMPLETED";

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match &arguments[..] {
        [] => run_editor().await,
        [name, dir] if name == WRITER => run_writer(Path::new(dir)).await,
        _ => Err("usage: a2a".into()),
    };

    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "a2a: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Creates the span of an A2A request. `kind` is `client` or `server`.
fn request_span(method: &'static str, kind: &'static str) -> Span {
    tracing::info_span!(
        "a2a",
        otel.name = method,
        otel.kind = kind,
        a2a.method.name = method,
        a2a.protocol.version = VERSION,
        a2a.message.id = field::Empty,
        a2a.task.id = field::Empty,
        a2a.task.state = field::Empty,
    )
}

/// Records a task's id and state on `span`.
fn record_task(span: &Span, task: &Value) {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    span.record("a2a.task.id", text(&task["id"]));
    span.record("a2a.task.state", text(&task["status"]["state"]));
}

// The server: the writer.

/// The state of the A2A server.
#[derive(Debug, Clone)]
struct Writer {
    agent: Agent,
    /// Each task's A2A state and resulting text, by its id.
    tasks: Arc<Mutex<BTreeMap<String, (&'static str, String)>>>,
}

/// A JSON-RPC error code and message.
type RpcError = (i32, &'static str);

async fn run_writer(dir: &Path) -> Result<(), BoxError> {
    let agent = Agent::new(WRITER);
    let exporter = processes::exporter(&agent)?;
    let writer = Writer { agent, tasks: Arc::default() };
    let router = Router::new().route("/", post(handle_rpc)).with_state(writer);
    // The layer refuses a stale fencing token before the handler runs. The tasks are in memory,
    // so the token may be too.
    let router = router.layer(FenceLayer::volatile(CLUSTER, GROUP));
    processes::serve(router, &Addresses::read(dir)?.http[WRITER], exporter).await
}

async fn handle_rpc(
    State(writer): State<Writer>,
    headers: HeaderMap,
    Json(request): Json<Value>,
) -> Json<Value> {
    let params = &request["params"];
    let response = match request["method"].as_str() {
        Some("SendMessage") => {
            let span = writer.server_span("SendMessage", &headers);
            let message = params["message"]["messageId"].as_str();
            let task = message.map(|message| span.in_scope(|| writer.submit(message)));
            let task = task.ok_or((-32602, "a message has a messageId"));
            record_outcome(&span, task).map(|task| json!({ "task": task }))
        }
        Some("GetTask") => {
            let span = writer.server_span("GetTask", &headers);
            let task = params["id"].as_str().and_then(|id| writer.task(id));
            record_outcome(&span, task.ok_or((-32001, "Task not found")))
        }
        _ => Err((-32601, "Method not found")),
    };

    Json(match response {
        Ok(result) => json!({ "jsonrpc": "2.0", "id": request["id"], "result": result }),
        Err((code, message)) => {
            let error = json!({ "code": code, "message": message });
            json!({ "jsonrpc": "2.0", "id": request["id"], "error": error })
        }
    })
}

fn record_outcome(span: &Span, task: Result<Value, RpcError>) -> Result<Value, RpcError> {
    match &task {
        Ok(task) => record_task(span, task),
        Err((code, _)) => span.failed(&code.to_string()),
    }
    task
}

impl Writer {
    /// Creates a span that continues the caller's trace, and links to the election that it won.
    fn server_span(&self, method: &'static str, headers: &HeaderMap) -> Span {
        let span = request_span(method, "server");
        let sender = Sender::of(headers);
        sender.parents(&span);
        sender.authorizes(&span, CLUSTER, GROUP);
        span
    }

    /// Starts a task for a message id, and returns it. A repeated message returns the same task.
    fn submit(&self, message: &str) -> Value {
        let id = format!("task-{message}");
        let is_new = !self.tasks().contains_key(&id);
        if is_new {
            self.tasks().insert(id.clone(), (SUBMITTED, String::new()));
            let writer = self.clone();
            let id = id.clone();
            tokio::spawn(async move { writer.write(id).await }.instrument(self.agent.invoke()));
        }
        self.task(&id).unwrap_or_default()
    }

    async fn write(self, id: String) {
        self.tasks().insert(id.clone(), (WORKING, String::new()));
        // Stands in for a model call.
        tokio::time::sleep(WRITE_DURATION).await;
        self.tasks().insert(id, (COMPLETED, "One leader at a time.".to_owned()));
    }

    fn task(&self, id: &str) -> Option<Value> {
        let tasks = self.tasks();
        let (state, text) = tasks.get(id)?;
        let mut task = json!({ "id": id, "contextId": id, "status": { "state": state } });
        if *state == COMPLETED {
            task["artifacts"] = json!([{ "artifactId": "text", "parts": [{ "text": text }] }]);
        }
        Some(task)
    }

    fn tasks(&self) -> MutexGuard<'_, BTreeMap<String, (&'static str, String)>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

// The client: the editor.

async fn run_editor() -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let addresses = Addresses::new(&[LEADER], &[WRITER]);
    addresses.write(dir.path())?;
    let mut processes = Processes::new(dir.path())?;
    processes.start(WRITER)?;

    let address = addresses.http[WRITER].clone();
    let outcome =
        with_elector(&addresses, dir.path(), |elector| request_letter(elector, address)).await;
    processes.stop().await?;
    outcome
}

/// Runs the three steps that the header lists.
async fn request_letter(elector: Elector, address: String) -> Result<(), BoxError> {
    let letter = Task::announce("letter");
    let writer = WriterClient { client: HttpClient::default(), address };

    let first = elector.campaign().await?;
    let stale_headers = fence_headers(&first);
    let (sent, task) = writer.send(&letter, "write", fence_headers(&first)).await?;
    let id = task["id"].as_str().ok_or("a task has an id")?.to_owned();
    print_line(&format!(
        "leader {} sends a message: {id} is {}",
        first.fence(),
        task["status"]["state"]
    ))?;

    let second = reelect(&elector, first).await?;
    let (done, polls) = writer.wait_for(&id, &sent, &second).await?;
    let text = &done["artifacts"][0]["parts"][0]["text"];
    print_line(&format!("leader {} asks {polls} times: {text}", second.fence()))?;

    match writer.send(&letter, "rewrite", stale_headers).await {
        Ok(_) => Err("a former leader was served".into()),
        Err(error) => print_line(&format!("a former leader's message, late: {error}")),
    }
}

fn print_line(line: &str) -> Result<(), BoxError> {
    Ok(writeln!(io::stdout(), "{line}")?)
}

/// Returns headers with the leader's fencing token and its election's trace context.
fn fence_headers(lead: &Leadership) -> HeaderMap {
    let mut headers = HeaderMap::new();
    lead.inject(&mut headers);
    headers
}

struct WriterClient {
    client: HttpClient,
    address: String,
}

impl WriterClient {
    /// Sends a step as an A2A message. Returns the request's trace context and the writer's task.
    async fn send(
        &self,
        task: &Task,
        step: &str,
        headers: HeaderMap,
    ) -> Result<(Sender, Value), BoxError> {
        let work = Agent::new(LEADER).invoke();
        let message = task.key(step);
        let span = work.in_scope(|| request_span("SendMessage", "client"));
        span.record("a2a.message.id", &message);

        let text = json!([{ "text": format!("{step} a letter") }]);
        let params = json!({
            "message": { "messageId": message, "role": "ROLE_USER", "parts": text },
            "configuration": { "returnImmediately": true },
        });

        // Keep this request's trace context, so that later polls can link to it.
        let mut sent = HeaderMap::new();
        inject(&span, &mut sent);
        let response = self.call("SendMessage", params, headers, &span).await?;
        record_task(&span, &response["task"]);
        Ok((Sender::of(&sent), response["task"].clone()))
    }

    /// Polls a task until it completes. Returns the task and the number of polls.
    async fn wait_for(
        &self,
        id: &str,
        sent: &Sender,
        lead: &Leadership,
    ) -> Result<(Value, usize), BoxError> {
        let work = Agent::new(LEADER).invoke();
        for polls in 1.. {
            let span = work.in_scope(|| request_span("GetTask", "client"));
            // The previous leader sent the message in another trace, so link to that.
            span.relate(Relation::TriggeredBy, sent.context());
            let task =
                self.call("GetTask", json!({ "id": id }), fence_headers(lead), &span).await?;
            record_task(&span, &task);
            if task["status"]["state"] == COMPLETED {
                return Ok((task, polls));
            }
            drop(span);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        unreachable!("it asks until the task is done")
    }

    /// Makes a JSON-RPC call. Retries after transport errors, since the writer may still be
    /// starting.
    async fn call(
        &self,
        method: &str,
        params: Value,
        mut headers: HeaderMap,
        span: &Span,
    ) -> Result<Value, BoxError> {
        inject(span, &mut headers);
        headers.insert("content-type", HeaderValue::from_static("application/json"));
        headers.insert("a2a-version", HeaderValue::from_static(VERSION));
        let body = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });

        let response = loop {
            let sending = self.client.request(
                Method::POST,
                &self.address,
                "/",
                headers.clone(),
                body.to_string(),
            );
            match sending.instrument(span.clone()).await {
                Ok(response) => break response,
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        };

        if response.status != StatusCode::OK {
            span.failed(response.status.as_str());
            let reason = String::from_utf8_lossy(&response.body).trim().to_owned();
            return Err(format!("{}: {reason}", response.status).into());
        }
        let mut response: Value = serde_json::from_slice(&response.body)?;
        if let Some(code) = response["error"]["code"].as_i64() {
            span.failed(&code.to_string());
            return Err(format!("{code}: {}", response["error"]["message"]).into());
        }
        Ok(response["result"].take())
    }
}
