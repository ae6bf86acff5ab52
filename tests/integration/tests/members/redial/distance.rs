//! Members that are far apart, with the default tolerance of 2 s, on the real transport.

use hustings::event::Role;
use hustings::observer::ConditionKind;
use tokio::time::Instant;

use super::*;

/// The longest round trip with which V1 promises a leader, rounded down to an even number.
const LIMIT: Duration = ms(526);

/// The way in which members reach each other.
#[derive(Debug, Clone, Copy)]
struct Link {
    round_trip: Duration,
    has_tls: bool,
    has_sidecar: bool,
}

impl Link {
    fn plain(round_trip: Duration) -> Link {
        Link { round_trip, has_tls: false, has_sidecar: false }
    }

    fn tls(round_trip: Duration) -> Link {
        Link { has_tls: true, ..Link::plain(round_trip) }
    }

    /// Returns a link of each kind.
    fn each(round_trip: Duration) -> [Link; 3] {
        let tls = Link::tls(round_trip);
        [Link::plain(round_trip), tls, Link { has_sidecar: true, ..tls }]
    }

    /// Returns the round trips of TCP, TLS and the choice of the protocol.
    fn connect_time(self) -> Duration {
        self.round_trip * (2 + u32::from(self.has_tls))
    }
}

/// The network and the settings that the members of a test share.
struct Site {
    link: Link,
    network: Network,
    authority: Authority,
    tolerance: Duration,
}

impl Site {
    fn new(link: Link) -> Site {
        let network = Network::default();
        network.set_round_trip(link.round_trip);
        network.set_sidecar(link.has_sidecar);
        Site { link, network, authority: Authority::new(), tolerance: TOLERANCE }
    }

    fn builder(&self, port: u16, peers: &[u16]) -> ElectorBuilder {
        let builder = builder(&self.network, port, peers).tolerate_pauses(self.tolerance);
        if self.link.has_tls {
            builder.tls(self.authority.tls(&[&format!("m{port}")]))
        } else {
            builder
        }
    }

    async fn start_all(&self, ports: &[u16]) -> Vec<Elector> {
        let mut members = Vec::new();
        for port in ports {
            members.push(start(self.builder(*port, ports)).await);
        }
        members
    }

    fn isolate(&self, port: u16, fault: Fault) {
        for other in PORTS {
            self.network.cut((port, other), fault);
            self.network.cut((other, port), fault);
        }
    }

    /// Waits until `holds`, and returns how long that took.
    async fn within(&self, limit: Duration, what: &str, holds: impl Fn() -> bool) -> Duration {
        let began = Instant::now();
        while !holds() {
            assert!(began.elapsed() < limit, "{what}: not within {limit:?} on {:?}", self.link);
            sleep(ms(10)).await;
        }
        began.elapsed()
    }

    /// Waits until all members are ready and one holds the lease, and returns its position.
    async fn settle(&self, members: &[Elector]) -> usize {
        let is_settled =
            || leader(members).is_some() && members.iter().all(|it| it.readiness().is_ready());
        self.within(self.tolerance * 10, "a ready cluster", is_settled).await;
        leader(members).expect("a leader")
    }
}

fn leader(members: &[Elector]) -> Option<usize> {
    members.iter().position(|member| member.leadership().is_some())
}

fn has_record(member: &Elector) -> bool {
    !member.members().is_empty()
}

/// Returns the tolerance that the member's `too_far` advises, if it reports that.
fn advice(member: &Elector) -> Option<Duration> {
    let far = member.conditions().into_iter().find(|it| it.kind == ConditionKind::TooFar)?;
    let advice = far.detail.split_once("set `tolerate_pauses` to ");
    let seconds = advice.and_then(|(_, rest)| rest.split_once('s')?.0.parse().ok());
    Some(Duration::from_secs(seconds.unwrap_or(0)))
}

async fn stop_all(members: Vec<Elector>) {
    let stops = members.into_iter().map(|member| async move { member.shutdown().await });
    stops.collect::<tokio::task::JoinSet<_>>().join_all().await;
}

/// The founder's peer list lacks the added member, so only the added member can make contact.
#[tokio::test(start_paused = true)]
async fn a_wiped_founder_hears_a_distant_member_before_it_bootstraps() {
    let mut wrong = Vec::new();
    for link in Link::each(LIMIT) {
        for absence in [100, 1_230, 2_360, 4_620].map(ms) {
            let site = Site::new(Link { round_trip: Duration::ZERO, ..link });
            let founder = start(site.builder(1, &[1])).await;
            let added = start(site.builder(2, &[1, 2]).join_existing()).await;
            site.within(2 * SECOND, "a leader", || founder.leadership().is_some()).await;
            founder.add_member(node("m2"), address(2).to_string()).await.expect("it is added");
            founder.shutdown().await;

            site.network.set_round_trip(link.round_trip);
            sleep(absence).await;
            let founder = start(site.builder(1, &[1])).await;
            sleep(5 * SECOND).await;
            if founder.members().len() == 1 {
                wrong.push(format!("{link:?} after {absence:?}"));
            }
            stop_all(vec![founder, added]).await;
        }
    }
    assert!(wrong.is_empty(), "a second cluster: {wrong:#?}");
}

