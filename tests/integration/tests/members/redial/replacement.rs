//! Connections and handshakes that are slow, and their twins that are dead.

use tokio::time::Instant;

use super::*;

/// Starts a member that does not lead, so that no lease is at stake.
async fn lone_member(network: &Network) -> Elector {
    start(builder(network, 1, &PORTS).tolerate_pauses(TOLERANCE)).await
}

#[tokio::test(start_paused = true)]
async fn a_slow_handshake_is_not_repeated() {
    let network = Network::default();
    network.cut((2, 1), Fault::Dropped);
    let _peer = start(builder(&network, 2, &PORTS).tolerate_pauses(TOLERANCE)).await;

    let started = async { tokio::join!(lone_member(&network), network.pause(ms(900))) };
    let (dials, _member) = tokio::join!(network.count_dials(3 * SECOND), started);

    assert_eq!(dials[&(1, 2)], 1);
}

#[tokio::test(start_paused = true)]
async fn a_handshake_that_hangs_behind_a_proxy_is_repeated_within_a_second() {
    let network = Network::default();
    let _listener = network.sockets(2).listen("", 2).await.expect("it listens");
    network.cut((1, 2), Fault::Silent);

    let (dials, _member) = tokio::join!(network.count_dials(ms(3_100)), lone_member(&network));

    assert_eq!(dials[&(1, 2)], 4);
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_is_later_than_its_deadline_renews_the_lease() {
    for is_grpc_only in [false, true] {
        let network = Network::default();
        network.set_grpc_only(is_grpc_only);
        let set_up = |it: ElectorBuilder| it.tolerate_pauses(10 * SECOND);
        let cluster = DialCluster::start_on(network, set_up).await;
        let before = cluster.leader();

        cluster.network.set_round_trip(4 * SECOND);
        sleep(30 * SECOND).await;

        assert_eq!(cluster.leader(), before, "gRPC only: {is_grpc_only}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_connection_is_given_up_after_a_lease() {
    let cluster = DialCluster::start(tolerant()).await;
    let [leader, follower, _] = cluster.roles();
    sleep(SECOND).await;

    cluster.network.cut((leader, follower), Fault::Dropped);
    let began = Instant::now();
    while cluster.connection(leader, follower).await.as_deref() == Some("open") {
        assert!(began.elapsed() < tolerant().promise + ms(300), "it is still open");
        sleep(ms(10)).await;
    }

    assert!(began.elapsed() >= TOLERANCE, "given up after {:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn only_a_peer_that_has_never_answered_gets_a_hint_about_its_port() {
    for has_answered in [false, true] {
        let network = Network::default();
        let _peer = start(builder(&network, 2, &PORTS).tolerate_pauses(TOLERANCE)).await;
        if !has_answered {
            network.cut((1, 2), Fault::Closed);
        }
        let member = lone_member(&network).await;
        sleep(SECOND).await;

        network.cut((1, 2), Fault::Closed);
        sleep(20 * SECOND).await;

        let conditions = format!("{:?}", member.conditions());
        assert!(conditions.contains("without a handshake"), "{conditions}");
        assert_eq!(conditions.contains("hustings port"), !has_answered, "{conditions}");
    }
}
