//! A broken link between two followers, which carries no heartbeats, and its healthy twins.

use hustings::elector::{Condition, ConditionKind};
use hustings::observer::journal::Journal;
use hustings_trace::internal::explain::{History, Wanted, review};

use super::*;

impl DialCluster {
    /// Returns the ports of the leader and of its two followers.
    pub(super) fn roles(&self) -> [u16; 3] {
        let (leader, _) = self.leader().expect("a leader");
        [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
    }

    fn member(&self, port: u16) -> &Elector {
        &self.members[usize::from(port) - 1]
    }

    fn ticket(&self) -> Option<Condition> {
        let mut conditions = self.members.iter().flat_map(Elector::conditions);
        conditions.find(|it| it.kind == ConditionKind::FollowersDisconnected)
    }

    pub(super) async fn connection(&self, from: u16, to: u16) -> Option<String> {
        let status = self.member(from).status().await;
        status.member(&node(&format!("m{to}"))).expect("a member").connection.clone()
    }

    async fn assert_no_ticket_for(&self, seconds: u32) {
        for _ in 0..seconds {
            assert_eq!(self.ticket(), None);
            sleep(SECOND).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lasting_break_is_a_ticket_within_a_minute_and_moves_nothing() {
    for (fault, is_one_way) in
        [(Fault::Refused, false), (Fault::Dropped, false), (Fault::Silent, true)]
    {
        let cluster = DialCluster::start(tolerant()).await;
        sleep(5 * SECOND).await;
        let ([leader, one, other], led) = (cluster.roles(), cluster.leader());
        cluster.member(one).set_status("warming up").expect("it is short");
        assert_eq!(cluster.connection(one, other).await.as_deref(), Some("open"));

        cluster.network.cut((one, other), fault);
        if !is_one_way {
            cluster.network.cut((other, one), fault);
        }
        cluster.assert_no_ticket_for(29).await;
        sleep(31 * SECOND).await;

        let ticket = cluster.ticket().unwrap_or_else(|| panic!("no ticket for {fault:?}"));
        assert!(ticket.to_string().contains(&format!("m{one} to m{other}: ")), "{ticket}");
        assert_eq!(ticket.blocks_rollout, !is_one_way, "{ticket}");
        assert_eq!(cluster.connection(one, other).await.as_deref(), Some("lost"));
        assert!(cluster.leader() == led && cluster.members.iter().all(|it| it.readiness().ready));

        let status = cluster.member(leader).status().await;
        let says = Vec::from_iter(status.members.iter().filter_map(|it| it.says.as_deref()));
        assert_eq!(says, ["warming up"]);

        cluster.network.heal();
        sleep(10 * SECOND).await;
        assert_eq!(cluster.ticket(), None, "{fault:?}");
        cluster.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn why_names_both_followers_during_the_break_and_after_it() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let journal = Journal::create(file.path()).expect("a journal");
    let why = || {
        journal.flush().expect("it is written");
        let histories = History::read(file.path()).expect("records");
        review(&histories[0], Wanted::Newest).expect("a review").brief()
    };
    let cluster =
        DialCluster::start_with(|it| it.timing(tolerant()).observer(journal.clone())).await;
    sleep(5 * SECOND).await;
    let [_, one, other] = cluster.roles();

    cluster.network.cut((one, other), Fault::Refused);
    sleep(60 * SECOND).await;
    let during = why();
    cluster.network.heal();
    sleep(20 * SECOND).await;
    let after = why();

    let link = format!("is broken (m{one} to m{other}: ");
    assert!(
        during.contains("followers_disconnected (ticket)") && during.contains(", spare 1"),
        "{during}"
    );
    assert!(during.contains(&link) && after.contains(&link), "{during}\n{after}");
    assert!(!after.contains("(ticket)") && after.contains("spare 1"), "{after}");
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_away_and_returns_is_no_broken_link() {
    for fault in [Fault::Refused, Fault::Dropped] {
        let cluster = DialCluster::start(tolerant()).await;
        let [_, away, other] = cluster.roles();
        cluster.assert_no_ticket_for(60).await;

        cluster.isolate(away, fault);
        cluster.assert_no_ticket_for(70).await;

        // The other follower finds it 20 s later than the leader, as with a cached DNS answer.
        cluster.network.heal();
        cluster.network.cut((other, away), fault);
        cluster.assert_no_ticket_for(20).await;
        cluster.network.heal();
        cluster.assert_no_ticket_for(40).await;
        cluster.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_is_out_of_contact_as_soon_as_its_connection_is_lost() {
    let cluster = DialCluster::start(tolerant()).await;
    sleep(SECOND).await;
    let [leader, lost, _] = cluster.roles();

    cluster.isolate(lost, Fault::Refused);
    sleep(ms(100)).await;

    let state = cluster.member(leader).collective_state().await.expect("it runs");
    let lost = state.member(&node(&format!("m{lost}"))).expect("a member");
    assert_eq!(lost.in_contact, Some(false));
}
