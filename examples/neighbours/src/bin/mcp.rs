//! Trace context and fencing tokens over the Model Context Protocol (MCP), with the official SDK.
//! The leader calls the tool `count_words` of a child process, over standard input and output.
//!
//! ```text
//! cargo run -p hustings-neighbours --bin mcp
//! ```
//!
//! It prints three results. The first call succeeds. The leader then resigns and is elected again,
//! and a call with its new token succeeds too. A third call, with the old token, is refused.
//!
//! Each call carries the token and the trace context in `params._meta`. Progress notifications
//! carry the trace context back. Set `OTEL_EXPORTER_OTLP_ENDPOINT` to export the traces.

use std::io::{self, Write};
use std::process::ExitCode;

use hustings::agent::{Agent, AgentSpan, Sender, inject};
use hustings::elector::{Fence, FenceGate};
use hustings::{BoxError, Elector, Leadership};
use hustings_agents::processes::{self, Addresses};
use hustings_neighbours::{CLUSTER, GROUP, LEADER, reelect, with_elector};
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, CallToolResult, ClientRequest, ContentBlock,
    ErrorData, JsonObject, ListToolsResult, MetaObject, NotificationMetaObject,
    PaginatedRequestParams, ProgressNotificationParam, Request, RequestMetaObject,
    ServerCapabilities, ServerConfig, ServerResult, Tool,
};
use rmcp::service::{NotificationContext, PeerRequestOptions, RequestContext, RunningService};
use rmcp::transport::{TokioChildProcess, stdio};
use rmcp::{ClientHandler, RoleClient, RoleServer, ServerHandler, ServiceExt};
use tokio::process::Command;
use tracing::{Instrument, Span, field};

/// The server's service name, and the argument that makes this executable run as the server.
const SERVER_NAME: &str = "tools";
const TOOL_NAME: &str = "count_words";

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match &arguments[..] {
        [] => run_client().await,
        [name] if name == SERVER_NAME => run_server().await,
        _ => Err("usage: mcp".into()),
    };

    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "mcp: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Creates the span of an MCP message. `kind` is `client` for the sender, `server` for the
/// receiver.
fn message_span(method: &'static str, target: &str, kind: &'static str) -> Span {
    tracing::info_span!(
        "mcp",
        otel.name = format!("{method} {target}").trim_end(),
        otel.kind = kind,
        mcp.method.name = method,
        mcp.protocol.version = field::Empty,
        jsonrpc.request.id = field::Empty,
        rpc.status_code = field::Empty,
        network.transport = "pipe",
        gen_ai.operation.name = field::Empty,
        gen_ai.tool.name = field::Empty,
    )
}

fn tool_call_span(tool: &str, kind: &'static str) -> Span {
    let span = message_span("tools/call", tool, kind);
    span.record("gen_ai.operation.name", "execute_tool").record("gen_ai.tool.name", tool);
    span
}

// The server.

/// The MCP server. Its gate refuses fencing tokens older than the newest that it has seen.
struct ToolServer(FenceGate<()>);

async fn run_server() -> Result<(), BoxError> {
    let exporter = processes::exporter(&Agent::new(SERVER_NAME))?;
    ToolServer(FenceGate::new(())).serve(stdio()).await?.waiting().await?;
    if let Some(exporter) = exporter {
        exporter.shutdown();
    }
    Ok(())
}

impl ServerHandler for ToolServer {
    fn get_info(&self) -> ServerConfig {
        ServerConfig::new(ServerCapabilities::builder().enable_tools().build())
    }

    async fn list_tools(
        &self,
        _: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        let text = serde_json::json!({ "type": "string" });
        let schema = serde_json::json!({ "type": "object", "properties": { "text": text } });
        let schema = schema.as_object().cloned().unwrap_or_default();
        let tool = Tool::new(TOOL_NAME, "Counts the words of a text.", schema);
        Ok(ListToolsResult::with_all_items(vec![tool]))
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        if request.name != TOOL_NAME {
            return Err(ErrorData::invalid_params(format!("no tool {}", request.name), None));
        }

        // Continue the caller's trace, and link to the election that it won.
        let span = tool_call_span(TOOL_NAME, "server");
        let sender = Sender::of(&**context.meta);
        sender.parents(&span);
        sender.authorizes(&span, CLUSTER, GROUP);
        span.record("jsonrpc.request.id", context.id.to_string());
        if let Some(version) = context.protocol_version() {
            span.record("mcp.protocol.version", version.to_string());
        }

        let counted = self.count(request, &context).instrument(span.clone()).await;
        // These are all client errors, for which OpenTelemetry's conventions do not fail a server
        // span.
        counted.inspect_err(|error| {
            span.record("rpc.status_code", error.code.0.to_string());
        })
    }
}

