//! Tests that running members record signs of life, peer contact and conditions, and that the same
//! reports can be read back from their journals and from their spans.
//!
//! A *sign of life* is the status report that a running member records every few seconds, even when
//! it is idle. A *condition* is a lasting problem that it reports.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{Elector, ElectorBuilder};
use hustings::message::{CallError, Reply, Request};
use hustings::observer::journal::Journal;
use hustings::telemetry::ElectionSampler;
use hustings::transport::memory::{MemoryNetwork, MemoryTransport};
use hustings::transport::{Inbox, Transport, TransportError};
use hustings::types::{NodeId, TraceContext};
use hustings_trace::{Checker, Evidence, Fact, Peer, Reader, Record, Role, SignOfLife};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};

use super::stage::{Exported, node, virtual_spans};
use crate::support::electors::stop;
use crate::support::log::Buffer;
use crate::support::virtual_time;
use crate::support::waiting::{patiently, until, until_told};
use tokio::time::Instant;

/// Members with disks, journals and spans.
struct Recorded {
    directory: tempfile::TempDir,
    network: MemoryNetwork,
    exported: Exported,
    journals: Vec<(Journal, Buffer)>,
    size: usize,
    timing: Timing,
}

fn name(at: usize) -> NodeId {
    node(&format!("planner-{at}"))
}

impl Recorded {
    fn new(size: usize, timing: Timing) -> Recorded {
        let directory = tempfile::tempdir().expect("a directory");
        let (network, exported) = (MemoryNetwork::new(3), Exported::default());
        let journal =
            |text: Buffer| (Journal::to_writer(text.clone(), 4096).expect("a thread"), text);
        let journals = (0..size).map(|_| journal(Buffer::default())).collect();
        Recorded { directory, network, exported, journals, size, timing }
    }

    fn builder(&self, at: usize) -> ElectorBuilder {
        let provider = SdkTracerProvider::builder()
            .with_sampler(ElectionSampler::new(Sampler::AlwaysOff).heartbeats(0.0))
            .with_simple_exporter(self.exported.clone())
            .build();
        virtual_time::apply(Elector::builder())
            .cluster("planner")
            .node(name(at).as_str())
            .members((0..self.size).map(|at| name(at).to_string()))
            .data_dir(self.directory.path().join(at.to_string()))
            .timing(self.timing.clone())
            .transport(self.network.transport(&name(at)))
            .observer(self.journals[at].0.clone())
            .telemetry(virtual_spans(provider))
    }

    /// Starts a member whose work runs for as long as it leads.
    async fn start(&self, builder: ElectorBuilder) -> Elector {
        let elector = builder.start().await.expect("it starts");
        let worker = elector.clone();
        tokio::spawn(async move {
            while let Ok(leadership) = worker.campaign().await {
                leadership.lost().await;
            }
        });
        elector
    }

    async fn start_all(&self) -> Vec<Elector> {
        let mut electors = Vec::new();
        for at in 0..self.size {
            electors.push(self.start(self.builder(at)).await);
        }
        electors
    }

    /// Returns a member's journal. Flushes it first, because its writer thread runs in real time. A
    /// flush also ends the current count of repeated events.
    fn text(&self, at: usize) -> String {
        let (journal, text) = &self.journals[at];
        journal.flush().expect("it is written");
        text.text()
    }

    fn journal(&self, at: usize) -> Vec<Record> {
        read(&self.text(at))
    }

    /// Waits for a record of that member which is newer than the first `known`.
    async fn next<T>(&self, at: usize, known: usize, what: impl Fn(&Fact) -> Option<T>) -> T {
        let found = || self.journal(at).iter().skip(known).find_map(|record| what(&record.fact));
        until("it is recorded", found).await
    }

    /// Waits until member `at` records a sign of life that satisfies `holds`, after its first
    /// `known` records.
    async fn sign(
        &self,
        at: usize,
        known: usize,
        holds: impl Fn(&SignOfLife) -> bool,
    ) -> SignOfLife {
        self.next(at, known, |fact| sign_of(fact).filter(|sign| holds(sign)).cloned()).await
    }

