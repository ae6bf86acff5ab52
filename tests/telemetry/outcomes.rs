//! Work that finishes or fails under `campaign`: its spans, its journal lines, and `why`.

use hustings::elector::{ElectorBuilder, WorkEnd, WorkFailure};
use hustings::telemetry::Spans;
use hustings::trace::explain::{Histories, Wanted, review};
use hustings::trace::{Evidence, Reader};
use hustings::transport::memory::MemoryNetwork;
use opentelemetry::trace::Status;

use super::stage::{Exported, text};
use crate::support::electors::{members_with, steady};
use crate::support::waiting::patiently;

#[tokio::test]
pub(crate) async fn outcomes_of_work_are_in_spans_and_journals() {
    let (exported, directory) = (Exported::default(), tempfile::tempdir().expect("a directory"));
    let file = directory.path().join("journal");
    let build = |_, builder: ElectorBuilder| {
        let spans = Spans::builder().provider(exported.provider()).without_metrics().build();
        builder.timing(steady()).journal(&file).telemetry(spans)
    };
    let elector = members_with(&MemoryNetwork::new(1), 1, build).await.remove(0);
    let lead = async || patiently(elector.campaign()).await.expect("it leads");
    lead().await.fail("no \u{1b}[2J database");
    lead().await.end(WorkEnd::Failed(WorkFailure::Exit(3)));
    lead().await.end(WorkEnd::Failed(WorkFailure::Signal(9)));
    drop(lead().await);
    let last = lead().await;
    last.resign();
    drop(last);
    patiently(elector.shutdown()).await;

    let named = |name| exported.all().into_iter().filter(move |span| span.name == name);
    let failures: Vec<_> = named("raft.work.failed").map(|span| span.status).collect();
    let texts = ["no \u{1b}[2J database", "exit status 3", "signal 9, SIGKILL"];
    assert_eq!(failures, texts.map(Status::error));
    assert_eq!(named("raft.work.finished").count(), 1);
    let reasons: Vec<_> =
        named("raft.handover").map(|span| text(&span, "raft.handover.reason")).collect();
    assert_eq!(reasons, ["failure", "failure", "failure", "finished", "request"]);

    let (mut journal, mut spans) = (Histories::lean(), Histories::lean());
    let lines = std::fs::read(file).expect("a journal");
    Reader::new().read("journal", &lines[..], &mut |read| journal.add(read.expect("a line")));
    exported.all().read(&mut Reader::new(), &mut |read| spans.add(read.expect("a span")));
    for histories in [journal, spans] {
        let brief = review(&histories.finish()[0], Wanted::Term(2)).expect("a term").brief();
        assert!(brief.contains("gave up leadership (failure)"), "{brief}");
        assert!(brief.contains("database") && !brief.contains('\u{1b}'), "{brief}");
    }
}