impl ToolServer {
    /// Checks the caller's fencing token, and counts the words while holding the gate.
    async fn count(
        &self,
        request: CallToolRequestParams,
        context: &RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let refused =
            |error: &dyn std::error::Error| ErrorData::invalid_request(error.to_string(), None);
        let baggage = [("baggage", context.meta.get_baggage().unwrap_or_default())];
        let fence = Fence::from_carrier(CLUSTER, GROUP, baggage);
        let fence = fence.map_err(|error| refused(&error))?;
        let _guard = self.0.share(fence).await.map_err(|error| refused(&error))?;

        let text = request.arguments.as_ref().and_then(|arguments| arguments.get("text")?.as_str());
        let words = text.unwrap_or_default().split_whitespace().count();
        self.report_progress(context).await;
        Ok(CallToolResult::success(vec![ContentBlock::text(words.to_string())]).into())
    }

    /// Sends a progress notification, if the caller asked for them.
    async fn report_progress(&self, context: &RequestContext<RoleServer>) {
        let Some(token) = context.meta.get_progress_token() else { return };
        let span = message_span("notifications/progress", "", "client");
        let mut meta = JsonObject::new();
        inject(&span, &mut meta);
        let mut progress = ProgressNotificationParam::new(token, 1.0);
        progress.meta = Some(NotificationMetaObject(MetaObject(meta)));
        if context.peer.notify_progress(progress).instrument(span.clone()).await.is_err() {
            span.failed("connection");
        }
    }
}

// The client.

/// The MCP client. It records a span for each progress notification.
struct ToolClient;

impl ClientHandler for ToolClient {
    async fn on_progress(
        &self,
        _: ProgressNotificationParam,
        context: NotificationContext<RoleClient>,
    ) {
        // rmcp 3.16 leaves a notification's `_meta` in `extensions` instead of `context.meta`.
        let meta = context.extensions.get().unwrap_or(&context.meta);
        Sender::of(&***meta).parents(&message_span("notifications/progress", "", "server"));
    }
}

async fn run_client() -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    with_elector(&Addresses::new(&[LEADER], &[]), dir.path(), use_tools).await
}

/// Starts the server, and makes the three calls that the header describes.
async fn use_tools(elector: Elector) -> Result<(), BoxError> {
    let mut process = Command::new(std::env::current_exe()?);
    process.arg(SERVER_NAME).env("OTEL_BSP_SCHEDULE_DELAY", "20");
    let tools = ToolClient.serve(TokioChildProcess::new(process)?).await?;

    let first = elector.campaign().await?;
    let stale_meta = fence_meta(&first);
    let result = call_count_words(&tools, fence_meta(&first)).await?;
    print_result(&format!("leader {}", first.fence()), result)?;

    let second = reelect(&elector, first).await?;
    let result = call_count_words(&tools, fence_meta(&second)).await?;
    print_result(&format!("leader {}", second.fence()), result)?;

    let late = call_count_words(&tools, stale_meta).await;
    tools.cancel().await?;
    match late {
        Ok(answer) => Err(format!("a former leader was served: {answer}").into()),
        Err(error) => print_result("a former leader's call, late", format!("refused: {error}")),
    }
}

fn print_result(caller: &str, result: String) -> Result<(), BoxError> {
    Ok(writeln!(io::stdout(), "{caller}: {result}")?)
}

/// Returns a `_meta` object with the leader's fencing token and its election's trace context.
fn fence_meta(lead: &Leadership) -> JsonObject {
    let mut meta = JsonObject::new();
    lead.inject(&mut meta);
    meta
}

/// Calls the tool in a client span, whose context it adds to `meta`.
async fn call_count_words(
    tools: &RunningService<RoleClient, ToolClient>,
    mut meta: JsonObject,
) -> Result<String, BoxError> {
    let work = Agent::new(LEADER).invoke();
    let span = work.in_scope(|| tool_call_span(TOOL_NAME, "client"));
    inject(&span, &mut meta);

    let text = serde_json::json!({ "text": "one leader at a time" });
    let mut request = CallToolRequestParams::new(TOOL_NAME)
        .with_arguments(text.as_object().cloned().unwrap_or_default());
    request.meta = Some(RequestMetaObject(MetaObject(meta)));
    let request = ClientRequest::CallToolRequest(Request::new(request));

    let response = async {
        let call = tools.send_cancellable_request(request, PeerRequestOptions::no_options());
        let call = call.await?;
        span.record("jsonrpc.request.id", call.id.to_string());
        call.await_response().await
    };
    match response.instrument(span.clone()).await {
        Ok(ServerResult::CallToolResult(result)) => {
            let text = result.content.first().and_then(|content| content.as_text());
            Ok(text.map(|text| format!("{} words", text.text)).unwrap_or_default())
        }
        Ok(_) => Err("an answer to something else".into()),
        Err(error) => {
            if let rmcp::ServiceError::McpError(refusal) = &error {
                let code = refusal.code.0.to_string();
                span.record("rpc.status_code", &code).failed(&code);
            } else {
                span.failed("connection");
            }
            Err(error.into())
        }
    }
}
