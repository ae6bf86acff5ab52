//! The diagnosis of an election that waits for a slow disk.

use hustings::elector::ElectorBuilder;
use hustings_trace::Reader;
use hustings_trace::internal::explain::{Histories, Wanted, review};
use tokio::time::sleep;

use crate::support::electors::node;
use crate::support::service::Member::Worker;
use crate::support::service::{SECOND, Service};

#[tokio::test]
async fn why_blames_the_slow_voter_and_not_the_network() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = |at| directory.path().join(node(at).as_str());
    let with_journal = |at, builder: ElectorBuilder| builder.journal(path(at));
    let members = [Worker(1), Worker(1), Worker(8_000)];
    let (mut service, _job) = Service::start_with(&members, with_journal).await;
    service.isolate(0);
    let _next = service.next_job().await;
    sleep(6 * SECOND).await;

    let mut histories = Histories::lean();
    for at in 0..3 {
        let lines = std::fs::read(path(at)).expect("a journal");
        Reader::new().read("journal", &lines[..], &mut |line| histories.add(line.expect("a line")));
    }
    let history = histories.finish().pop().expect("one group");
    let why = review(&history, Wanted::Newest).expect("an incident");

    assert!(why.to_string().contains("Cause: SLOW DISK of n2"), "{why}");
    let phases = why.explanation.expect("an election").phases;
    let on_disk = phases.iter().find(|(phase, _)| *phase == "votes on disk");
    assert!(on_disk.is_some_and(|(_, took)| *took >= 8 * SECOND), "{phases:?}");
}
