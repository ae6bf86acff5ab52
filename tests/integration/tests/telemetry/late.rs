//! The answers of a member that was paused leave the election's trace, unless they count.

use std::time::Duration;

use hustings::observer::journal::Journal;
use hustings::testing::TestCluster;
use hustings::types::NodeId;
use hustings_trace::internal::Ballots;
use hustings_trace::internal::explain::{History, Wanted, explain};
use hustings_trace::{Checker, Evidence, Reader, Verdict};
use opentelemetry_sdk::trace::SpanData;
use tokio::time::sleep;

use super::stage::*;

const LATE_ANSWERS: &str = "raft.late_answers";

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Three members with a leader, their spans, and one journal of them all.
struct Traced {
    cluster: TestCluster,
    exported: Exported,
    journal: Journal,
    file: tempfile::NamedTempFile,
    leader: NodeId,
    follower: NodeId,
}

impl Traced {
    /// `delay` is that of each link, in one direction.
    async fn start(delay: Duration) -> Traced {
        let exported = Exported::default();
        let file = tempfile::NamedTempFile::new().expect("a file");
        let journal = Journal::to_writer(file.reopen().expect("it opens"), 4096).expect("a thread");
        let (provider, observer) = (exported.provider(), journal.clone());
        let builder = TestCluster::builder(3).configure(move |_, builder| {
            let builder = builder.tolerate_pauses(ms(2_000)).heartbeats_per_trace(10);
            builder.telemetry(virtual_spans(provider.clone())).observer(observer.clone())
        });
        let work = |lead: hustings::Leadership| async move {
            lead.lost().await;
            Ok::<(), hustings::BoxError>(())
        };

        let cluster = builder.start(work).await.expect("it starts");
        cluster.network().shape_all(|link| link.delay = delay..delay + ms(1));
        sleep(ms(10_000)).await;
        let leader = cluster.leader().await;
        let follower = cluster.members().into_iter().find(|it| *it != leader).expect("a follower");
        Traced { cluster, exported, journal, file, leader, follower }
    }

    /// Freezes a member, and returns a while after it has woken.
    async fn freeze(&self, node: &NodeId, length: Duration) {
        self.cluster.pause(node, length);
        sleep(length + ms(6_000)).await;
    }

    fn newest_win(&self) -> SpanData {
        self.exported.named("raft.election.won").pop().expect("a winner")
    }

    fn trace_of(&self, root: &SpanData) -> Vec<SpanData> {
        let mut spans = self.exported.all();
        spans.retain(|it| it.span_context.trace_id() == root.span_context.trace_id());
        spans
    }

    /// Returns the duration in a viewer's heading: from the root's start to the last span's end.
    fn heading(&self, root: &SpanData) -> Duration {
        let end = self.trace_of(root).iter().map(|it| it.end_time).max().expect("a span");
        end.duration_since(root.start_time).expect("it ends after its start")
    }

    /// Returns the roots of the late answers to the requests of this trace.
    fn late_answers(&self, root: &SpanData) -> Vec<SpanData> {
        let link = ("triggered_by".to_owned(), root.span_context.trace_id());
        let mut roots = self.exported.named(LATE_ANSWERS);
        roots.retain(|it| leads_to(it).contains(&link));
        roots
    }

    /// Asserts that the election's trace shows each answer that its candidate has received.
    fn assert_has_its_answers(&self, election: &SpanData) {
        let mut answered = self.trace_of(election);
        answered.retain(|it| it.name.ends_with("vote.request"));
        answered.retain(|it| attribute(it, "raft.vote.granted").is_some());

        assert!(answered.len() >= 2, "{}", self.exported.tree(election));
        for request in answered {
            assert!(!self.exported.below(&request).is_empty(), "{}", self.exported.tree(election));
        }
    }
}

#[tokio::test(start_paused = true)]
pub(crate) async fn a_frozen_leaders_answers_get_a_trace_that_links_to_the_election() {
    let traced = Traced::start(ms(1)).await;
    traced.freeze(&traced.leader, ms(10_000)).await;

    let won = traced.newest_win();
    assert!(traced.heading(&won) < ms(50), "{}", traced.exported.tree(&won));
    traced.assert_has_its_answers(&won);
    traced.exported.assert_sound();

    let [late] = traced.late_answers(&won).try_into().expect("one trace");
    assert_eq!(text(&late, "raft.node.id"), traced.leader.as_str());
    let waited = late.start_time.duration_since(won.start_time).expect("it is later");
    assert!((seconds(&late, "raft.rpc.age") - waited.as_secs_f64()).abs() < 0.01, "{late:?}");

    let election = traced.trace_of(&won);
    let answers = traced.exported.below(&late);
    for answer in &answers {
        let (_, request) = links(answer).pop().expect("a link");
        let request = election.iter().find(|it| it.span_context.span_id() == request);
        assert_eq!(text(request.expect("a request"), "raft.peer.id"), traced.leader.as_str());
    }

    let tree = traced.exported.tree(&late);
    for name in ["pre_vote.grant", "vote.grant", "hard_state.persist", "append_entries"] {
        assert!(tree.contains(&format!("raft.{name}")), "{tree}");
    }
    assert!(answers.iter().flat_map(events).any(|it| it == "raft.term.advanced"));
}