    /// Waits until a leader reports that it works and reaches everybody.
    async fn settled(&self) -> usize {
        let is_settled = |at: &usize| {
            let journal = self.journal(*at);
            let newest = journal.iter().rev().find_map(|record| sign_of(&record.fact));
            newest.is_some_and(|sign| sign.is_working && sign.peers.iter().all(is_measured))
        };
        until("a leader works", || (0..self.size).find(is_settled)).await
    }

    /// Stops the members. Both recordings then hold the same reports, of the same starts.
    async fn assert_alike(&self, electors: Vec<Elector>) {
        stop(&electors).await;
        let journals: Vec<Record> = (0..self.size).flat_map(|at| self.journal(at)).collect();
        let mut spans = Vec::new();
        self.exported.all().read(&mut Reader::new(), &mut |read| spans.push(read.expect("a span")));
        assert_eq!(reports(&journals), reports(&spans));
        let lives = |records: &[Record]| -> BTreeSet<_> {
            records.iter().map(|record| record.who.clone()).collect()
        };
        assert_eq!(lives(&journals), lives(&spans));
        assert!(lives(&spans).iter().all(|who| who.disk.is_some() && who.start.is_some()));
        for records in [&journals[..], &spans, &[&journals[..], &spans].concat()] {
            let mut checker = Checker::new();
            records.iter().for_each(|record| checker.add(record));
            let judged = format!("{:?}", checker.finish());
            assert!(!judged.contains("Violated"), "{judged}");
        }
    }
}

fn read(text: &str) -> Vec<Record> {
    let mut records = Vec::new();
    Reader::new().read("journal", text.as_bytes(), &mut |read| records.push(read.expect("a line")));
    records
}

fn reports(records: &[Record]) -> Vec<String> {
    let reports = records.iter().filter(|record| {
        use Fact::{Alive, Condition, PeerLost, PeerRegained};
        matches!(record.fact, Alive(_) | PeerLost { .. } | PeerRegained { .. } | Condition { .. })
    });
    let text = |record: &Record| {
        assert!(record.wall.is_some() && record.term.is_some() && record.sequence.is_none());
        format!("{:?} {:?} {:?}", record.who, record.term, record.fact)
    };
    let mut texts: Vec<String> = reports.map(text).collect();
    texts.sort();
    texts
}

fn sign_of(fact: &Fact) -> Option<&SignOfLife> {
    if let Fact::Alive(sign) = fact { Some(sign) } else { None }
}

fn is_measured(peer: &Peer) -> bool {
    peer.in_contact == Some(true) && peer.round_trip.is_some()
}

fn loss_of(at: usize) -> impl Fn(&Fact) -> Option<(String, Option<Duration>)> {
    move |fact| match fact {
        Fact::PeerLost { peer, cause, silent_for, .. } if *peer == name(at).as_str() => {
            Some((cause.to_string(), *silent_for))
        }
        _ => None,
    }
}

fn return_of(at: usize) -> impl Fn(&Fact) -> Option<()> {
    move |fact| {
        matches!(fact, Fact::PeerRegained { peer } if *peer == name(at).as_str()).then_some(())
    }
}

