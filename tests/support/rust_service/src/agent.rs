//! An agent with one tool. Its only spans are those that rig gives the model calls.

use hustings::BoxError;
use rig_core::completion::message::{Message, ToolName, ToolResultContent};
use rig_core::completion::{CompletionRequest, ToolDefinition};
use rig_core::providers::openai::OpenAIConfig;
use serde_json::json;

use crate::variable;

/// Calls the model twice: for a tool call, and with the tool's result.
pub async fn ask(prompt: String) -> Result<(), BoxError> {
    let config = OpenAIConfig::new(variable("OPENAI_API_KEY")?);
    let model = config.with_base_url(variable("OPENAI_BASE_URL")?).client().chat("small");
    let parameters = json!({ "type": "object", "properties": { "topic": { "type": "string" } } });
    let tool = ToolDefinition::new(ToolName::new("look_up")?, "Looks a topic up.", parameters);

    let question = Message::user(prompt);
    let answer = model.call(CompletionRequest::new(question.clone()).tool(tool.clone())).await?;

    let call = answer.tool_calls().next().ok_or("the model called no tool")?;
    let facts = format!("the facts about {}", call.function.arguments_value()["topic"]);
    let result = Message::tool_results(vec![call.result(vec![ToolResultContent::text(facts)])]);

    let history = vec![question, answer.message().ok_or("the answer is empty")?, result];
    model.call(CompletionRequest::from(history).tool(tool)).await?;
    Ok(())
}
