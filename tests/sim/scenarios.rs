//! Numbered failure scenarios that do not fit a simulator story, because they need a real disk, a
//! real socket, the public API or many runs. They are numbered like the stories.

use std::assert_matches;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hustings::config::{Config, Timing};
use hustings::elector::{Elector, LeadError, Leadership, TransferError};
use hustings::event::{CallId, Event, EventKind, Role};
use hustings::internal::sim::{Cluster, Death, Detail};
use hustings::internal::slot::SLOT_LEN;
use hustings::message::{Message, Reason, Verdict};
use hustings::node::{Input, Node, Output};
use hustings::record::{HardState, Member, Record};
use hustings::storage::FileStorage;
use hustings::storage::Storage;
use hustings::transport::memory::MemoryNetwork;
use hustings::types::{ClusterId, DiskId, GroupId, Incarnation, NodeId, Term, Time, TraceContext};

use crate::support::electors::{builder, node};
use crate::support::virtual_time;
use crate::support::waiting::{PATIENCE, patiently, until};

async fn start(network: &MemoryNetwork, size: usize, at: usize) -> Elector {
    builder(network, size, at).start().await.expect("an elector starts")
}

// ---- 16. Torn vote record ----

/// The write is interrupted at each byte, in forward and in reverse order, since a disk may do
/// either. The term, vote and record that are loaded always come from the same write.
#[test]
fn scenario_16_a_vote_record_torn_at_every_byte_is_the_old_one_or_the_new_one() {
    let (old, new) = (voted(5, "b"), voted(6, "c"));
    for backwards in [false, true] {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("group-main.state");
        save(dir.path(), &old);
        let before = fs::read(&file).expect("a file");
        save(dir.path(), &new);
        let after = fs::read(&file).expect("a file");

        let mut torn: Vec<usize> =
            (0..before.len()).filter(|at| before[*at] != after[*at]).collect();
        assert!(
            torn.len() > 8 && torn[0] / SLOT_LEN == torn[torn.len() - 1] / SLOT_LEN,
            "one slot was written: {torn:?}"
        );
        if backwards {
            torn.reverse();
        }

        let mut image = before;
        for (written, at) in torn.iter().enumerate() {
            fs::write(&file, &image).expect("written");
            let found = load(dir.path());
            assert_eq!(found, old, "{written} bytes of the new state had arrived");
            image[*at] = after[*at];
        }

        fs::write(&file, &image).expect("written");
        assert_eq!(load(dir.path()), new, "all of them had");
    }
}

fn voted(term: u64, candidate: &str) -> HardState {
    let mut state = HardState::new(DiskId(7), Duration::from_millis(150));
    (state.term, state.voted_for) = (Term(term), Some(NodeId::new(candidate).expect("a name")));
    let mut record = Record::first(vec![Member { node: node(0), disk: DiskId(7), voter: true }]);
    record.id.term = Term(term);
    record.proclaimed = candidate.repeat(200).into();
    state.record = Some(Arc::new(record));
    state
}

fn open_storage(dir: &Path) -> FileStorage {
    FileStorage::open(dir, &ClusterId::new("test").expect("a name"), &node(0))
        .expect("the directory is free")
}

/// The state is saved and acknowledged, and the process dies before the second copy is written.
fn save(dir: &Path, state: &HardState) {
    open_storage(dir).save(&[(GroupId::default(), state.clone())]).expect("a sound disk");
}

fn load(dir: &Path) -> HardState {
    open_storage(dir).load(&GroupId::default()).expect("one slot is sound").expect("a state")
}

// ---- 29. Transfer called while candidate; target that may not lead ----

/// All members are isolated, so the candidate's campaign never ends. The call must not wait for it.
#[tokio::test]
async fn scenario_29_a_transfer_by_a_candidate_is_refused_at_once() {
    let network = MemoryNetwork::new(1);
    let electors =
        [start(&network, 3, 0).await, start(&network, 3, 1).await, start(&network, 3, 2).await];
    until("all know a leader", || electors.iter().all(|elector| elector.view().leader.is_some()))
        .await;

    let all = [node(0), node(1), node(2)];
    all.iter().for_each(|node| network.isolate(node, &all));
    let candidate = &electors[0];
    let campaigns = |role| matches!(role, Role::PreCandidate | Role::Candidate);
    until("it campaigns", || campaigns(candidate.view().role)).await;

    for to in [None, Some(node(1)), Some(node(0))] {
        let refused = tokio::time::timeout(PATIENCE, candidate.transfer_to(to))
            .await
            .expect("it never blocks");
        assert_matches!(refused, Err(TransferError::NotLeader { .. }));
    }
    assert!(candidate.view().leader.is_none(), "it has not become a leader meanwhile");
}

