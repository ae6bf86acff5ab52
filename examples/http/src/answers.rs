//! Streamed answers. A stream runs on the replica at which it arrived, and holds no guard, so no
//! handover waits for it. Only its first and its last write go to the leader.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use hustings::BoxError;
use serde::Deserialize;
use tokio::sync::mpsc::{self, Sender};
use tokio::time::{Instant, sleep};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tower::ServiceExt;

use crate::chats::Message;
use crate::leader::WAIT_LIMIT;

const REPEAT_PAUSE: Duration = Duration::from_millis(250);

#[derive(Deserialize)]
pub struct Question {
    chat: String,
    text: String,
    /// The length of the answer.
    words: u16,
}

/// Handles `POST /answers`: stores the question, streams an answer, and stores that.
pub async fn post_question(
    State(on_leader): State<Router>,
    Json(Question { chat, text, words }): Json<Question>,
) -> Result<Response, StatusCode> {
    let turn = store(&on_leader, &Message { chat: chat.clone(), text, after: None }).await?;

    let (events, body) = mpsc::channel(16);
    tokio::spawn(async move {
        let Ok(text) = generate(words, &events).await else { return };

        let answer = Message { chat, text, after: Some(turn) };
        let last = match store_answer(&on_leader, &answer).await {
            Ok(turn) => Event::default().event("done").data(turn.to_string()),
            Err(status) => Event::default().event("error").data(status.to_string()),
        };
        let _ = events.send(last).await;
    });
    Ok(Sse::new(ReceiverStream::new(body).map(Ok::<_, Infallible>)).into_response())
}

/// Stands in for a model that writes five words a second. Fails if the client has left.
async fn generate(words: u16, events: &Sender<Event>) -> Result<String, BoxError> {
    for word in 1..=words {
        sleep(Duration::from_millis(200)).await;
        events.send(Event::default().data(format!("word {word}"))).await?;
    }
    Ok(format!("an answer of {words} words"))
}

/// Repeats the write even if its outcome is unknown. That is safe only because it has `after`.
async fn store_answer(on_leader: &Router, answer: &Message) -> Result<i64, StatusCode> {
    let deadline = Instant::now() + WAIT_LIMIT;
    loop {
        match store(on_leader, answer).await {
            Err(status) if status.is_server_error() && Instant::now() < deadline => {
                sleep(REPEAT_PAUSE).await;
            }
            outcome => return outcome,
        }
    }
}

/// Stores a message through whichever replica leads now, and returns its turn.
async fn store(on_leader: &Router, message: &Message) -> Result<i64, StatusCode> {
    // If the leader's routes need the client's credentials, add them here.
    let body = serde_json::to_vec(message).expect("a message is JSON");
    let request = Request::post("/messages").header(header::CONTENT_TYPE, "application/json");
    let request = request.body(Body::from(body)).expect("the head is valid");

    let Ok(response) = on_leader.clone().oneshot(request).await;
    if !response.status().is_success() {
        return Err(response.status());
    }

    let body = to_bytes(response.into_body(), 64).await.map_err(|_| StatusCode::BAD_GATEWAY)?;
    serde_json::from_slice(&body).map_err(|_| StatusCode::BAD_GATEWAY)
}
