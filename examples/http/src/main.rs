//! A chat service whose leader stores the messages, and whose clients see no error in a deploy.
//! `README.md` says how to run it.

mod answers;
mod chats;
mod database;
mod jobs;
mod leader;
mod server;

use std::env;
use std::time::Duration;

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::post;
use hustings::jobs::Requests;
use hustings::{BoxError, Service, Settings};
use tokio::net::TcpListener;

use crate::chats::Chats;
use crate::database::Database;
use crate::server::Server;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let url = variable("DATABASE_URL")?;
    let database = Database::new(&url, 8)?;
    // The check has a connection of its own, so that busy handlers cannot fail it.
    let checked = Database::new(&url, 1)?;
    let jobs = jobs::all(&database, digest_length()?);
    let chats = Chats::new(database);
    let listener = TcpListener::bind(variable("LISTEN")?).await?;

    // This also installs the subscriber that logs, and that exports the handlers' spans.
    let service = Service::start(Settings::from_env()?).await?;
    let loaded = chats.clone();
    let requests = Requests::with_check(service.elector(), move || checked.clone().check())
        .with_set_up(move |lead| loaded.clone().load(lead));

    let server = Server::start(listener, routes(&requests, chats), service.elector(), &requests);
    let ended = service.run_jobs(jobs.into_iter().chain([requests.job()])).await;
    server.close().await?;
    ended
}

fn routes(requests: &Requests, chats: Chats) -> Router {
    let on_leader = Router::new()
        .route("/messages", post(chats::post_message))
        .route_layer(from_fn_with_state(requests.clone(), leader::run_on_leader))
        .with_state(chats);

    // An answer runs on any replica, and sends its writes through the routes above.
    let anywhere = Router::new().route("/answers", post(answers::post_question));
    anywhere.with_state(on_leader.clone()).merge(on_leader)
}

fn variable(name: &str) -> Result<String, BoxError> {
    Ok(env::var(name).map_err(|_| format!("set the environment variable {name}"))?)
}

fn digest_length() -> Result<Duration, BoxError> {
    let seconds = env::var("DIGEST_SECONDS").map_or(Ok(4), |text| text.parse());
    Ok(Duration::from_secs(seconds.map_err(|_| "DIGEST_SECONDS must be a whole number")?))
}
