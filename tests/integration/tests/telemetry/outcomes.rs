//! Work that finishes, fails or stalls under `campaign`: its spans, its journal lines, and `why`.

use std::path::Path;
use std::time::Duration;

use hustings::elector::{ElectorBuilder, OnStall, WorkFailure, WorkState};
use hustings::internal::{LeadershipInternals, WorkEnd, WorkEvent};
use hustings::transport::memory::MemoryNetwork;
use hustings_trace::internal::explain::{Histories, History, Wanted, review};
use hustings_trace::{Evidence, Fact, Reader};
use opentelemetry::KeyValue;
use opentelemetry::trace::Status;
use opentelemetry_sdk::trace::SpanData;

use super::stage::{Exported, text, virtual_spans};
use crate::support::electors::{first_to_lead, first_to_lead_among, stop};
use crate::support::virtual_time::{self, members_with};
use crate::support::waiting::{patiently, until};
use hustings::agent::{Retry, Task};
use tokio::time::Instant;

#[tokio::test]
pub(crate) async fn outcomes_of_work_are_in_spans_and_journals() {
    let (exported, directory) = (Exported::default(), tempfile::tempdir().expect("a directory"));
    let file = directory.path().join("journal");
    let build = |_, builder: ElectorBuilder| {
        let spans = virtual_spans(exported.provider());
        builder.timing(virtual_time::timing()).journal(&file).telemetry(spans)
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

    for history in histories(&file, &exported) {
        let brief = review(&history, Wanted::Term(2)).expect("a term").brief();
        assert!(brief.contains("WORK FAILED on n0") && brief.contains(" 3 times "), "{brief}");
        assert!(brief.contains("database") && !brief.contains('\u{1b}'), "{brief}");
    }
}

#[tokio::test]
pub(crate) async fn why_names_the_step_that_each_leader_died_in() {
    let exported = Exported::default();
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("journal");
    let build = |_, builder: ElectorBuilder| {
        builder
            .timing(virtual_time::timing())
            .journal(&file)
            .telemetry(virtual_spans(exported.provider()))
    };
    let elector = members_with(&MemoryNetwork::new(1), 1, build).await.remove(0);

    // Each leader finds the start of an attempt that another process stored.
    let mut lead = patiently(elector.campaign()).await.expect("it leads");
    for lost in 0..2 {
        lead.end(WorkEnd::Failed(WorkFailure::Signal(9)));
        lead = patiently(elector.campaign()).await.expect("it leads");

        let context =
            serde_json::json!({ "started/parse": "0 ab", "lost/parse": format!("{lost} 1") });
        let task: Task =
            serde_json::from_value(serde_json::json!({ "id": "big", "context": context }))
                .expect("a task");
        let attempt = task.attempt_stored(
            &lead,
            "parse",
            Retry::times(1),
            async |_| Ok(()),
            async |_| Ok(()),
        );
        drop(attempt.await.expect("it still leads"));
    }
    drop(lead);
    patiently(elector.shutdown()).await;

    for history in histories(&file, &exported) {
        let review = review(&history, Wanted::Newest).expect("a review");
        let named = "step parse of task big was cut off 2 times, and has given up";
        assert!(review.brief().contains(named), "{review}");
        assert!(review.advice().contains("task big kills its process"), "{review}");
    }
}

#[tokio::test]
pub(crate) async fn a_stall_counts_from_the_last_progress_until_the_next() {
    let (exported, directory) = (Exported::default(), tempfile::tempdir().expect("a directory"));
    let file = directory.path().join("journal");
    let build = |_, builder: ElectorBuilder| {
        let spans = virtual_spans(exported.provider());
        let builder = builder.work_timeout(Duration::from_secs(1), OnStall::Warn);
        builder.timing(virtual_time::timing()).journal(&file).telemetry(spans)
    };
    let elector = members_with(&MemoryNetwork::new(1), 1, build).await.remove(0);
    let lead = patiently(elector.campaign()).await.expect("it leads");
    let began = Instant::now();
    until("the stall", || elector.work_state() == WorkState::Stalled).await;
    lead.alive();
    let silent = began.elapsed().as_secs_f64();
    until("progress", || {
        lead.alive();
        elector.work_state() == WorkState::Running && began.elapsed().as_secs_f64() > silent + 0.2
    })
    .await;
    lead.end(WorkEnd::FinishedUntilNextTerm);
    let finished = KeyValue::new("raft.work.idle", "finished");
    let is_idle = |span: &SpanData| span.attributes.contains(&finished);
    until("a sign of life that says so", || exported.all().iter().any(is_idle)).await;
    patiently(elector.shutdown()).await;
    for history in histories(&file, &exported) {
        // `Newest` would choose the longer gap, which is the first one after a slow start.
        let last = review(&history, Wanted::At(history.span().1)).expect("a review").to_json();
        assert_eq!(last["cause"]["cause"], "work_finished", "{last}");
        let early = history.eras()[0].work_began.expect("work").after(Duration::from_millis(500));
        let json = review(&history, Wanted::At(early)).expect("a review").to_json();
        assert_eq!(json["cause"]["cause"], "work_stalled", "{json}");
        assert!(json["gap"]["min_s"].as_f64() >= Some(silent - 0.01), "{silent} s: {json}");
        assert!(json["gap"]["to"].is_string(), "{json}");
    }
}

#[tokio::test]
pub(crate) async fn the_survivors_know_why_their_leader_handed_over() {
    for (cause, ending) in [
        ("work_failed", "work failed"),
        ("work_stalled", "work stalled"),
        ("planned", "handed over (shutdown)"),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        let (exported, file) = (Exported::default(), |at| directory.path().join(format!("{at}")));
        let build = |at, builder: ElectorBuilder| {
            let spans = virtual_spans(exported.provider());
            let builder = builder.work_timeout(Duration::from_secs(5), OnStall::HandOver);
            builder.timing(virtual_time::timing()).journal(file(at)).telemetry(spans)
        };
        let electors = members_with(&MemoryNetwork::new(1), 3, build).await;
        let (leader, lead) = first_to_lead(&electors).await;
        let others: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
        let end = async {
            tokio::time::sleep(Duration::from_secs(2)).await;
            match cause {
                "work_failed" => lead.fail("no database"),
                "work_stalled" => drop((lead.lost().await, lead)),
                _ => {
                    tokio::join!(electors[leader].shutdown(), async move {
                        drop((lead.lost().await, lead));
                    });
                }
            }
        };
        let ((), (_, next)) = tokio::join!(end, first_to_lead_among(&electors, &others));
        let term = next.fence().term().0;

        // The successor works for a while, or `why` would count the shutdown into the same incident.
        tokio::time::sleep(Duration::from_secs(2)).await;
        drop(next);
        stop(&electors).await;

        // Each survivor's journal alone, and the spans of both.
        let mut readings = [(); 3].map(|()| Histories::lean());
        for (histories, &at) in readings.iter_mut().zip(&others) {
            file(at).read(&mut Reader::new(), &mut |read| histories.add(read.expect("a line")));
        }
        exported.all().read(&mut Reader::new(), &mut |read| {
            let record = read.expect("a span");
            if *record.who.node != *format!("n{leader}") {
                readings[2].add(record);
            }
        });
        for history in readings.map(|histories| histories.finish().remove(0)) {
            let review = review(&history, Wanted::Term(term)).expect("a term");
            assert_eq!(review.to_json()["cause"]["cause"], cause, "{review}");
            assert!(review.brief().contains(&format!("n{leader} gave up leadership")), "{review}");
            assert_eq!(
                history.eras().iter().rfind(|era| era.term < term).unwrap().ending(),
                ending
            );
        }
    }
}

#[tokio::test]
pub(crate) async fn journals_and_spans_record_reported_progress_and_renewals() {
    let exported = Exported::default();
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("journal");
    let build = |_, builder: ElectorBuilder| {
        builder
            .timing(virtual_time::timing())
            .journal(&file)
            .telemetry(virtual_spans(exported.provider()))
    };
    let elector = members_with(&MemoryNetwork::new(1), 1, build).await.remove(0);

    let mut expected = Vec::new();
    for end in [WorkEnd::Finished, WorkEnd::Failed(WorkFailure::Exit(1))] {
        let lead = patiently(elector.campaign()).await.expect("it leads");
        lead.alive();
        let first = sleep_from_now(1).await;
        lead.alive();
        let last = sleep_from_now(1).await;
        lead.report_work(WorkEvent::Renewed);
        let renewed = sleep_from_now(6).await;

        let ago =
            |at: Instant| Some(Duration::from_millis(at.elapsed().as_millis().try_into().ok()?));
        expected.extend(vec![progress_text([first, last, renewed].map(ago)); 3]);
        lead.report_work(WorkEvent::FellSilent);
        lead.report_work(WorkEvent::Resumed);
        lead.end(end);
    }

    // A new run inherits no progress, and a wait for a due time is none.
    let lead = patiently(elector.campaign()).await.expect("it leads");
    lead.report_work(WorkEvent::Excused);
    lead.fail("no database");
    patiently(elector.shutdown()).await;

    expected.push(progress_text([None; 3]));
    assert_eq!(recorded_progress(&file), expected);
    assert_eq!(recorded_progress(&exported.all()), expected);
}

#[tokio::test(start_paused = true)]
pub(crate) async fn a_blocked_client_is_a_ticket_until_its_time_is_up() {
    let exported = Exported::default();
    let build = |_, builder: ElectorBuilder| {
        builder
            .timing(virtual_time::timing())
            .work_timeout(Duration::from_secs(30), OnStall::Warn)
            .telemetry(virtual_spans(exported.provider()))
    };
    let elector = members_with(&MemoryNetwork::new(1), 1, build).await.remove(0);
    let lead = patiently(elector.campaign()).await.expect("it leads");
    lead.report_work(WorkEvent::FellSilent);

    for (seconds, severity, has_time) in [(10, "ticket", true), (30, "page", false)] {
        sleep_from_now(seconds).await;
        let conditions = elector.status().await.conditions;
        let stall = conditions.iter().find(|it| it.kind == "work_stalled").expect("a stall");
        assert_eq!(stall.severity.as_ref().map(|it| it.as_str()), Some(severity));
        assert_eq!((stall.until.is_some(), stall.blocks_rollout), (has_time, Some(!has_time)));
    }

    drop(lead);
    patiently(elector.shutdown()).await;
}

/// Returns when the sleep began.
async fn sleep_from_now(seconds: u64) -> Instant {
    let began = Instant::now();
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    began
}

/// The fields of `Progress` are private, so its `Debug` text is compared.
fn progress_text([first, last, renewed]: [Option<Duration>; 3]) -> String {
    format!("Progress {{ first_ago: {first:?}, last_ago: {last:?}, renewed_ago: {renewed:?} }}")
}

fn recorded_progress(evidence: &impl Evidence) -> Vec<String> {
    let mut found = Vec::new();
    evidence.read(&mut Reader::new(), &mut |record| {
        if let Fact::WorkOutcome { progress, .. } | Fact::WorkStalled { progress, .. } =
            record.expect("a record").fact
        {
            found.push(format!("{progress:?}"));
        }
    });
    found
}

/// From the journal, and from the spans.
pub(super) fn histories(file: &Path, exported: &Exported) -> [History; 2] {
    let (mut journal, mut spans) = (Histories::lean(), Histories::lean());
    let lines = std::fs::read(file).expect("a journal");
    Reader::new().read("journal", &lines[..], &mut |read| journal.add(read.expect("a line")));
    exported.all().read(&mut Reader::new(), &mut |read| spans.add(read.expect("a span")));
    [journal, spans].map(|histories| histories.finish().remove(0))
}
