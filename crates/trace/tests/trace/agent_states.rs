//! The states of agents in the journals of real members.

use std::time::Duration;

use hustings::Leadership;
use hustings::observer::journal::Journal;
use hustings::testing::TestCluster;
use hustings_trace::internal::explain::{
    Histories, History, ImpasseKind, Moment, impasses, states,
};
use hustings_trace::{Reader, Role};
use tokio::time::sleep;

use super::incidents::whole;

const MINUTE: Duration = Duration::from_mins(1);

fn read(text: &[u8], since: Option<Moment>) -> History {
    let mut histories = Histories::default();
    histories.set_window(since, None);
    Reader::new().read("journal", text, &mut |read| histories.add(read.expect("a record")));
    histories.finish().remove(0)
}

#[tokio::test(start_paused = true)]
async fn a_journal_shows_a_deadlock_for_as_long_as_it_lasts() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("journal");
    let journal = Journal::create(&path).expect("it opens");
    let observer = journal.clone();
    let cluster = TestCluster::builder(3).configure(move |_, builder| {
        builder.tolerate_pauses(Duration::from_secs(2)).observer(observer.clone())
    });
    let cluster = cluster.start(|lead: Leadership| async move {
        while lead.sleep(MINUTE).await.is_ok() {}
        Ok(())
    });
    let cluster = cluster.await.expect("it starts");
    cluster.leader().await;

    let members = cluster.members();
    for (member, other) in [(&members[0], &members[1]), (&members[1], &members[0])] {
        let status = format!("waiting queue=1 done=3 for={other}");
        cluster.elector(member).set_status(status).expect("it is short");
    }
    sleep(3 * MINUTE).await;
    cluster.elector(&members[0]).set_status("").expect("it is short");
    sleep(MINUTE / 4).await;
    journal.flush().expect("it is written");

    let text = std::fs::read(path).expect("a file");
    let end = read(&text, None).span().1;
    for since in [None, Some(end.before(2 * MINUTE))] {
        let history = read(&text, since);
        let found = impasses(&history, end.before(MINUTE / 2));
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.kind)), [ImpasseKind::Deadlock]);
        assert_eq!(impasses(&history, end), []);
    }
}

/// Workers publish more often than members, so the newest span is usually a worker's.
#[test]
fn a_role_holds_until_the_next_sign_of_life_is_due() {
    let (history, _) = whole("cut_leader.spans");
    let leaders = |seconds| {
        let all = states(&history, history.span().1.after(Duration::from_secs(seconds)));
        all.iter().filter(|state| state.role == Some(Role::Leader)).count()
    };
    assert_eq!([leaders(4), leaders(30)], [1, 0]);
}