/// The leader refuses a transfer to a non-member or to itself. Priority 0 only delays a campaign,
/// and does not rule out a target (scenario 34).
#[tokio::test]
async fn scenario_29_a_transfer_to_a_stranger_is_refused_and_to_priority_0_is_not() {
    let network = MemoryNetwork::new(1);
    let mut electors = Vec::new();
    for at in 0..3 {
        let priority = if at == 2 { 0 } else { 100 };
        electors.push(
            builder(&network, 3, at).priority(priority).start().await.expect("an elector starts"),
        );
    }
    let lead = leadership_excluding(2, &electors).await;
    let leader =
        electors.iter().find(|elector| elector.view().role == Role::Leader).expect("one leads");

    for stranger in ["stranger", leader.view().leader.expect("itself").as_str()] {
        let refused =
            patiently(lead.transfer_to(Some(NodeId::new(stranger).expect("a name")))).await;
        assert_eq!(refused, Err(TransferError::NotAVoter), "{stranger}");
        assert!(lead.is_valid(), "a refused transfer changes nothing");
    }

    // The target may just not have answered yet.
    let mut transfer = loop {
        let mut transfer = tokio::spawn(lead.transfer_to(Some(node(2))));
        tokio::select! {
            _ = lead.lost() => break transfer,
            refused = &mut transfer => {
                let refused = refused.expect("no panic");
                assert_matches!(
                    refused,
                    Err(TransferError::NoSuccessor | TransferError::CalledOff)
                );
            }
        }
    };

    drop(lead);
    let done = patiently(&mut transfer).await.expect("no panic").expect("it completes");
    assert_eq!(done.to, node(2));
}

/// Campaigns on all electors until a member other than `excluded` leads.
async fn leadership_excluding(excluded: usize, electors: &[Elector]) -> Leadership {
    loop {
        let campaigns = electors.iter().enumerate().map(|(at, elector)| {
            let elector = elector.clone();
            tokio::spawn(async move { (at, elector.campaign().await.expect("it runs")) })
        });
        let mut campaigns: tokio::task::JoinSet<_> =
            campaigns.fold(tokio::task::JoinSet::new(), |mut set, task| {
                set.spawn(async move { task.await.expect("no panic") });
                set
            });
        let (at, lead) =
            patiently(campaigns.join_next()).await.expect("one leads").expect("no panic");
        campaigns.abort_all();
        if at != excluded {
            return lead;
        }
        // Dropping it resigns.
        drop(lead);
    }
}

// ---- 32. Bootstrap race ----

/// Tries every combination of peer lists for three nodes, where each list has the node itself and
/// at least one other. There are never two leaders, or two clusters with a leader.
#[test]
fn scenario_32_a_bootstrap_race_with_different_lists_never_makes_two_leaders() {
    let lists = |me: usize| [vec![0, 1, 2], vec![me, (me + 1) % 3], vec![me, (me + 2) % 3]];
    let (mut races_with_leader, mut races_with_refusal) = (0, 0);
    for combination in 0..27 {
        for seed in 0..8 {
            let list = |at: usize| lists(at)[combination / 3_usize.pow(at as u32) % 3].clone();
            let mut race = Race::new([0, 1, 2].map(list), seed);

            let mut cluster_hashes = Vec::new();
            for _ in 0..2000 {
                race.advance_one_ms();
                let leaders: Vec<&Node> =
                    race.nodes.iter().filter(|node| node.role() == Role::Leader).collect();
                assert!(
                    leaders.len() <= 1,
                    "combination {combination}, seed {seed}: {leaders:?} lead"
                );
                cluster_hashes.extend(leaders.iter().map(|node| node.hard_state().cluster_hash));
            }

            cluster_hashes.dedup();
            assert!(
                cluster_hashes.len() <= 1,
                "combination {combination}, seed {seed}: two clusters, {cluster_hashes:?}"
            );
            assert!(
                combination > 0 || cluster_hashes.len() == 1,
                "the same lists everywhere make a cluster"
            );
            races_with_leader += cluster_hashes.len();
            races_with_refusal += usize::from(race.refused);
        }
    }

    assert!(
        races_with_leader > 27 && races_with_refusal > 27,
        "{races_with_leader} races had a leader, in {races_with_refusal} a founding was refused"
    );
}

