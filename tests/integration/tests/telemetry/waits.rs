//! An election's span and `why` name the wait before the election, in virtual time.

use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::ElectorBuilder;
use hustings::observer::journal::Journal;
use hustings::testing::TestCluster;
use hustings_trace::internal::explain::{Explanation, History, Wanted, explain};
use opentelemetry_sdk::trace::SpanData;
use tokio::time::sleep;

use super::stage::{Exported, attribute, number, seconds, text, virtual_spans};

const SECOND: Duration = Duration::from_secs(1);

/// Three members with a leader, their spans, and one journal of them all.
struct Recorded {
    cluster: TestCluster,
    exported: Exported,
    journal: Journal,
    file: tempfile::NamedTempFile,
}

impl Recorded {
    async fn start(configure: fn(ElectorBuilder) -> ElectorBuilder) -> Recorded {
        let exported = Exported::default();
        let file = tempfile::NamedTempFile::new().expect("a file");
        let journal = Journal::to_writer(file.reopen().expect("it opens"), 4096).expect("a thread");
        let (provider, observer) = (exported.provider(), journal.clone());
        let builder = TestCluster::builder(3).configure(move |_, builder| {
            configure(builder).telemetry(virtual_spans(provider.clone())).observer(observer.clone())
        });

        let work = |lead: hustings::Leadership| async move {
            lead.lost().await;
            Ok::<(), hustings::BoxError>(())
        };
        let cluster = builder.start(work).await.expect("it starts");
        cluster.leader().await;
        sleep(6 * SECOND).await;
        Recorded { cluster, exported, journal, file }
    }

    async fn after_crash(configure: fn(ElectorBuilder) -> ElectorBuilder) -> Recorded {
        let recorded = Recorded::start(configure).await;
        recorded.cluster.kill(recorded.cluster.leader().await).await;
        sleep(6 * SECOND).await;
        recorded
    }

    fn newest_win(&self) -> SpanData {
        self.exported.named("raft.election.won").pop().expect("a winner")
    }

    /// Explains the newest election from the spans, and from the journal.
    fn explanations(&self) -> [Explanation; 2] {
        self.journal.flush().expect("it is written");
        let term = number(&self.newest_win(), "raft.term").unsigned_abs();
        [History::read(&self.exported.all()[..]), History::read(self.file.path())]
            .map(|read| explain(&read.expect("records")[0], Wanted::Term(term)).expect("a term"))
    }
}

fn tolerant(builder: ElectorBuilder) -> ElectorBuilder {
    builder.tolerate_pauses(2 * SECOND)
}

fn phase(why: &Explanation, name: &str) -> Option<f64> {
    why.phases.iter().find(|(phase, _)| *phase == name).map(|(_, took)| took.as_secs_f64())
}

/// Returns the bounds of the election timeout, in seconds. A tolerance of 2 s sets them to 2.635
/// and 2.785.
fn range(span: &SpanData) -> [f64; 2] {
    ["raft.timeout.min", "raft.timeout.max"].map(|key| seconds(span, key))
}

#[tokio::test(start_paused = true)]
pub(crate) async fn a_crash_shows_its_detection_and_the_tolerance_apart() {
    let recorded = Recorded::after_crash(tolerant).await;

    let won = recorded.newest_win();
    let waited = seconds(&won, "raft.tolerate_pauses.waited");
    let detection = seconds(&won, "raft.detection.duration");
    assert_eq!(text(&won, "raft.wait.cause"), "tolerate_pauses");
    assert_eq!(seconds(&won, "raft.wait.duration"), waited);
    assert_eq!((seconds(&won, "raft.tolerate_pauses"), range(&won)), (2.0, [2.635, 2.785]));
    assert_eq!(seconds(&won, "raft.heartbeat.interval"), 0.25);
    assert!(detection < 0.3 && waited > 2.0, "{detection} {waited}");
    assert!((seconds(&won, "raft.leader.contact.age") - detection - waited).abs() < 1e-6);
    assert_eq!(attribute(&won, "raft.timeout.drawn"), None, "no timeout has expired");

    let detect = recorded.exported.named("raft.detect").pop().expect("a wait");
    assert_eq!(seconds(&detect, "raft.tolerate_pauses.waited"), waited);

    for why in recorded.explanations() {
        let tolerated = phase(&why, "tolerate_pauses").expect("a phase");
        let detected = phase(&why, "detection").unwrap_or_default();
        assert!((tolerated - waited).abs() < 0.01 && detected < 0.3, "{why}");
        let brief = why.brief();
        assert!(brief.contains("s for `tolerate_pauses`.\n"), "{brief}");
        assert!(brief.contains("wait for `tolerate_pauses` 2."), "{brief}");

        let json = why.to_json();
        let until_campaign = json["phases_s"][0][1].as_f64().expect("a length");
        assert_eq!(json["tolerate_pauses_wait_s"], tolerated);
        assert_eq!(json["phases_s"][0][0], "detection");
        assert!((until_campaign - detected - tolerated).abs() < 1e-6, "{json}");
        assert!(!json["phases_s"].to_string().contains("tolerate"), "{json}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_elects_early_has_not_waited_for_the_tolerance() {
    let early = Recorded::after_crash(|builder| tolerant(builder).early_election()).await;
    let intolerant = Recorded::after_crash(|builder| builder.timing(Timing::default())).await;
    assert_eq!(range(&intolerant.newest_win()), [0.15, 0.3]);
    assert_eq!(attribute(&intolerant.newest_win(), "raft.tolerate_pauses"), None);

    for recorded in [early, intolerant] {
        let won = recorded.newest_win();
        assert_eq!(seconds(&won, "raft.tolerate_pauses.waited"), 0.0);
        assert_ne!(text(&won, "raft.wait.cause"), "tolerate_pauses");
        for why in recorded.explanations() {
            assert!(!why.to_string().contains("for `tolerate_pauses`"), "{why}");
            assert!(why.to_json()["tolerate_pauses_wait_s"].is_null());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_start_a_transfer_and_a_freeze_each_name_their_wait() {
    let recorded = Recorded::start(tolerant).await;
    let cluster = &recorded.cluster;
    let wait = || {
        let won = recorded.newest_win();
        assert_eq!(range(&won), [2.635, 2.785]);
        assert_eq!(attribute(&won, "raft.detection.duration"), None);
        (text(&won, "raft.wait.cause"), seconds(&won, "raft.wait.duration"))
    };
    let (cause, lasted) = wait();
    assert!(cause == "succession" && (0.015..0.05).contains(&lasted), "{cause} {lasted}");

    cluster.elector(cluster.leader().await).transfer_to(None).await.expect("it leads");
    sleep(SECOND).await;
    assert_eq!(wait(), ("none".to_owned(), 0.0));

    cluster.pause(cluster.leader().await, 5 * SECOND);
    sleep(6 * SECOND).await;
    let (cause, lasted) = wait();
    assert!(cause == "election_timeout" && (2.635..2.785).contains(&lasted), "{cause} {lasted}");
    for why in recorded.explanations() {
        assert_eq!(phase(&why, "tolerate_pauses"), None, "{why}");
    }
}