#[tokio::test(start_paused = true)]
async fn near_members_and_probes_do_not_delay_a_first_start() {
    for ports in [&PORTS[..1], &PORTS] {
        let site = Site::new(Link::plain(ms(2)));
        let members = site.start_all(ports).await;
        let mut probe = site.network.sockets(9).connect(address(1)).await.expect("it listens");
        probe.write_all(b"GET /ready HTTP/1.1\r\nhost: m1\r\n\r\n").await.expect("it reads");

        site.within(ms(1_080), "a bootstrap", || has_record(&members[0])).await;
        stop_all(members).await;
    }
}

#[tokio::test(start_paused = true)]
async fn callers_that_never_speak_delay_a_first_start_by_at_most_two_election_timeouts() {
    let site = Site::new(Link::plain(ms(2)));
    let members = site.start_all(&[1]).await;
    let sockets = site.network.sockets(9);
    tokio::spawn(async move {
        let mut silent = Vec::new();
        while let Ok(stream) = sockets.connect(address(1)).await {
            silent.push(stream);
            sleep(ms(300)).await;
        }
    });

    let limit = ms(1_080) + tolerant().election_timeout_min * 2;
    site.within(limit, "a bootstrap", || has_record(&members[0])).await;
}

#[tokio::test(start_paused = true)]
async fn distant_members_connect_keep_their_connections_and_reconnect() {
    connect_and_reconnect([Link::tls(LIMIT)]).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn distant_members_reconnect_on_each_kind_of_link() {
    connect_and_reconnect([ms(150), LIMIT].into_iter().flat_map(Link::each)).await;
}

async fn connect_and_reconnect(links: impl IntoIterator<Item = Link>) {
    for link in links {
        let site = Site::new(link);
        let disks = PORTS.map(|_| BlankDisk::default());
        let boot = |at: usize| start(site.builder(PORTS[at], &PORTS).storage(disks[at].clone()));
        let mut members = vec![boot(0).await, boot(1).await, boot(2).await];
        let follower = (site.settle(&members).await + 1) % 3;
        let dials = site.network.count_dials(10 * SECOND).await;
        assert!(dials.is_empty(), "{link:?}: {dials:?}");

        // Its host is down meanwhile, so that the attempts to reach it hang.
        for absence in [ms(700), ms(4_300), ms(5_900)] {
            members[follower].shutdown().await;
            sleep(link.round_trip).await;
            site.isolate(PORTS[follower], Fault::Dropped);
            sleep(absence).await;
            site.network.heal();

            // Its own connection prompts the leader's, which the next heartbeat uses. A sidecar
            // hides refusals, so the leader's first reconnect may still be waiting.
            members[follower] = boot(follower).await;
            let connections = if link.has_sidecar { 4 } else { 2 };
            let limit = link.connect_time() * connections + link.round_trip + ms(300);
            site.within(limit, "a heartbeat", || members[follower].view().leader.is_some()).await;
            site.settle(&members).await;
        }
        stop_all(members).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_distant_member_joins_moves_and_replaces_its_disk() {
    join_and_move([Link::plain(LIMIT)]).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn a_distant_member_joins_and_moves_on_each_kind_of_link() {
    join_and_move([ms(150), ms(300)].map(Link::plain).into_iter().chain(Link::each(LIMIT))).await;
}

async fn join_and_move(links: impl IntoIterator<Item = Link>) {
    for link in links {
        let site = Site::new(link);
        let mut members = site.start_all(&PORTS).await;
        let leader = members[site.settle(&members).await].clone();
        let term = leader.view().term;

        let joiner = || site.builder(4, &[1, 2, 3, 4]).join_existing();
        members.push(start(joiner()).await);
        let added = leader.add_member(node("m4"), address(4).to_string()).await;
        added.unwrap_or_else(|error| panic!("{link:?}: {error}"));
        site.settle(&members).await;

        // It comes back at another address, with an empty disk.
        members[3].shutdown().await;
        members[3] = start(joiner().listen(address(5).to_string())).await;
        let moved = leader.add_member(node("m4"), address(5).to_string()).await;
        moved.unwrap_or_else(|error| panic!("{link:?}: {error}"));
        site.settle(&members).await;

        assert_eq!(leader.view().term, term, "{link:?}");
        stop_all(members).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_start_a_transfer_and_a_planned_stop_take_one_term_each() {
    let mut wrong = Vec::new();
    for ports in [&PORTS[..], &[1, 2, 3, 4, 5]] {
        for round_trip in [150, 300, 500].map(ms) {
            let site = Site::new(Link::plain(round_trip));
            let mut members = site.start_all(ports).await;
            let first = site.settle(&members).await;
            let mut terms = vec![members[first].view().term.0];

            let transfer = members[first].transfer_to(None).await;
            let second = site.settle(&members).await;
            terms.push(members[second].view().term.0);

            // The successor need not wait for the lease to expire.
            sleep(2 * SECOND).await;
            let began = Instant::now();
            members.remove(second).shutdown().await;
            let third = site.settle(&members).await;
            let handover = began.elapsed();
            terms.push(members[third].view().term.0);

            let began = Instant::now();
            stop_all(members).await;
            let stop = began.elapsed();

            let is_prompt = handover < ms(200) + round_trip * 3 && stop < ms(400) + round_trip;
            let outcome = format!(
                "{ports:?} at {round_trip:?}: terms {terms:?}, handover {handover:?}, stop of all {stop:?}, {transfer:?}"
            );
            if terms != [1, 2, 3] || transfer.is_err() || !is_prompt {
                wrong.push(outcome);
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The reconnect, the pre-vote and the vote take a round trip each.
#[tokio::test(start_paused = true)]
async fn an_early_election_needs_no_second_round() {
    for round_trip in [150, 500].map(ms) {
        let site = Site::new(Link::plain(round_trip));
        let mut members = Vec::new();
        for port in PORTS {
            members.push(start(site.builder(port, &PORTS).early_election()).await);
        }
        let lost = site.settle(&members).await;
        sleep(2 * SECOND).await;

        let _former = members.remove(lost);
        site.isolate(PORTS[lost], Fault::Refused);
        let is_elected = || members.iter().any(|it| it.view().role == Role::Leader);
        site.within(round_trip * 3 + ms(50), "a successor", is_elected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn members_beyond_the_limit_advise_a_tolerance_that_works_and_survives_a_pause() {
    for round_trip in [ms(1_800), ms(3_000)] {
        let mut site = Site::new(Link { has_tls: true, ..Link::plain(round_trip) });
        let members = site.start_all(&PORTS).await;
        site.within(30 * SECOND, "too_far", || members.iter().all(|it| advice(it).is_some())).await;
        site.tolerance = advice(&members[0]).expect("it has just been reported");
        stop_all(members).await;

        let members = site.start_all(&PORTS).await;
        let before = members[site.settle(&members).await].leadership().expect("it leads");

        site.network.pause(TOLERANCE).await;
        sleep(site.tolerance * 2).await;

        assert!(before.is_valid(), "{round_trip:?} with a tolerance of {:?}", site.tolerance);
        assert!(members.iter().all(|member| member.conditions().is_empty()));
        stop_all(members).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_survivors_of_a_leader_say_that_they_are_too_far_to_elect_another() {
    let site = Site::new(Link::plain(ms(2)));
    let mut members = site.start_all(&PORTS).await;
    let lost = site.settle(&members).await;
    let _former = members.remove(lost);

    site.isolate(PORTS[lost], Fault::Dropped);
    site.network.set_round_trip(ms(1_800));
    site.within(30 * SECOND, "too_far", || members.iter().all(|it| advice(it).is_some())).await;

    site.network.set_round_trip(ms(2));
    site.settle(&members).await;
    assert!(members.iter().all(|member| advice(member).is_none()));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_works_beyond_the_limit_stays_healthy() {
    for round_trip in [ms(600), ms(1_000)] {
        let site = Site::new(Link::plain(round_trip));
        let members = site.start_all(&PORTS).await;
        site.settle(&members).await;

        for _ in 0..60 {
            for member in &members {
                assert_eq!(member.conditions(), [], "{round_trip:?}");
                assert!(member.readiness().is_ready(), "{round_trip:?}");
            }
            sleep(ms(250)).await;
        }
        stop_all(members).await;
    }
}

/// A first round may time out before the distance is known, although every member answers.
#[tokio::test(start_paused = true)]
async fn a_distant_first_start_reports_no_lost_quorum() {
    start_without_a_lost_quorum([Link::plain(ms(150)), Link::tls(LIMIT)]).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn a_first_start_reports_no_lost_quorum_on_any_kind_of_link() {
    start_without_a_lost_quorum(
        [ms(150), ms(300), ms(400), LIMIT].into_iter().flat_map(Link::each),
    )
    .await;
}

async fn start_without_a_lost_quorum(links: impl IntoIterator<Item = Link>) {
    for link in links {
        let site = Site::new(link);
        let members = site.start_all(&PORTS).await;

        let is_elected = || {
            let mut conditions = members.iter().flat_map(Elector::conditions);
            assert!(conditions.all(|it| it.kind != ConditionKind::NoQuorum), "{link:?}");
            leader(&members).is_some()
        };
        site.within(site.tolerance * 10, "a leader", is_elected).await;
        stop_all(members).await;
    }
}