/// Three nodes that bootstrap with different peer lists. Messages take up to about 8 ms, and writes
/// are instant.
struct Race {
    nodes: Vec<Node>,
    now: Time,
    in_flight: Vec<(Time, usize, Message)>,
    calls: Vec<Option<usize>>,
    seed: u64,
    /// Whether any request was refused with `WrongCluster`.
    refused: bool,
}

impl Race {
    fn new(lists: [Vec<usize>; 3], seed: u64) -> Race {
        let now = Time(1_000_000_000);
        let mut race = Race {
            nodes: Vec::new(),
            now,
            in_flight: Vec::new(),
            calls: Vec::new(),
            seed,
            refused: false,
        };
        let mut outs = Vec::new();
        for (at, list) in lists.into_iter().enumerate() {
            let members = list.into_iter().map(node).collect();
            let config = Config::new(ClusterId::new("test").expect("a name"), node(at), members);
            let mut state = HardState::new(DiskId(at as u128 + 1), config.timing.promise_max);
            state.incarnation = Incarnation(1);
            let mut out = Output::default();
            race.nodes.push(Node::new(config, state, seed + at as u64, now, &mut out));
            outs.push(out);
        }
        outs.into_iter().enumerate().for_each(|(at, out)| race.process_output(at, out));
        race
    }

    fn advance_one_ms(&mut self) {
        self.now = self.now + Duration::from_millis(1);
        let due: Vec<_> = self.in_flight.extract_if(.., |(at, ..)| *at <= self.now).collect();
        for (_, at, message) in due {
            match message {
                Message::Request(request) => {
                    let call = CallId(self.calls.len() as u64);
                    self.calls.push(request.from.node.as_str()[1..].parse().ok());
                    self.step(
                        at,
                        Input::Request { call, request, context: TraceContext::NONE, peer: None },
                    );
                }
                Message::Reply(reply) => self.step(at, Input::Reply(reply)),
            }
        }
        for at in 0..self.nodes.len() {
            if self.nodes[at].deadline() <= self.now {
                self.step(at, Input::Tick);
            }
        }
    }

    fn step(&mut self, at: usize, input: Input) {
        let mut out = Output::default();
        self.nodes[at].step(self.now, input, &mut out);
        self.process_output(at, out);
    }

    fn process_output(&mut self, from: usize, mut out: Output) {
        while let Some(persist) = out.persist.take() {
            self.nodes[from].step(self.now, Input::Persisted(persist.write), &mut out);
        }
        for request in out.requests {
            let to = request.to.as_str()[1..].parse().expect("a number");
            self.send(to, Message::Request(request));
        }
        for (call, reply) in out.replies {
            self.refused |= reply.verdict == Verdict::Refused(Reason::WrongCluster);
            let to = self.calls[call.0 as usize].expect("a number");
            self.send(to, Message::Reply(reply));
        }
    }

    fn send(&mut self, to: usize, message: Message) {
        self.seed = self
            .seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        let delay = Duration::from_micros(200 + (self.seed >> 40) % 8000);
        self.in_flight.push((self.now + delay, to, message));
    }
}