#[tokio::test]
pub(crate) async fn a_leader_reports_a_follower_that_is_cut_off_returns_and_dies() {
    let cluster = Recorded::new(3, virtual_time::timing());
    let delay = Duration::from_millis(10);
    cluster.network.shape_all(|link| link.delay = delay..delay + Duration::from_micros(1));
    let electors = cluster.start_all().await;
    let leader = cluster.settled().await;
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);

    let led = cluster.sign(leader, 0, |sign| sign.is_working).await;
    assert_eq!((led.role, led.is_exclusive, led.interval.as_secs()), (Role::Leader, true, 5));
    assert_eq!(led.election_timeout, virtual_time::timing().election_timeout_min);
    assert!(led.peers.iter().flat_map(|peer| peer.round_trip).all(|time| time >= delay * 2));
    let leads = |sign: &SignOfLife| sign.leader.as_deref() == Some(name(leader).as_str());
    let follows = cluster.sign(follower, 0, leads).await;
    let contacts = follows.peers.iter().map(|peer| (peer.node.to_string(), peer.in_contact));
    let expected = [(name(leader).to_string(), Some(true)), (name(other).to_string(), None)];
    assert_eq!(contacts.collect::<Vec<_>>(), expected);

    let known = cluster.journal(leader).len();
    cluster.network.isolate(&name(follower), &[name(leader), name(other)]);
    let (cause, silent_for) = cluster.next(leader, known, loss_of(follower)).await;
    assert!(cause == "silent" && silent_for >= Some(led.election_timeout), "{silent_for:?}");
    let lacks = |sign: &SignOfLife| sign.peers.iter().any(|peer| peer.in_contact == Some(false));
    let lacking = cluster.sign(leader, known, lacks).await;
    assert_eq!(lacking.peers.iter().filter(|peer| is_measured(peer)).count(), 1, "{lacking:?}");
    // The follower itself reaches nobody, and says so.
    let is_alone = |sign: &SignOfLife| {
        sign.peers.iter().all(|peer| peer.cause.as_deref() == Some("silent"))
            && sign.conditions.iter().any(|code| *code == "no_quorum")
    };
    assert_eq!(cluster.sign(follower, 0, is_alone).await.leader, None);
    let losses =
        cluster.journal(leader)[known..].iter().filter_map(|r| loss_of(follower)(&r.fact)).count();
    assert_eq!(losses, 1, "the same cause is reported once");

    cluster.network.heal_all();
    cluster.next(leader, known, return_of(follower)).await;
    let ends = |fact: &Fact| match fact {
        Fact::Condition(it) => !it.holds && it.condition == "no_quorum",
        _ => false,
    };
    cluster.next(follower, 0, |fact| ends(fact).then_some(())).await;

    let known = cluster.journal(leader).len();
    cluster.network.kill(&name(other));
    assert_eq!(cluster.next(leader, known, loss_of(other)).await.0, "connection_refused");
    cluster.assert_alike(electors).await;
}

#[tokio::test]
pub(crate) async fn a_member_that_reaches_nobody_reports_from_its_start() {
    let cluster = Recorded::new(3, virtual_time::timing());
    let alone = cluster.start(cluster.builder(0)).await;
    let first = cluster.sign(0, 0, |_| true).await;
    assert!(first.peers.len() == 2 && first.peers.iter().all(|peer| peer.in_contact.is_none()));
    assert_eq!(cluster.next(0, 0, loss_of(2)).await, ("connection_refused".to_owned(), None));
    let waits_for = |count: usize| {
        move |fact: &Fact| match fact {
            Fact::Condition(it) if it.holds && it.peers.len() == count => {
                Some((it.condition.to_string(), it.peers[count - 1].clone(), it.text.to_string()))
            }
            _ => None,
        }
    };
    let (condition, peer, text) = cluster.next(0, 0, waits_for(2)).await;
    assert_eq!(
        (&*condition, &*peer.0, &*peer.1),
        ("waits_for_members", "planner-2", "connection_refused")
    );
    assert!(text.contains("planner-2: connection refused"), "{text}");

    // The condition changes when one of them starts.
    let second = cluster.start(cluster.builder(1)).await;
    assert_eq!(cluster.next(0, 0, waits_for(1)).await.0, "waits_for_members");
    cluster.next(0, 0, return_of(1)).await;
    cluster.assert_alike(vec![alone, second]).await;
}

#[tokio::test]
async fn a_member_of_another_cluster_is_reported_once() {
    let cluster = Recorded::new(3, virtual_time::timing());
    let member = cluster.start(cluster.builder(0)).await;
    let stranger = cluster.start(cluster.builder(1).cluster("other")).await;
    let is_stranger = |fact: &Fact| loss_of(1)(fact).filter(|(cause, _)| cause == "other_cluster");
    cluster.next(0, 0, is_stranger).await;
    let known = cluster.journal(0).len();
    let sign = cluster.sign(0, known, |_| true).await;
    assert_eq!(sign.peers[0].cause.as_deref(), Some("other_cluster"));
    assert_eq!(cluster.journal(0)[known..].iter().find_map(|read| loss_of(1)(&read.fact)), None);
    cluster.assert_alike(vec![member, stranger]).await;
}

