//! Members that know each other by name, while DNS is slow and their addresses change.

use std::collections::BTreeMap;
use std::time::Duration;

use hustings::config::Timing;
use hustings::elector::{Elector, ElectorBuilder};
use tokio::time::{Instant, sleep};

use super::network::{Fault, Network};
use super::{ACCEPT, BlankDisk, PORTS, SECOND, TOLERANCE, machine, ms, start, tolerant};
use crate::support::authority::Authority;
use crate::support::bench::node;
use crate::support::waiting::until;

const NEVER: Duration = Duration::from_hours(1);
const SPARE_PORT: u16 = 9;

#[derive(Debug, Clone, Copy)]
struct Case {
    /// How long each DNS lookup takes.
    lookup: Duration,
    has_tls: bool,
}

impl Case {
    const PLAIN: Case = Case { lookup: Duration::ZERO, has_tls: false };

    fn all() -> impl Iterator<Item = Case> {
        let cases = [(0, false), (140, false), (600, true), (5_000, false), (5_000, true)];
        cases.into_iter().map(|(millis, has_tls)| Case { lookup: ms(millis), has_tls })
    }

    /// The promised time from the change of a name until its member is reached.
    fn bound(self) -> Duration {
        2 * self.lookup + 2 * SECOND
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn a_follower_that_moved_is_reached_within_the_bound() {
    for case in Case::all() {
        let mut site = Site::settled(case, tolerant()).await;
        let [follower, _] = site.followers();
        let moves =
            [Fault::Refused, Fault::Dropped].map(|fault| [(fault, ms(0)), (fault, ms(6_300))]);

        for ((fault, lag), port) in moves.concat().into_iter().zip(SPARE_PORT..) {
            site.relocate(follower, port, fault).await;
            sleep(lag).await;
            site.publish();
            assert!(site.settles_within(case.bound()).await, "{case:?}, {fault:?}, after {lag:?}");
        }
        site.stop_all().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_tolerance_does_not_delay_leaving_a_silent_address() {
    let timing = Timing::tolerating(10 * SECOND).expect("in range");
    let mut site = Site::settled(Case::PLAIN, timing).await;
    site.relocate(site.followers()[0], SPARE_PORT, Fault::Dropped).await;
    site.publish();
    assert!(site.settles_within(Case::PLAIN.bound()).await);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn a_first_start_finds_names_that_appear_late() {
    for case in Case::all() {
        let mut site = Site::new(case, tolerant());
        site.start_all(PORTS).await;
        sleep(5 * SECOND).await;

        site.publish();
        assert!(site.settles_within(case.bound()).await, "{case:?}");
        site.stop_all().await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn members_that_exchange_addresses_find_each_other() {
    for case in Case::all() {
        let mut site = Site::settled(case, tolerant()).await;
        for (ports, lag) in [([2, 3, 1], ms(3_000)), ([3, 1, 2], ms(12_400))] {
            site.stop_all().await;
            site.start_all(ports).await;
            sleep(lag).await;

            site.publish();
            assert!(site.settles_within(case.bound()).await, "{case:?}, after {lag:?}");
        }
        site.stop_all().await;
    }
}

/// Followers send each other no requests, so none reveals that their idle connection leads to the
/// wrong member.
#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn followers_that_exchanged_addresses_fail_over_without_a_lookup() {
    for case in Case::all() {
        let mut site = Site::settled(case, tolerant()).await;
        let [a, b] = site.followers();
        site.stop(a).await;
        site.stop(b).await;
        site.start(a, b).await;
        site.start(b, a).await;
        sleep(ms(100)).await;
        site.publish();
        assert!(site.settles_within(case.bound() + TOLERANCE).await, "{case:?}");

        sleep(case.bound()).await;
        site.network.set_lookup_times(&[NEVER]);
        let leader = site.leader();
        site.isolate(leader, Fault::Dropped);
        site.stop(leader).await;
        assert!(site.settles_within(2 * TOLERANCE).await, "{case:?}: no successor");
        site.stop_all().await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn a_follower_leaves_its_idle_connection_to_a_host_that_vanished() {
    for case in Case::all() {
        let mut site = Site::settled(case, tolerant()).await;
        let [moved, other] = site.followers();
        // Waits out the period in which a new connection's DNS name is checked anyway.
        sleep(70 * SECOND).await;

        site.relocate(moved, SPARE_PORT, Fault::Dropped).await;
        site.publish();
        sleep(case.bound()).await;

        site.network.set_lookup_times(&[NEVER]);
        let successor = node(&format!("m{other}"));
        let transfer = site.members[&site.leader()].transfer_to(Some(successor.clone()));
        transfer.await.expect("two votes are enough");
        sleep(ms(300)).await;
        assert_eq!(site.members[&moved].view().leader, Some(successor), "{case:?}");
        site.stop_all().await;
    }
}

#[tokio::test(start_paused = true)]
async fn answers_may_be_lost_or_arrive_out_of_order() {
    for times in [[ms(5_000), ms(300), ms(2_500)], [NEVER, ms(700), ms(700)]] {
        let case = Case { lookup: ms(5_000), ..Case::PLAIN };
        let mut site = Site::settled(case, tolerant()).await;
        site.network.set_lookup_times(&times);
        site.relocate(site.followers()[0], SPARE_PORT, Fault::Refused).await;
        sleep(3 * SECOND).await;

        site.publish();
        assert!(site.settles_within(case.bound()).await, "{times:?}");
        site.stop_all().await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn an_absent_member_costs_about_one_dial_and_one_lookup_a_second() {
    for (lookup, lookups_max) in [(ms(0), 26), (ms(600), 26), (ms(5_000), 26), (NEVER, 4)] {
        let mut site = Site::settled(Case::PLAIN, tolerant()).await;
        sleep(70 * SECOND).await;
        assert_eq!(site.network.count_lookups(70 * SECOND).await, 0, "all are connected");

        site.network.set_lookup_times(&[lookup]);
        site.stop(site.followers()[0]).await;
        sleep(5 * SECOND).await;
        let span = 10 * SECOND;
        let (dials, lookups) =
            tokio::join!(site.network.count_dials(span), site.network.count_lookups(span));

        assert!(dials.values().all(|count| (9..=13).contains(count)), "{lookup:?}: {dials:?}");
        assert!((2..=lookups_max).contains(&lookups), "{lookup:?}: {lookups} by two members");
        site.stop_all().await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/faults runs it"]
async fn a_leader_reconnects_within_60_ms_of_its_proxy_whatever_dns_does() {
    let faults = [Fault::Refused, Fault::Closed, Fault::Answered(ACCEPT, Duration::ZERO)];
    for (lookup, has_tls) in [(ms(0), false), (NEVER, false), (ms(600), true)] {
        let mut site = Site::settled(Case { has_tls, ..Case::PLAIN }, tolerant()).await;
        site.network.set_lookup_times(&[lookup]);
        let leader = site.leader();
        let term = site.members[&leader].view().term;

        for fault in faults {
            for outage in [ms(5), ms(30), ms(70), ms(310), ms(1_130), TOLERANCE] {
                sleep(SECOND).await;
                site.followers().into_iter().for_each(|to| site.network.cut((leader, to), fault));
                sleep(outage).await;
                site.network.heal();

                // Timers round up to a millisecond.
                sleep(ms(61)).await;
                let dials = site.network.count_dials(SECOND).await;
                let case = format!("{fault:?} for {outage:?}, lookups of {lookup:?}");
                assert!(dials.is_empty(), "{case}: still dialling {dials:?}");
                assert_eq!(site.members[&site.leader()].view().term, term, "{case}");
            }
        }
        site.stop_all().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_is_moved_to_a_slow_name_unless_it_still_runs() {
    for timing in [Timing::default(), tolerant()] {
        let mut site = Site::settled(Case::PLAIN, timing).await;
        let leader = site.members[&site.leader()].clone();
        let [follower, _] = site.followers();
        let relocate = || leader.add_member(node(&format!("m{follower}")), "spare.test:7300");
        site.network.set_name("spare.test", SPARE_PORT);
        site.network.set_lookup_times(&[5 * SECOND]);

        let twin = start(site.builder(follower, SPARE_PORT).storage(BlankDisk::default())).await;
        let error = relocate().await.expect_err("a second process");
        assert!(error.to_string().contains("still runs"), "{error}");
        twin.shutdown().await;

        site.relocate(follower, SPARE_PORT, Fault::Refused).await;
        relocate().await.expect("it is moved");
        assert!(site.settles_within(7 * SECOND).await);
        site.stop_all().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_with_a_slow_name_is_added() {
    // With the default timing, an attempt ends after 3 s, before the lookup does.
    for (timing, timeouts) in [(tolerant(), 0), (Timing::default(), 1)] {
        let mut site = Site::settled(Case::PLAIN, timing).await;
        site.network.set_name("m4.test", 4);
        site.network.set_lookup_times(&[5 * SECOND]);
        let newcomer = site.builder(4, 4).storage(BlankDisk::default()).join_existing();
        let _newcomer = start(newcomer).await;

        let leader = &site.members[&site.leader()];
        for _ in 0..timeouts {
            leader.add_member(node("m4"), "m4.test:7300").await.expect_err("no address yet");
        }
        leader.add_member(node("m4"), "m4.test:7300").await.expect("it is added");
        site.stop_all().await;
    }
}

/// A cluster of numbered members. Each member's first port is its number, and it keeps its disk
/// when it moves to another port.
struct Site {
    network: Network,
    timing: Timing,
    authority: Option<Authority>,
    members: BTreeMap<u16, Elector>,
    ports: BTreeMap<u16, u16>,
    disks: BTreeMap<u16, BlankDisk>,
}

impl Site {
    fn new(case: Case, timing: Timing) -> Site {
        let network = Network::default();
        network.set_lookup_times(&[case.lookup]);
        Site {
            network,
            timing,
            authority: case.has_tls.then(Authority::new),
            members: BTreeMap::new(),
            ports: BTreeMap::new(),
            disks: BTreeMap::new(),
        }
    }

    async fn settled(case: Case, timing: Timing) -> Site {
        let mut site = Site::new(Case { lookup: Duration::ZERO, ..case }, timing);
        site.start_all(PORTS).await;
        site.publish();
        until("a leader", || site.is_settled()).await;
        site.network.set_lookup_times(&[case.lookup]);
        site
    }

    fn builder(&self, member: u16, port: u16) -> ElectorBuilder {
        let peers =
            (1..=member.max(3)).map(|peer| (format!("m{peer}"), format!("m{peer}.test:7300")));
        let name = format!("m{member}");
        let builder =
            machine(&self.network, port).node(&name).peers(peers).timing(self.timing.clone());
        match &self.authority {
            Some(authority) => builder.tls(authority.tls(&[&name])),
            None => builder.insecure(),
        }
    }

    async fn start(&mut self, member: u16, port: u16) {
        let disk = self.disks.entry(member).or_default().clone();
        let elector = start(self.builder(member, port).storage(disk)).await;
        self.members.insert(member, elector);
        self.ports.insert(member, port);
    }

    async fn start_all(&mut self, ports: [u16; 3]) {
        for (member, port) in (1..).zip(ports) {
            self.start(member, port).await;
        }
    }

    async fn stop(&mut self, member: u16) {
        self.members.remove(&member).expect("it runs").shutdown().await;
    }

    async fn stop_all(&mut self) {
        while let Some((_, member)) = self.members.pop_first() {
            member.shutdown().await;
        }
    }

    /// Restarts a member at another port, and leaves `fault` at the former. DNS is not updated.
    async fn relocate(&mut self, member: u16, port: u16, fault: Fault) {
        self.isolate(member, fault);
        self.stop(member).await;
        self.start(member, port).await;
    }

    fn isolate(&self, member: u16, fault: Fault) {
        for &other in self.ports.values() {
            self.network.cut((self.ports[&member], other), fault);
            self.network.cut((other, self.ports[&member]), fault);
        }
    }

    /// Updates DNS, so that each member's name resolves to its current port.
    fn publish(&self) {
        for (member, port) in &self.ports {
            self.network.set_name(&format!("m{member}.test"), *port);
        }
    }

    fn leader(&self) -> u16 {
        let leader = self.members.iter().find(|(_, member)| member.leadership().is_some());
        *leader.expect("a leader").0
    }

    fn followers(&self) -> [u16; 2] {
        [0, 1].map(|offset| (self.leader() + offset) % 3 + 1)
    }

    fn is_settled(&self) -> bool {
        self.members.values().any(|member| member.leadership().is_some())
            && self.members.values().all(|member| member.view().leader.is_some())
    }

    async fn settles_within(&self, limit: Duration) -> bool {
        let began = Instant::now();
        while !self.is_settled() && began.elapsed() < limit {
            sleep(ms(20)).await;
        }
        self.is_settled()
    }
}