/// A lone member of three waits, and reports who is missing. Two members with empty disks do not
/// bootstrap while the third may hold an earlier cluster's record.
#[test]
fn scenario_32_no_cluster_bootstraps_while_a_member_is_missing_or_has_old_state() {
    let mut alone = cluster(1, 3);
    alone.start(0);
    alone.run_for(Duration::from_secs(30));
    assert_eq!((role(&alone, 0), term(&alone, 0)), (Some(Role::Follower), 0));
    let awaited = |event: &Event| matches!(&event.kind, EventKind::MembersAwaited { missing } if missing.len() == 2);
    assert!(alone.events().iter().any(awaited), "it says whom it waits for");

    // Two lose their disks while the third is away: its record is all that is left of the old
    // cluster.
    let mut cluster = cluster(1, 3);
    (0..3).for_each(|at| cluster.start(at));
    cluster.run_for(Duration::from_secs(1));
    cluster.crash(2, Death::Vanished);
    for at in [0, 1] {
        cluster.wipe(at);
        cluster.start(at);
    }
    cluster.run_for(Duration::from_secs(5));
    assert!(
        (0..2).all(|at| role(&cluster, at) == Some(Role::Follower)),
        "a majority without memory founds nothing"
    );

    cluster.start(2);
    cluster.run_for(Duration::from_secs(5));
    assert!(
        (0..3).all(|at| role(&cluster, at) != Some(Role::Leader)),
        "one memory of three is no quorum (D2)"
    );
    assert!(cluster.violation().is_none(), "{:?}", cluster.violation());
}

