//! Tests which spans `ElectionSampler` keeps when the application's sampler drops everything.

use std::time::Duration;

use hustings::internal::{HeartbeatSample, InternalNotice, SampleKind};
use hustings::message::{Reason, RequestKind};
use hustings::observer::{Notice, Observer};
use hustings::telemetry::{ElectionSampler, Spans};
use hustings::types::{Term, Time, TraceContext};
use opentelemetry::trace::{SpanId, Tracer, TracerProvider};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, ShouldSample};

use super::stage::*;

fn provider(exported: &Exported, sampler: impl ShouldSample + 'static) -> SdkTracerProvider {
    SdkTracerProvider::builder()
        .with_simple_exporter(exported.clone())
        .with_sampler(sampler)
        .build()
}

/// A voter follows the candidate's sampling decision: its spans alone would be a partial trace.
#[test]
pub(crate) fn a_voter_is_sampled_whenever_its_candidate_is() {
    for (flags, expected) in [(0, 0), (1, 1)] {
        let exported = Exported::default();
        let provider = provider(&exported, ElectionSampler::new(Sampler::AlwaysOff));
        let spans = Spans::builder().provider(provider).anchor(anchor).without_metrics().build();
        let a = Player::new("a", &Exported::default());
        let mut b = Player::with("b", spans);

        let remote = TraceContext { trace_id: 77, span_id: 8, flags };
        let id = hustings::message::RequestId(1);
        let call = b.receive_with(10, &a, id, RequestKind::RequestVote, 5, remote);
        b.send_reply(20, call, id, "a", RequestKind::RequestVote, refused(Reason::AlreadyVoted));

        let denials = exported.named("raft.vote.deny");
        assert_eq!(denials.len(), expected, "flags {flags}");
        assert!(denials.iter().all(|span| span.parent_span_id == SpanId::from(8)));
    }
}

#[test]
pub(crate) fn other_spans_are_left_to_the_other_sampler() {
    let exported = Exported::default();
    let provider = provider(&exported, ElectionSampler::new(Sampler::AlwaysOff));

    let tracer = provider.tracer("application");
    drop(tracer.start("agent.task"));
    drop(tracer.start("graft.raft.election"));
    assert!(exported.all().is_empty());

    let mut a = Player::with("a", Spans::builder().provider(provider).anchor(anchor).build());
    a.start_election(10, 1);
    a.emit(
        20,
        hustings::event::EventKind::Stopped {
            disk: hustings::types::DiskId(1),
            cause: hustings::event::StopCause::Shutdown,
        },
    );
    assert_eq!(exported.named("raft.election").len(), 1);
}

#[test]
pub(crate) fn a_round_that_ends_a_gap_is_kept_with_its_requests() {
    let exported = Exported::default();
    let sampler = ElectionSampler::new(Sampler::AlwaysOff).heartbeats(0.0);
    let mut spans = Spans::builder().provider(provider(&exported, sampler)).anchor(anchor).build();
    let mut a = Player::with("a", spans.clone());
    a.start_election(10, 1);

    for (number, gap) in [(1, None), (2, Some(Duration::from_secs(3))), (3, None)] {
        let id = hustings::message::RequestId(100 + number);
        for kind in [SampleKind::Round { number, gap }, SampleKind::Sent { id, to: node("b") }] {
            let (at, who, term) = (Time(20_000), a.who.clone(), Term(5));
            spans.notice(&Notice::Internal(InternalNotice::Heartbeat(HeartbeatSample {
                at,
                who,
                term,
                kind,
            })));
        }
    }

    let all = exported.all();
    let kept = all.iter().map(|span| &*span.name).filter(|name| name.starts_with("raft.heartbeat"));
    let mut kept: Vec<_> = kept.collect();
    kept.sort_unstable();
    assert_eq!(kept, ["raft.heartbeat", "raft.heartbeat.request"]);
}

#[test]
pub(crate) fn heartbeats_are_kept_by_share() {
    for (share, expected) in [(0.0, 0), (1.0, 1)] {
        let exported = Exported::default();
        let sampler = ElectionSampler::new(Sampler::AlwaysOff).heartbeats(share);
        let spans = Spans::builder().provider(provider(&exported, sampler)).anchor(anchor).build();
        let mut a = Player::with("a", spans.clone());
        a.start_election(10, 1);

        let sample = |kind| {
            let (at, who, term) = (Time(20_000), a.who.clone(), Term(5));
            Notice::Internal(InternalNotice::Heartbeat(HeartbeatSample { at, who, term, kind }))
        };
        let mut observer = spans;
        observer.notice(&sample(SampleKind::Round { number: 1, gap: None }));
        observer.notice(&sample(SampleKind::Round { number: 2, gap: None }));

        assert_eq!(exported.named("raft.heartbeat").len(), expected, "of a share of {share}");
    }
}
