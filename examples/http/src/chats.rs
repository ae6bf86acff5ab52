//! The leader's state, its set-up, and the route that changes it.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use deadpool_postgres::Transaction;
use hustings::jobs::RequestGuard;
use hustings::{BoxError, FencedResource, Leadership};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::database::{self, Database};

const CHATS: FencedResource = FencedResource::postgres("chats");

#[derive(Serialize, Deserialize)]
pub struct Message {
    pub chat: String,
    pub text: String,
    /// Store the message only as the turn after this one. Such a message is safe to send twice.
    pub after: Option<i64>,
}

#[derive(Clone)]
pub struct Chats {
    database: Database,
    /// The last turn of each chat. A chat that is missing here is read from the database.
    last_turns: Arc<Mutex<HashMap<String, i64>>>,
}

/// Handles `POST /messages`: answers with the message's turn, or with 409 if it is outdated.
pub async fn post_message(
    State(chats): State<Chats>,
    Extension(guard): Extension<RequestGuard>,
    Json(message): Json<Message>,
) -> Response {
    match chats.append(&guard, &message).await {
        Ok(Some(turn)) => Json(turn).into_response(),
        Ok(None) => (StatusCode::CONFLICT, "the chat has a newer message").into_response(),
        Err(error) => {
            tracing::error!(error = &*error, "the write failed");
            (StatusCode::INTERNAL_SERVER_ERROR, "the write failed, and may have been stored")
                .into_response()
        }
    }
}

impl Chats {
    pub fn new(database: Database) -> Chats {
        Chats { database, last_turns: Arc::default() }
    }

    /// Replaces the state, because other leaders may have written since this replica last led.
    pub async fn load(self, lead: Leadership) -> Result<(), BoxError> {
        let mut last_turns = self.last_turns.lock().await;
        let mut client = self.database.client().await?;

        // Enter the fence before the first read. No former leader can write afterwards.
        database::begin(&mut client, &CHATS, &lead).await?.commit().await?;

        let rows = client.query("SELECT chat, max(turn) FROM messages GROUP BY chat", &[]).await?;
        *last_turns = rows.iter().map(|row| (row.get(0), row.get(1))).collect();
        Ok(())
    }

    /// Stores the message, and returns its turn. Returns `None` if it is outdated.
    async fn append(&self, lead: &Leadership, message: &Message) -> Result<Option<i64>, BoxError> {
        let mut last_turns = self.last_turns.lock().await;
        let mut client = self.database.client().await?;
        let transaction = database::begin(&mut client, &CHATS, lead).await?;

        // The entry returns only after the commit. If the commit fails, or axum drops this call
        // because its client has left, the row may be stored or not. The next write finds out.
        let last = match last_turns.remove(&message.chat) {
            Some(last) => last,
            None => read_last_turn(&transaction, &message.chat).await?,
        };

        // The fence proves who writes. Only `after` proves that the chat has not moved on.
        if let Some(after) = message.after
            && after != last
        {
            return find_repeat(&transaction, message, after).await;
        }

        let turn = last + 1;
        let fence = i64::try_from(lead.fence().get())?;
        let insert = "INSERT INTO messages (chat, turn, text, fence) VALUES ($1, $2, $3, $4)";
        transaction.execute(insert, &[&message.chat, &turn, &message.text, &fence]).await?;
        transaction.commit().await?;

        last_turns.insert(message.chat.clone(), turn);
        Ok(Some(turn))
    }
}

async fn read_last_turn(transaction: &Transaction<'_>, chat: &str) -> Result<i64, BoxError> {
    let select = "SELECT coalesce(max(turn), 0) FROM messages WHERE chat = $1";
    Ok(transaction.query_one(select, &[&chat]).await?.get(0))
}

/// Returns the turn that follows `after`, if an earlier attempt has stored this message there.
async fn find_repeat(
    transaction: &Transaction<'_>,
    message: &Message,
    after: i64,
) -> Result<Option<i64>, BoxError> {
    let select = "SELECT turn FROM messages WHERE chat = $1 AND turn = $2 AND text = $3";
    let turn = after.saturating_add(1);
    let row = transaction.query_opt(select, &[&message.chat, &turn, &message.text]).await?;
    Ok(row.map(|row| row.get(0)))
}