#[tokio::test]
async fn a_peer_that_flaps_is_reported_ten_times_and_then_rarely() {
    let (began, cluster) = (Instant::now(), Recorded::new(3, virtual_time::timing()));
    let mut electors = cluster.start_all().await;
    let leader = cluster.settled().await;
    let (at, leading) = ((leader + 1) % 3, electors[leader].clone());
    let is_silent = async || {
        let state = leading.collective_state().await.expect("it runs");
        state.member(&name(at)).expect("a member").contact_age
            > Some(virtual_time::timing().heartbeat * 3 / 2)
    };
    for _ in 0..15 {
        patiently(electors[at].shutdown()).await;
        until_told("the leader misses it", async || is_silent().await).await;
        electors[at] = cluster.start(cluster.builder(at)).await;
        until_told("the leader hears it", async || !is_silent().await).await;
    }
    cluster.assert_alike(electors).await;
    let losses = cluster.journal(leader).iter().filter_map(|read| loss_of(at)(&read.fact)).count();
    assert!((10..=10 + began.elapsed().as_secs() / 10).contains(&(losses as u64)), "{losses}");
}

#[tokio::test]
#[ignore = "slow: .ci/backends runs it"]
async fn signs_of_life_do_not_reset_the_count_of_repeated_elections() {
    let cluster = Recorded::new(3, Timing::of(Duration::from_millis(100)));
    let mut electors = cluster.start_all().await;
    until("it follows or leads", || electors[0].view().leader.is_some()).await;
    (1..3).for_each(|at| cluster.network.kill(&name(at)));
    let is_alone = |sign: &SignOfLife| sign.conditions.iter().any(|code| *code == "no_quorum");
    tokio::time::sleep(Duration::from_secs(20)).await;
    patiently(electors.remove(0).shutdown()).await;
    let mut journal = cluster.journal(0);
    let is_sign = |at: &usize| sign_of(&journal[*at].fact).is_some_and(is_alone);
    let signs: Vec<usize> = (0..journal.len()).filter(is_sign).collect();
    assert!(journal[signs[1]..=signs[2]].iter().all(|read| read.sequence.is_none()));
    let counts = journal.split_off(signs[1]).into_iter();
    assert_eq!(counts.filter(|read| matches!(read.fact, Fact::Repeated { .. })).count(), 1);
}

/// The clock jumps, as it does for a process that was stopped.
#[tokio::test]
async fn every_role_records_its_own_stall_and_reports_no_lost_peer() {
    let cluster = Recorded::new(3, virtual_time::timing());
    let electors = cluster.start_all().await;
    cluster.settled().await;
    let known = [0, 1, 2].map(|at| cluster.journal(at).len());
    let timeout = virtual_time::timing().election_timeout_min;
    tokio::time::advance(timeout + Duration::from_millis(10)).await;
    for (at, known) in known.into_iter().enumerate() {
        cluster.next(at, known, |fact| matches!(fact, Fact::Paused { .. }).then_some(())).await;
        cluster.sign(at, known, |sign| sign.stall >= timeout / 2).await;
        let records = cluster.journal(at);
        let blames = |record: &&Record| matches!(record.fact, Fact::PeerLost { .. });
        assert_eq!(records[known..].iter().find(blames), None);
    }
    cluster.assert_alike(electors).await;
}

#[tokio::test]
#[ignore = "slow: .ci/backends runs it"]
async fn an_idle_member_writes_at_most_300_kilobytes_an_hour_and_each_line_stands_alone() {
    let cluster = Recorded::new(5, virtual_time::timing());
    let electors = cluster.start_all().await;
    cluster.settled().await;
    for at in 0..5 {
        // Two signs of life in a row, a whole interval apart.
        let idle = || {
            let text = cluster.text(at);
            let last: Vec<&str> = text.lines().rev().take(2).collect();
            let [newer, older] = [0, 1].map(|line| read(last[line]).pop());
            let (newer, older) = (newer?, older?);
            let passed = Duration::from_nanos(newer.wall?.checked_sub(older.wall?)?);
            let (interval, _) = (sign_of(&older.fact)?.interval, sign_of(&newer.fact)?);
            (passed >= interval).then(|| (last[1].len() as u64 + 1, interval, passed))
        };
        let (bytes, interval, passed) = until("it is idle", idle).await;
        assert!(bytes * 3600 / interval.as_secs() <= 300_000, "{bytes} every {interval:?}");
        assert!(interval.as_secs() == 5 && passed < interval * 2, "{interval:?}, {passed:?}");

        let text = cluster.text(at);
        let alone: Vec<Record> = text.lines().flat_map(read).collect();
        let essence = |record: &Record| (record.who.clone(), record.wall, record.state.clone());
        assert!(alone.iter().all(|record| record.wall.is_some()));
        assert!(alone.iter().map(essence).eq(read(&text).iter().map(essence)));
        for line in text.lines() {
            assert_eq!(serde_json::from_str::<serde_json::Value>(line).expect(line)["v"], 2);
        }
    }
    cluster.assert_alike(electors).await;
}

