//! Reading job runs from spans, journals and thinned archives.

use std::path::Path;

use hustings::observer::journal::Journal;
use hustings_trace::{Evidence, Fact, Reader};

use super::*;

#[tokio::test(start_paused = true)]
pub(crate) async fn journals_and_spans_have_the_same_attempts_and_losses() {
    let directory = tempfile::tempdir().unwrap();
    let journal = Journal::create(directory.path().join("journal")).unwrap();
    let exported = Exported::default();
    let (provider, observer) = (exported.provider(), journal.clone());
    let builder = TestCluster::builder(1).configure(move |_, it| {
        it.telemetry(virtual_spans(provider.clone())).observer(observer.clone())
    });
    let silent = Job::continuous("silent", |_| pending()).timeout(4 * SECOND);
    let cluster =
        start(builder, [lasting("slow", "2s", 5), failing_slowly(), silent, consumer()]).await;

    sleep(20 * SECOND).await;
    cluster.stop("node-0").await.unwrap();
    journal.flush().unwrap();

    let mut spans = Vec::new();
    exported.all().read(&mut Reader::new(), &mut |read| spans.push(read.unwrap().fact));
    let [lines, spans] = [read(directory.path()), spans].map(|mut facts| {
        facts.retain(|fact| matches!(fact, Fact::JobAttempt(_) | Fact::JobLost { .. }));
        let mut facts = Vec::from_iter(facts.iter().map(|fact| format!("{fact:?}\n")));
        facts.sort();
        facts.concat()
    });
    assert_eq!(lines, spans);
    for expected in ["succeeded", "stopped", "missed: 1", "silent_for: Some(4", "overrun"] {
        assert!(lines.contains(expected), "{expected}: {lines}");
    }
}

/// Each run misses due times, and gives up.
fn failing_slowly() -> Job {
    let work = |lead, run| async move {
        sleep(5 * SECOND).await;
        fail(lead, run).await
    };
    Job::scheduled("failing", "2s", work).attempts(1)
}

fn read(directory: &Path) -> Vec<Fact> {
    let (mut reader, mut facts) = (Reader::new(), Vec::new());
    for file in std::fs::read_dir(directory).unwrap() {
        reader.read_file(file.unwrap().path(), &mut |read| facts.push(read.unwrap().fact));
    }
    facts
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/backends runs it"]
async fn an_archive_counts_every_lost_run_by_job_and_reason() {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let whole = Journal::create(directories[0].path().join("journal")).unwrap();
    let thinned = Journal::create_within(directories[1].path().join("journal"), 400_000).unwrap();
    let journals = [whole.clone(), thinned.clone()];
    let builder = TestCluster::builder(1).configure(move |_, it| {
        it.tolerate_pauses(2 * SECOND).observer(whole.clone()).observer(thinned.clone())
    });
    let _cluster = start(builder, [lasting("slow", "2s", 5), failing_slowly(), consumer()]).await;

    for _ in 0..15 {
        sleep(60 * SECOND).await;
        journals.iter().for_each(|journal| journal.flush().unwrap());
    }

    let [(whole, all_records), (thinned, kept_records)] = directories.each_ref().map(|directory| {
        let (mut lost, mut records) = (std::collections::BTreeMap::new(), 0);
        for fact in read(directory.path()) {
            let Fact::JobLost { job, reason, count, .. } = fact else { continue };
            *lost.entry((job, reason)).or_insert(0) += count;
            records += 1;
        }
        (lost, records)
    });
    assert!(kept_records + 100 < all_records, "{kept_records} of {all_records} records");
    assert_eq!(thinned, whole);
}
