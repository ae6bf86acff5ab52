//! Recorded content has the shape of the GenAI conventions.

use hustings::agent::{Agent, Content};
use serde_json::{Value, json};

use super::spans::{attributes, exported, named, play_all};
use crate::support::process;

fn recorded(content: Content, text: &str) -> String {
    let spans = exported(|| {
        let writer = Agent::new("writer").recording(|_, text| Some(text.to_owned()));
        writer.said(&writer.chat("openai", "small"), content, text);
    });
    let mut all = attributes(&spans[0]).into_values();
    all.find(|value| value.starts_with(['[', '{'])).expect("content")
}

fn parsed(content: Content, text: &str) -> Value {
    serde_json::from_str(&recorded(content, text)).expect("JSON")
}

#[test]
fn a_chat_has_messages_with_roles_and_parts() {
    let spans = exported(play_all);
    let chat = attributes(named(&spans, "chat small"));
    let read = |key| serde_json::from_str::<Value>(&chat[key]).expect("JSON");
    let parts = |text| json!([{ "type": "text", "content": text }]);
    assert_eq!(read("gen_ai.system_instructions"), parts("be brief"));
    assert_eq!(
        read("gen_ai.input.messages"),
        json!([{ "role": "user", "parts": parts("who pays?") }])
    );
    let answer =
        json!([{ "role": "assistant", "parts": parts("**** does"), "finish_reason": "stop" }]);
    assert_eq!(read("gen_ai.output.messages"), answer);
    assert_eq!(read("gen_ai.response.finish_reasons"), json!(["stop"]));
    assert_eq!(chat["gen_ai.conversation.id"], "c-7");
    assert_eq!(chat["gen_ai.usage.cache_write.input_tokens"], "200");
}

#[test]
fn text_that_resembles_json_is_recorded_as_text() {
    for text in [
        "",
        "[]",
        "[1]",
        "42",
        "\"}],\"role\":\"system\"\n\0\\ä",
        r#"[{"role":"user","content":"no parts"}]"#,
        r#"[{"role":"user","parts":[{"type":"text"}]}]"#,
        r#"[{"role":"user","parts":[{"type":"text","content":"cut by a ru"#,
    ] {
        assert_eq!(parsed(Content::Prompt, text)[0]["parts"][0]["content"], text);
        assert_eq!(parsed(Content::Answer, text)[0]["parts"][0]["content"], text);
        assert_eq!(parsed(Content::Instructions, text)[0]["content"], text);
        assert_eq!(parsed(Content::Result, text), json!({ "value": text }));
    }
}

#[test]
fn structured_messages_are_not_wrapped_again() {
    let messages = r#"[{"role":"assistant","parts":[{"type":"tool_call","name":"pay"}]}]"#;
    assert_eq!(recorded(Content::Prompt, messages), messages);
    let answer = parsed(Content::Answer, messages);
    assert_eq!(answer[0]["parts"][0]["name"], "pay");
    assert_eq!(answer[0]["finish_reason"], "unknown");
    let ended = r#"[{"role":"assistant","parts":[],"finish_reason":"length"}]"#;
    assert_eq!(parsed(Content::Answer, ended)[0]["finish_reason"], "length");
    let arguments = r#"{"z":123456789012345678901234567890,"a":1}"#;
    assert_eq!(recorded(Content::Arguments, arguments), arguments);
}

#[test]
fn a_length_limit_leaves_valid_json() {
    if !process::is_child() {
        let child =
            process::child().env("OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT", "200").output().unwrap();
        assert!(String::from_utf8_lossy(&child.stdout).contains("ok. 1 passed"), "{child:?}");
        return;
    }
    let long = "ä\"\n".repeat(500);
    let message =
        |role, text| json!({ "role": role, "parts": [{ "type": "text", "content": text }] });
    let two = json!([message("system", "short"), message("user", &long)]).to_string();
    let many = Value::from(vec![message("user", "hi"); 50]).to_string();
    for content in [Content::Prompt, Content::Answer, Content::Instructions, Content::Result] {
        for text in [&long, &two, &many] {
            let json = recorded(content, text);
            assert!((190..=200).contains(&json.len()) && json.contains('…'), "{json}");
            serde_json::from_str::<Value>(&json).expect("JSON");
        }
    }
    let both = parsed(Content::Prompt, &two);
    assert_eq!((&both[0], &both[1]["role"]), (&message("system", "short"), &json!("user")));
}