#[tokio::test]
async fn long_names_and_several_groups_lengthen_the_interval() {
    let cluster = Recorded::new(1, virtual_time::timing());
    let long = cluster.builder(0).cluster("c".repeat(200)).start().await.expect("it starts");
    let interval = cluster.sign(0, 0, |sign| sign.role == Role::Leader).await.interval;
    let text = cluster.text(0);
    let line = text.lines().find(|line| line.contains("\"alive\":\"leader\"")).expect("a sign");
    let hourly = |interval: u64| (line.len() as u64 + 1) * 3600 / interval;
    assert!(hourly(interval.as_secs()) <= 300_000 && hourly(interval.as_secs() - 1) > 300_000);
    patiently(long.shutdown()).await;

    let cluster = Recorded::new(1, virtual_time::timing());
    let groups = cluster.builder(0).start_groups(["a", "b", "c"]).await.expect("they start");
    assert_eq!(cluster.sign(0, 0, |_| true).await.interval.as_secs(), 15);
    for group in groups {
        patiently(group.shutdown()).await;
    }
}

/// A process that is killed exports no open span.
#[tokio::test]
async fn a_running_leader_has_exported_its_start_election_and_work() {
    let cluster = Recorded::new(3, virtual_time::timing());
    let electors = cluster.start_all().await;
    let leader = name(cluster.settled().await);
    let mut facts = Vec::new();
    cluster.exported.all().read(&mut Reader::new(), &mut |read| {
        facts.extend(
            read.ok().filter(|read| read.who.node == leader.as_str()).map(|read| read.fact),
        );
    });
    let has = |is: fn(&Fact) -> bool| facts.iter().any(is);
    assert!(has(|fact| matches!(fact, Fact::Started { .. })));
    assert!(has(|fact| matches!(fact, Fact::Elected { .. })));
    assert!(has(|fact| matches!(fact, Fact::Established { .. })));
    assert!(has(|fact| matches!(fact, Fact::Exclusive { .. })));
    assert!(has(|fact| matches!(fact, Fact::WorkStarted)));
    cluster.assert_alike(electors).await;
}

/// A transport whose calls fail with an error of its own, once the flag is set.
struct Failing(MemoryTransport, Arc<AtomicBool>);

impl Transport for Failing {
    async fn start(&self, inbox: Inbox) -> Result<(), TransportError> {
        self.0.start(inbox).await
    }

    async fn call(
        &self,
        request: Request,
        context: TraceContext,
        deadline: Duration,
    ) -> Result<Reply, CallError> {
        if self.1.load(Ordering::Relaxed) {
            return Err(CallError::Tls("unknown issuer".to_owned()));
        }
        self.0.call(request, context, deadline).await
    }

    async fn stop(&self) {
        self.0.stop().await;
    }
}

#[tokio::test(start_paused = true)]
pub(crate) async fn a_lost_peer_is_recorded_with_the_transport_s_own_error() {
    let (recorded, fails) =
        (Recorded::new(3, virtual_time::timing()), Arc::<AtomicBool>::default());
    let mut electors = Vec::new();
    for at in 0..3 {
        let transport = Failing(recorded.network.transport(&name(at)), fails.clone());
        electors.push(recorded.start(recorded.builder(at).transport(transport)).await);
    }
    let leader = recorded.settled().await;

    fails.store(true, Ordering::Relaxed);

    let error_of = |fact: &Fact| match fact {
        Fact::PeerLost { error: Some(error), .. } => Some(error.to_string()),
        _ => None,
    };
    let error = recorded.next(leader, 0, error_of).await;
    assert!(error.contains("unknown issuer"), "{error}");

    stop(&electors).await;
    let mut in_spans = Vec::new();
    recorded.exported.all().read(&mut Reader::new(), &mut |read| {
        in_spans.extend(error_of(&read.expect("a span").fact));
    });
    assert!(in_spans.contains(&error), "{in_spans:?}");
}
