//! A tool behind the Model Context Protocol, and a leader that calls it. The tool is a process of its
//! own: the two speak over its standard input and output, by the official SDK.
//!
//! ```text
//! cargo run -p hustings-neighbours --bin mcp
//! ```
//!
//! The trace and the fence travel in `params._meta`: with each call, and back with the progress that the
//! tool reports. A call that a former leader has prepared comes late, and is refused.

use std::io::{self, Write};
use std::process::ExitCode;

use hustings::agent::{Agent, AgentSpan, Sender, inject};
use hustings::elector::{Fence, FenceGate};
use hustings::{BoxError, Elector, Leadership};
use hustings_agents::group::{self, Plan};
use hustings_neighbours::{LEADER, OFFICE, lead, lead_again};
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

/// The process that has the tool, and the tool.
const TOOLS: &str = "tools";
const COUNT: &str = "count_words";

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let done = match &arguments[..] {
        [] => show().await,
        [name] if name == TOOLS => serve().await,
        _ => Err("usage: mcp".into()),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "mcp: {error}");
            ExitCode::FAILURE
        }
    }
}

/// A message as its sender (`client`) or its receiver (`server`) sees it.
fn message(method: &'static str, about: &str, kind: &'static str) -> Span {
    tracing::info_span!(
        "mcp",
        otel.name = format!("{method} {about}").trim_end(),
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

fn call_of(tool: &str, kind: &'static str) -> Span {
    let span = message("tools/call", tool, kind);
    span.record("gen_ai.operation.name", "execute_tool").record("gen_ai.tool.name", tool);
    span
}

// The tool.

/// They obey the newest leader only.
struct Tools(FenceGate<()>);

async fn serve() -> Result<(), BoxError> {
    let exporter = group::exporter(&Agent::new(TOOLS))?;
    Tools(FenceGate::new(())).serve(stdio()).await?.waiting().await?;
    if let Some(exporter) = exporter {
        exporter.shutdown();
    }
    Ok(())
}

impl ServerHandler for Tools {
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
        let tool = Tool::new(COUNT, "Counts the words of a text.", schema);
        Ok(ListToolsResult::with_all_items(vec![tool]))
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        if request.name != COUNT {
            return Err(ErrorData::invalid_params(format!("no tool {}", request.name), None));
        }
        let (span, sender) = (call_of(COUNT, "server"), Sender::of(&**context.meta));
        sender.parents(&span);
        sender.authorizes(&span, OFFICE.0, OFFICE.1);
        span.record("jsonrpc.request.id", context.id.to_string());
        if let Some(version) = context.protocol_version() {
            span.record("mcp.protocol.version", version.to_string());
        }
        let counted = self.count(request, &context).instrument(span.clone()).await;
        // Every error here is the caller's, which the conventions do not count as the server's failure.
        counted.inspect_err(|error| {
            span.record("rpc.status_code", error.code.0.to_string());
        })
    }
}

impl Tools {
    async fn count(
        &self,
        request: CallToolRequestParams,
        context: &RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        let refused =
            |error: &dyn std::error::Error| ErrorData::invalid_request(error.to_string(), None);
        let baggage = [("baggage", context.meta.get_baggage().unwrap_or_default())];
        let fence = Fence::from_carrier(OFFICE.0, OFFICE.1, baggage);
        let fence = fence.map_err(|error| refused(&error))?;
        let _passing = self.0.share(fence).await.map_err(|error| refused(&error))?;
        let text = request.arguments.as_ref().and_then(|given| given.get("text")?.as_str());
        let words = text.unwrap_or_default().split_whitespace().count();
        self.report(context).await;
        Ok(CallToolResult::success(vec![ContentBlock::text(words.to_string())]).into())
    }

    /// Tells the caller how far it is, if it wants to know.
    async fn report(&self, context: &RequestContext<RoleServer>) {
        let Some(token) = context.meta.get_progress_token() else { return };
        let span = message("notifications/progress", "", "client");
        let mut meta = JsonObject::new();
        inject(&span, &mut meta);
        let mut progress = ProgressNotificationParam::new(token, 1.0);
        progress.meta = Some(NotificationMetaObject(MetaObject(meta)));
        if context.peer.notify_progress(progress).instrument(span.clone()).await.is_err() {
            span.failed("connection");
        }
    }
}

// Its caller.

/// Hears how far a call is.
struct Caller;

impl ClientHandler for Caller {
    async fn on_progress(
        &self,
        _: ProgressNotificationParam,
        context: NotificationContext<RoleClient>,
    ) {
        // rmcp 3.16 takes the extensions out first, and then looks for `meta` in what is left.
        let meta = context.extensions.get().unwrap_or(&context.meta);
        Sender::of(&***meta).parents(&message("notifications/progress", "", "server"));
    }
}

async fn show() -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    lead(&Plan::new(&[LEADER], &[]), folder.path(), use_tools).await
}

async fn use_tools(elector: Elector) -> Result<(), BoxError> {
    let mut process = Command::new(std::env::current_exe()?);
    process.arg(TOOLS).env("OTEL_BSP_SCHEDULE_DELAY", "20");
    let tools = Caller.serve(TokioChildProcess::new(process)?).await?;

    let first = elector.campaign().await?;
    let prepared = order(&first);
    tell(&format!("leader {}", first.fence()), count(&tools, order(&first)).await?)?;
    let second = lead_again(&elector, first).await?;
    tell(&format!("leader {}", second.fence()), count(&tools, order(&second)).await?)?;
    let late = count(&tools, prepared).await;
    tools.cancel().await?;
    match late {
        Ok(answer) => Err(format!("a former leader was served: {answer}").into()),
        Err(error) => tell("a former leader's call, late", format!("refused: {error}")),
    }
}

fn tell(who: &str, what: String) -> Result<(), BoxError> {
    Ok(writeln!(io::stdout(), "{who}: {what}")?)
}

/// What a leader adds to its messages.
fn order(lead: &Leadership) -> JsonObject {
    let mut meta = JsonObject::new();
    lead.inject(&mut meta);
    meta
}

async fn count(
    tools: &RunningService<RoleClient, Caller>,
    mut meta: JsonObject,
) -> Result<String, BoxError> {
    let work = Agent::new(LEADER).invoke();
    let span = work.in_scope(|| call_of(COUNT, "client"));
    inject(&span, &mut meta);
    let text = serde_json::json!({ "text": "one leader at a time" });
    let mut request = CallToolRequestParams::new(COUNT)
        .with_arguments(text.as_object().cloned().unwrap_or_default());
    request.meta = Some(RequestMetaObject(MetaObject(meta)));
    let request = ClientRequest::CallToolRequest(Request::new(request));
    let asked = async {
        let call = tools.send_cancellable_request(request, PeerRequestOptions::no_options());
        let call = call.await?;
        span.record("jsonrpc.request.id", call.id.to_string());
        call.await_response().await
    };
    match asked.instrument(span.clone()).await {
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