#[tokio::test(start_paused = true)]
async fn who_why_and_check_read_late_answers() {
    let traced = Traced::start(ms(1)).await;
    traced.freeze(&traced.leader, ms(10_000)).await;
    traced.journal.flush().expect("it is written");
    let (spans, won) = (traced.exported.all(), traced.newest_win());
    let term = number(&won, "raft.term").unsigned_abs();

    let mut checker = Checker::new();
    spans.read(&mut Reader::new(), &mut |read| checker.add(&read.expect("a span")));
    let votes = Ballots::of(&checker, term).remove(0).votes;
    assert!(votes.iter().any(|it| *it.voter == *traced.leader.as_str() && it.confirmed));
    for judgement in checker.finish().iter().flat_map(|report| &report.judgements) {
        assert!(!matches!(judgement.verdict, Verdict::Violated { .. }), "{judgement:?}");
    }

    let [of_spans, of_journal] = [History::read(&spans[..]), History::read(traced.file.path())]
        .map(|read| explain(&read.expect("records")[0], Wanted::Term(term)).expect("a term"))
        .map(|why| why.to_json());
    assert_eq!(of_spans["trace"], won.span_context.trace_id().to_string());
    assert!(!of_spans["cause"].is_null(), "{of_spans}");
    assert_eq!(of_spans["cause"], of_journal["cause"]);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_frozen_during_a_transfer_does_not_stretch_it() {
    let traced = Traced::start(ms(1)).await;
    let mut others = traced.cluster.members();
    others.retain(|it| ![&traced.leader, &traced.follower].contains(&it));

    traced.cluster.pause(&traced.follower, ms(2_000));
    traced.cluster.elector(&traced.leader).transfer_to(others.pop()).await.expect("it leads");
    sleep(ms(5_000)).await;

    let won = traced.newest_win();
    assert!(traced.heading(&won) < ms(50), "{}", traced.exported.tree(&won));
    assert_eq!(traced.late_answers(&won).len(), 1);
}

#[tokio::test(start_paused = true)]
pub(crate) async fn old_heartbeats_do_not_stretch_their_rounds() {
    let traced = Traced::start(ms(1)).await;
    traced.freeze(&traced.follower, ms(10_000)).await;

    let mut rounds = traced.exported.named("raft.heartbeat");
    rounds.retain(|it| attribute(it, "raft.heartbeat.round").is_some());
    assert!(rounds.iter().any(|round| !traced.late_answers(round).is_empty()));
    for round in rounds {
        let received = traced.trace_of(&round).into_iter().filter(|it| it.name == "raft.heartbeat");
        let newest = received.map(|it| it.start_time).max().expect("a span");
        assert!(newest < round.start_time + ms(200), "{}", traced.exported.tree(&round));
    }
}

/// The leader is dead, so the candidate needs the frozen follower, which wakes at any point of its
/// attempts. The later attempts wait for more than a round of votes.
#[test]
fn answers_that_count_stay_in_the_election() {
    /// Returns the time for which the winning election waited for its pre-vote.
    #[tokio::main(flavor = "current_thread", start_paused = true)]
    async fn wake_after(length: Duration) -> Duration {
        let traced = Traced::start(ms(1)).await;
        traced.cluster.kill(&traced.leader).await;
        traced.freeze(&traced.follower, length).await;

        let won = traced.newest_win();
        traced.assert_has_its_answers(&won);
        assert_eq!(traced.late_answers(&won).len(), 0);
        for election in traced.exported.named("raft.election") {
            let took = election.end_time.duration_since(election.start_time).expect("it ended");
            let tree = traced.exported.tree(&election);
            assert!(traced.heading(&election) < took + ms(200), "{length:?}\n{tree}");
        }

        let round = traced.exported.below(&won).into_iter().find(|it| it.name == "raft.pre_vote");
        round
            .map(|it| it.end_time.duration_since(it.start_time).expect("it ended"))
            .expect("a round")
    }

    let longest = (3_000..9_000).step_by(450).map(|millis| wake_after(ms(millis))).max();
    assert!(longest > Some(ms(200)), "no late answer counted: {longest:?}");
}

#[tokio::test(start_paused = true)]
async fn answers_over_a_slow_link_stay_in_the_election() {
    let traced = Traced::start(ms(200)).await;

    // The follower wakes just before the election.
    traced.cluster.pause(&traced.follower, ms(2_400));
    traced.cluster.kill(&traced.leader).await;
    sleep(ms(15_000)).await;

    let won = traced.newest_win();
    assert_ne!(text(&won, "raft.node.id"), traced.leader.as_str());
    traced.assert_has_its_answers(&won);
    assert_eq!(traced.late_answers(&won).len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_the_network_delays_keeps_its_answer() {
    let traced = Traced::start(ms(1)).await;
    traced.cluster.network().shape(&traced.leader, &traced.follower, |link| {
        link.delay = ms(400)..ms(401);
    });
    sleep(ms(5_000)).await;

    assert_eq!(traced.exported.named(LATE_ANSWERS).len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_stops_as_it_wakes_exports_its_late_answers() {
    let traced = Traced::start(ms(1)).await;
    traced.cluster.pause(&traced.leader, ms(10_000));
    sleep(ms(10_010)).await;
    traced.cluster.stop(&traced.leader).await.expect("it stops");

    assert_eq!(traced.late_answers(&traced.newest_win()).len(), 1);
}