fn cluster(seed: u64, size: usize) -> Cluster {
    let names: Vec<String> = (0..size).map(|at| node(at).to_string()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    Cluster::new(seed, &names, &Timing::default(), Detail::Events).expect("names")
}

fn role(cluster: &Cluster, at: usize) -> Option<Role> {
    cluster.node(at).map(|node| node.role())
}

fn term(cluster: &Cluster, at: usize) -> u64 {
    cluster.node(at).map_or(0, |node| node.term().0)
}

// ---- 33. All addresses change at once; a name that resolves to self ----

#[cfg(feature = "grpc")]
mod addresses {
    use std::net::TcpListener;

    use hustings::internal::grpc::{GrpcConfig, GrpcTransport, Security};

    use super::*;

    /// Starts three members on new ports. `peer_addresses` maps a member's index and the real
    /// addresses to the addresses that this member is configured with.
    async fn start_all(
        dir: &Path,
        peer_addresses: impl Fn(usize, &[String]) -> Vec<String>,
    ) -> Vec<Elector> {
        let listeners: Vec<TcpListener> =
            (0..3).map(|_| TcpListener::bind("127.0.0.1:0").expect("a port")).collect();
        let address =
            |listener: &TcpListener| listener.local_addr().expect("its address").to_string();
        let addresses: Vec<String> = listeners.iter().map(address).collect();
        let mut electors = Vec::new();
        for (at, listener) in listeners.into_iter().enumerate() {
            let peers = peer_addresses(at, &addresses);
            let config = GrpcConfig {
                node: node(at),
                listen: addresses[at].clone(),
                peers: peers
                    .into_iter()
                    .enumerate()
                    .map(|(at, address)| (node(at), address))
                    .collect(),
                security: Security::Insecure,
                backoff_max: Duration::from_millis(100),
            };
            let builder = Elector::builder()
                .cluster("test")
                .node(node(at).as_str())
                .members((0..3).map(|at| node(at).to_string()))
                .data_dir(dir.join(node(at).as_str()))
                .timing(crate::support::electors::shipped())
                .transport(GrpcTransport::new(config).with_listener(listener));
            electors.push(builder.start().await.expect("an elector starts"));
        }
        electors
    }

    /// Waits until the members at the indices `among` agree on a leader, and returns the term.
    async fn wait_for_leader(electors: &[Elector], among: &[usize]) -> u64 {
        let mut term = 0;
        until("one leads, and all know it", || {
            let views: Vec<_> = among.iter().map(|at| electors[*at].view()).collect();
            term = views[0].term.0;
            views[0].leader.is_some() && views.iter().all(|view| view.leader == views[0].leader)
        })
        .await;
        term
    }

    /// Identity is the node id: the same members with the same disks continue at other ports.
    #[tokio::test]
    async fn scenario_33_a_leader_is_elected_after_all_addresses_change_at_once() {
        let dir = tempfile::tempdir().expect("a directory");
        let electors = start_all(dir.path(), |_, addresses| addresses.to_vec()).await;
        let term = wait_for_leader(&electors, &[0, 1, 2]).await;
        let first_election = electors[0].view().election_id;

        for elector in &electors {
            patiently(elector.shutdown()).await;
        }
        let electors = start_all(dir.path(), |_, addresses| addresses.to_vec()).await;

        assert!(wait_for_leader(&electors, &[0, 1, 2]).await > term, "{first_election:?}");
    }

    /// n0's address for n2 leads back to n0, directly or through 0.0.0.0. n0 refuses its own
    /// requests as misaddressed, does not take them for a duplicate n0, and still receives the
    /// others' calls.
    #[tokio::test]
    async fn scenario_33_a_peer_name_that_resolves_to_self_stops_no_member() {
        for unspecified in [false, true] {
            let dir = tempfile::tempdir().expect("a directory");
            let electors = start_all(dir.path(), |at, addresses| {
                let mut peer_addresses = addresses.to_vec();
                if at == 0 {
                    let port = addresses[0].rsplit_once(':').expect("a port").1;
                    peer_addresses[2] =
                        if unspecified { format!("0.0.0.0:{port}") } else { addresses[0].clone() };
                }
                peer_addresses
            })
            .await;

            // n0 either follows, or leads without reaching n2, which can then learn the leader from
            // n1 (V6).
            wait_for_leader(&electors, &[0, 1]).await;
            let other = electors[2].view();
            assert!(
                other.leader.is_none() || other.leader == electors[1].view().leader,
                "{other:?}"
            );
            assert!(
                electors.iter().all(|elector| elector.view().role != Role::Stopped),
                "n0 took itself for a second n0"
            );
        }
    }
}

// ---- 34. Priority is a bias, never a veto ----

/// Priorities are random. The leader crashes while the follower with the highest priority is down,
/// cut off from all peers but one, or paused. Another member must lead within ten election timeouts
/// and a few terms.
#[test]
fn scenario_34_a_lower_priority_leads_when_the_highest_cannot_win() {
    assert_a_lower_priority_leads(0..30);
}

mod long {
    #[test]
    #[ignore = "slow: .ci/simulate runs it"]
    fn scenario_34_holds_for_many_seeds() {
        super::assert_a_lower_priority_leads(30..300);
    }
}

fn assert_a_lower_priority_leads(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let mut cluster = cluster(seed, 5);
        let mut rng_state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
        let mut draw = |below: u64| {
            rng_state ^= rng_state << 13;
            rng_state ^= rng_state >> 7;
            rng_state ^= rng_state << 17;
            rng_state % below
        };

        let mut priorities: Vec<(u8, usize)> = (0..5).map(|at| (draw(256) as u8, at)).collect();
        for (priority, at) in &priorities {
            cluster.config(*at).priority = *priority;
            cluster.start(*at);
        }
        priorities.sort_unstable();

        assert!(
            cluster.run_until(Duration::from_secs(5), |cluster| exclusive(cluster).is_some()),
            "seed {seed}"
        );
        cluster.run_for(Duration::from_millis(200));
        let leader = exclusive(&cluster).expect("one leads");
        let term_before = term(&cluster, leader);

        let favourite =
            priorities.iter().rev().map(|(_, at)| *at).find(|at| *at != leader).expect("another");
        match draw(3) {
            0 => cluster.crash(favourite, Death::Vanished),
            1 => {
                (0..5)
                    .filter(|at| *at != favourite && *at != (favourite + 1) % 5)
                    .for_each(|at| cluster.partition(favourite, at));
            }
            _ => cluster.pause(favourite, Duration::from_mins(1)),
        }
        cluster.crash(leader, if draw(2) == 0 { Death::Killed } else { Death::Vanished });

        let another_leads = |cluster: &Cluster| {
            exclusive(cluster).is_some_and(|at| at != leader && at != favourite)
        };
        assert!(
            cluster.run_until(Duration::from_secs(3), another_leads),
            "seed {seed}: nobody leads without {favourite}"
        );
        let term_after = term(&cluster, exclusive(&cluster).expect("one leads"));
        assert!(term_after <= term_before + 6, "seed {seed}: T{term_before} became T{term_after}");
        assert!(cluster.violation().is_none(), "seed {seed}: {:?}", cluster.violation());
    }
}

fn exclusive(cluster: &Cluster) -> Option<usize> {
    (0..cluster.len()).find(|at| cluster.is_exclusive(*at) && !cluster.is_paused(*at))
}

// ---- 35. Slow subscriber ----

