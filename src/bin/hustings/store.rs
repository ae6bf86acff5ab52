//! Jaeger and Tempo, asked for the traces of elections over their APIs.
//!
//! An answer that is not whole is an error: what follows from a part of the traces would look as if it
//! followed from all.

use hustings::trace::explain::Moment;

mod address;
mod client;
mod jaeger;
mod paging;
mod tempo;

use address::Address;
pub(crate) use client::Client;

/// The span that each member exports every few seconds.
const SIGN_OF_LIFE: &str = "raft.alive";
/// A sampled round of heartbeats, or one heartbeat as a follower received it.
const HEARTBEAT: &str = "raft.heartbeat";

/// From one moment to another.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Range {
    pub(crate) from: Moment,
    pub(crate) until: Moment,
}

/// Which traces to look for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Subject<'a> {
    /// What members export, perhaps of one cluster. Sampled heartbeats are left out.
    Elections(Option<&'a str>),
    /// The heartbeats that ended a gap, where `Elections` lacks them: Jaeger cannot search for them,
    /// so this costs all heartbeats.
    HeartbeatGaps(Option<&'a str>),
    /// Those of what agents did.
    Agents,
}

/// A backend, by its address.
#[derive(Debug)]
pub(crate) enum Store {
    Jaeger(Address),
    Tempo(Address),
}

impl Store {
    pub(crate) fn jaeger(url: &str) -> Store {
        Store::Jaeger(Address::new(url))
    }

    pub(crate) fn tempo(url: &str) -> Store {
        Store::Tempo(Address::new(url))
    }

    /// The address without credentials.
    pub(crate) fn url(&self) -> &str {
        let (Store::Jaeger(address) | Store::Tempo(address)) = self;
        &address.url
    }

    /// One trace, whole.
    pub(crate) fn trace(&self, client: &Client, id: u128) -> Result<Vec<u8>, String> {
        match self {
            Store::Jaeger(address) => jaeger::trace(client.at(address), id),
            Store::Tempo(address) => tempo::trace(client.at(address), id),
        }
    }

    /// All traces of that kind in that time. Traces of other clusters may be among them.
    pub(crate) fn search(
        &self,
        client: &Client,
        subject: Subject<'_>,
        range: Range,
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<(), String> {
        match self {
            Store::Jaeger(address) => jaeger::search(client.at(address), subject, range, each),
            Store::Tempo(address) => tempo::search(client.at(address), subject, range, each),
        }
    }
}

#[cfg(test)]
mod tests;
