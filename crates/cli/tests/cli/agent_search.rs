//! Jaeger and Tempo are searched for model calls by their attributes, whatever their spans' names.

use serde_json::{Value, json};

use super::commands::ask;
use super::jaeger;
use super::recording::Span;
use super::tempo::{RECORDED, Stub, TENANT};

/// Three services with one call each, in the middle of 200 other traces, and one without calls.
fn services() -> Vec<Span> {
    let calls = [
        ("rig", "chat", "gen_ai.operation.name", "chat"),
        ("own", "ask the oracle", "gen_ai.request.model", "small"),
        ("http", "POST", "gen_ai.operation.name", "chat"),
        ("shop", "chat", "room", "lobby"),
    ];

    let mut spans = Vec::new();
    for (service, name, key, value) in calls {
        for at in 0..201_u64 {
            let time = |offset: u64| ((1_797_765_000 + at) * 1_000_000_000 + offset).to_string();
            let mut span = json!({
                "traceId": format!("{:032x}", spans.len() + 1), "spanId": format!("{:016x}", 1),
                "name": "POST", "startTimeUnixNano": time(0), "endTimeUnixNano": time(9000),
            });
            if at == 100 {
                span["name"] = name.into();
                span["traceState"] = "ot=th:8".into();
                span["attributes"] = json!([{ "key": key, "value": { "stringValue": value } }]);
            }
            spans.push(Span::new(service, span));
        }
    }
    spans
}

async fn assert_calls_are_found(backend: &[&str]) {
    let answer = async |command| {
        let (status, out, err) = ask(&[&[command, "--json"], backend, &RECORDED].concat()).await;
        assert_eq!(status, 0, "{command} {backend:?}: {out}{err}");
        serde_json::from_str::<Value>(&out).expect("JSON")
    };

    let costs = answer("costs").await;
    assert!(costs["total"]["calls"] == 3 && costs["total"]["sampled"] == true, "{costs}");
    assert_eq!(answer("graph").await["requests"], 3);
    assert_eq!(answer("request").await["total"]["calls"], 1);
}

#[tokio::test]
#[ignore = "slow: .ci/faults runs it"]
async fn the_stubs_find_calls_of_any_name() {
    for depth in [10, 1000] {
        let address =
            jaeger::serve(services(), jaeger::Limits { depth, is_cassandra: false }).await;
        assert_calls_are_found(&["--jaeger", &format!("me:secret@{address}")]).await;
    }

    let url = Stub::of(&services(), 1000).listen().await;
    assert_calls_are_found(&[["--tempo", &url], TENANT].concat()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs jaeger"]
async fn a_real_jaeger_finds_calls_of_any_name() {
    use crate::support::backends::servers;
    use crate::support::waiting::poll;

    let spans = services();
    let (_jaeger, address, [_, otlp]) = servers::jaeger();
    let post = || ureq::post(format!("{otlp}/v1/traces")).content_type("application/json");
    poll("Jaeger to take spans", || post().send(super::recording::export(&spans)).ok());
    for span in spans.iter().filter(|span| span.json["traceState"].is_string()) {
        let url = format!("http://{address}/api/v3/traces/{}", span.trace);
        poll("Jaeger to store a call", || ureq::get(&url).call().ok());
    }

    assert_calls_are_found(&["--jaeger", &address]).await;
}
