//! Members whose transport is a broker: their settings, and the advice when it stalls.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use hustings::transport::ByteTransport;
use hustings::{Elector, NodeId, Settings};
use serde_json::json;

use super::commands::ask;
use crate::support::log;
use crate::support::waiting::{patiently, until, until_told, wait_for};

const SUBJECTS: &str = "a=desk.a,b=desk.b,c=desk.c";

/// The subscriber of each subject.
#[derive(Clone, Default)]
pub(super) struct Broker(Arc<Mutex<BTreeMap<String, ByteTransport>>>);

impl Broker {
    /// Like a real client, this one does its I/O on the runtime that connects.
    pub(super) fn connect(&self, id: &str) -> ByteTransport {
        let runtime = tokio::runtime::Handle::current();
        let broker = self.clone();
        let me = NodeId::new(id).ok();
        let transport = ByteTransport::new(move |to, bytes| {
            let subscriber = broker.0.lock().unwrap().get(&to.address).cloned();
            let sender = me.clone();
            let request = runtime.spawn(async move {
                Ok(subscriber.ok_or("no responders")?.receive(&bytes, sender).await?)
            });
            async { request.await? }
        });

        self.0.lock().unwrap().insert(format!("desk.{id}"), transport.clone());
        transport
    }

    /// Starts three members, and returns them once they have a leader.
    async fn cluster(&self, directory: &Path) -> Vec<Elector> {
        let mut members = Vec::new();
        for id in ["a", "b", "c"] {
            let builder = settings(id, SUBJECTS, directory).builder().unwrap();
            let builder = builder.journal(directory.join(format!("{id}.journal")));
            members.push(builder.transport(self.connect(id)).start().await.unwrap());
        }

        until("all are ready", || members.iter().all(|it| it.readiness().is_ready())).await;
        members
    }
}

fn settings(id: &str, peers: &str, directory: &Path) -> Settings {
    let data = directory.join(id);
    serde_json::from_value(json!({ "cluster": "desk", "id": id, "peers": peers, "data": data }))
        .unwrap()
}

#[tokio::test]
async fn only_a_custom_transport_takes_subjects_and_urls() {
    for peers in [
        SUBJECTS,
        "a=desk:1,b=desk:0",
        "a=https://a.invalid/raft?v=1,b=https://b.invalid/raft?v=1",
        "a=nats://broker.invalid:4222,b=nats://broker.invalid:4222",
        "a=a.invalid:80,b=b.invalid:80",
    ] {
        let directory = tempfile::tempdir().unwrap();
        let settings = settings("a", peers, directory.path());

        let refusal = settings.builder().unwrap().start().await.unwrap_err();
        assert_eq!(refusal.to_string(), settings.check().unwrap_err().to_string());
        assert!(!directory.path().join("a").exists(), "{peers}");

        let builder = settings.builder().unwrap().transport(Broker::default().connect("a"));
        patiently(builder.start().await.expect(peers).shutdown()).await;
    }
}

#[test]
fn other_mistakes_are_still_refused_at_once() {
    let directory = tempfile::tempdir().unwrap();
    let twice = settings("a", "a=desk.a,b=desk.b,b=desk.c", directory.path());
    let mut portless = settings("a", SUBJECTS, directory.path());
    portless.listen = Some("localhost".into());

    assert!(twice.builder().unwrap_err().to_string().contains("listed twice"));
    assert!(portless.builder().unwrap_err().to_string().contains("a port is missing"));
}

#[tokio::test]
async fn a_stopped_broker_and_a_blocked_runtime_are_named() {
    log::start();
    let directory = tempfile::tempdir().unwrap();
    let broker = Broker::default();
    let members = broker.cluster(directory.path()).await;

    broker.0.lock().unwrap().clear();
    for member in &members {
        // `until_told` polls like `until`, but its condition is async.
        until_told("the status suspects the broker", async || {
            member.status().await.conditions.iter().any(|it| it.advice.contains("its broker"))
        })
        .await;
    }

    let journals = ["a", "b", "c"].map(|id| format!("{}/{id}.journal", directory.path().display()));
    // The journals are written by other threads.
    until_told("why suspects the broker", async || {
        let (_, out, _) = ask(&["why", &journals[0], &journals[1], &journals[2]]).await;
        out.contains("its broker") && !out.contains("firewall")
    })
    .await;

    // This wait blocks the runtime.
    wait_for("the warning", || log::all().contains("tokio runtime has been blocked"));
}