/// Leadership changes a thousand times, and subscribers never read. The node is not slowed down. The
/// watch shows the newest view; the stream counts what it dropped, and ends with the newest event.
#[tokio::test]
async fn scenario_35_a_subscriber_that_never_reads_sees_the_newest_state() {
    const FLAPS: usize = 1000;
    let ms = Duration::from_millis;
    let mut quick = Timing::default();
    quick.heartbeat = ms(1);
    quick.round_trip_max = ms(0);
    quick.promise = ms(9);
    quick.promise_max = ms(9);
    quick.election_timeout_min = ms(9);
    quick.election_timeout_max = ms(10);
    let elector = virtual_time::single(|builder| builder.timing(quick)).await;
    let (watch, mut events) = (elector.watch(), elector.events());
    let first = patiently(events.next()).await.expect("an event");

    let mut fences = Vec::new();
    for _ in 0..FLAPS {
        let lead = patiently(elector.campaign()).await.expect("it leads");
        fences.push(lead.fence().get());

        // Work that gave up its leadership by itself would be backed off.
        let work = async move { lead.lost().await };
        let (resigned, _) = tokio::join!(elector.resign(), work);
        resigned.expect("it led");
    }
    assert!(fences.is_sorted_by(|a, b| a < b), "each leadership has a fence of its own");

    let lead = patiently(elector.campaign()).await.expect("it leads");
    let seen = watch.current();
    assert_eq!(
        (seen.term.0, seen.role),
        (lead.fence().get(), Role::Leader),
        "the newest, without having read another"
    );
    assert!(seen.election_id.expect("an election").ends_with(&format!("/{}", seen.term.0)));

    drop(lead);
    patiently(elector.shutdown()).await;
    let (mut read, mut last) = (1, first.clone());
    while let Some(event) = patiently(events.next()).await {
        read += 1;
        last = event;
    }

    assert!(events.dropped() >= FLAPS as u64, "{} dropped", events.dropped());
    assert!(read <= 1025, "what is kept for a slow reader is bounded: {read}");
    assert_matches!(last.kind, EventKind::Stopped { .. }, "{last}");
    let emitted = last.sequence - first.sequence + 1;
    assert_eq!(
        emitted,
        events.dropped() + read,
        "what was dropped is counted, and nothing else is missing"
    );
}

// ---- 37. Stop callback without start ----

/// A node that never led never started work: nothing is stopped, and no event reports an end.
#[tokio::test]
async fn scenario_37_a_member_that_never_led_reports_no_end_of_work() {
    let network = MemoryNetwork::new(1);
    let (calls, ends) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let seen = ends.clone();
    let observer = move |event: &Event| {
        let ended = matches!(
            event.kind,
            EventKind::LeadershipEnded { .. }
                | EventKind::GuardRevoked { .. }
                | EventKind::WorkEnded { .. }
                | EventKind::Resigned { .. }
                | EventKind::TransferEnded { .. }
        );
        seen.fetch_add(usize::from(ended), Ordering::SeqCst);
    };

    // Only one of three members starts, so it never leads.
    let elector =
        builder(&network, 3, 0).observer(observer).start().await.expect("an elector starts");
    let (started, stopped) = (calls.clone(), calls.clone());
    let work = tokio::spawn({
        let elector = elector.clone();
        async move {
            elector
                .while_leader(move |lead| {
                    started.fetch_add(1, Ordering::SeqCst);
                    let stopped = stopped.clone();
                    async move {
                        lead.token().cancelled().await;
                        stopped.fetch_add(1, Ordering::SeqCst);
                        Ok(())
                    }
                })
                .await
        }
    });
    let campaign = tokio::spawn({
        let elector = elector.clone();
        async move { elector.campaign().await }
    });

    let mut watch = elector.watch();
    assert!(watch.current().leader.is_none());
    patiently(elector.shutdown()).await;

    assert_matches!(patiently(work).await.expect("no panic"), Err(LeadError::Stopped));
    assert_matches!(patiently(campaign).await.expect("no panic"), Err(LeadError::Stopped));
    patiently(watch.wait_for(|view| view.role == Role::Stopped)).await;
    assert_eq!((calls.load(Ordering::SeqCst), ends.load(Ordering::SeqCst)), (0, 0));
}
