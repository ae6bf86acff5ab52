//! An embedded member records why it stops or cannot start, in its journal and as a span.

use std::fs;
use std::future::{pending, ready};
use std::net::TcpListener;

use hustings::internal::{ApplicationEvent, ElectorInternals};
use hustings::telemetry::Spans;
use hustings::{Elector, ElectorBuilder, GiveUp};
use hustings_trace::{Fact, Reader};
use tempfile::TempDir;

use super::stage::{Exported, text};
use crate::support::ports;
use crate::support::waiting::until;

struct Member {
    directory: TempDir,
    address: String,
    exported: Exported,
}

impl Member {
    fn new() -> Member {
        let directory = TempDir::new().unwrap();
        Member { directory, address: ports::free(), exported: Exported::default() }
    }

    fn builder(&self) -> ElectorBuilder {
        Elector::builder()
            .cluster("shop")
            .node("a")
            .peers([("a", self.address.as_str())])
            .expect_members(1)
            .listen(&self.address)
            .data_dir(self.directory.path().join("data"))
            .journal(self.directory.path().join("journal"))
            .telemetry(Spans::builder().provider(self.exported.provider()).build())
    }

    async fn start(&self) -> Elector {
        self.builder().start().await.unwrap()
    }

    /// The reasons and texts of the stops and failed starts in the journal.
    fn journal(&self) -> (Vec<String>, Vec<String>) {
        let mut found = Vec::new();
        Reader::new().read_file(self.directory.path().join("journal"), &mut |read| {
            let Ok(record) = read else { return };
            assert_eq!((&*record.who.cluster, &*record.who.group), ("shop", "main"));
            match record.fact {
                Fact::Stopping { reason, detail, .. } => {
                    found.push((record.local, reason, detail.unwrap_or_default()));
                }
                Fact::StartFailed { reason, error, .. } => {
                    found.push((record.local, reason, error));
                }
                _ => {}
            }
        });

        // The reader holds back the records from before the bootstrap.
        found.sort();
        found.into_iter().map(|(_, reason, text)| (reason.to_string(), text.to_string())).unzip()
    }

    fn spans(&self, name: &str, key: &str) -> Vec<String> {
        self.exported.named(name).iter().map(|span| text(span, key)).collect()
    }
}

#[tokio::test]
pub(crate) async fn each_stop_has_one_reason() {
    let member = Member::new();

    member.start().await.while_leader_until(ready(()), |_| pending()).await.unwrap();
    member.start().await.while_leader_until(pending::<()>(), async |_| Ok(())).await.unwrap();
    let give_up = async |_| Err(GiveUp::new("no licence").into());
    member.start().await.while_leader_until(pending::<()>(), give_up).await.unwrap_err();
    drop(member.start().await);

    let spans = || member.spans("raft.member.stopping", "raft.stop.reason");
    until("the last stop", || member.journal().0.len() >= 4 && spans().len() >= 4).await;
    let (reasons, texts) = member.journal();
    assert_eq!(reasons, ["shutdown", "work_ended", "work_failed", "dropped"]);
    assert_eq!(spans(), reasons);
    assert!(texts[2].contains("no licence"), "{texts:?}");
}

#[tokio::test]
pub(crate) async fn failed_starts_are_recorded_under_the_stored_names() {
    let member = Member::new();
    member.start().await.shutdown().await;

    let port = TcpListener::bind(&member.address).unwrap();
    member.builder().start().await.unwrap_err();
    member.builder().start().await.unwrap_err();
    drop(port);
    member.builder().cluster("renamed").start().await.unwrap_err();
    for file in fs::read_dir(member.directory.path().join("data")).unwrap() {
        fs::write(file.unwrap().path(), "damaged").unwrap();
    }
    member.builder().start_groups(["main"]).await.unwrap_err();

    let (reasons, texts) = member.journal();
    assert_eq!(reasons, ["shutdown", "transport", "settings", "storage"], "a repeat is omitted");
    assert!(texts[1].contains(&member.address), "{texts:?}");
    let spans = member.spans("raft.member.start_failed", "raft.start.reason");
    assert_eq!(spans, ["transport", "transport", "settings", "storage"]);
}

#[tokio::test]
async fn a_failed_start_leaves_the_journal_of_a_live_member_alone() {
    let member = Member::new();
    let live = member.start().await;

    member.builder().expect_members(3).start().await.unwrap_err();
    member.builder().volatile().start().await.unwrap_err();
    live.shutdown().await;

    assert_eq!(member.journal().0, ["shutdown"]);
    assert_eq!(
        member.spans("raft.member.start_failed", "raft.start.reason"),
        ["settings", "transport"]
    );
}

#[tokio::test]
pub(crate) async fn a_lost_socket_is_the_cause_of_absent_work() {
    let member = Member::new();
    let elector = member.start().await;

    elector.report_application(ApplicationEvent::SocketOpened);
    elector.report_application(ApplicationEvent::SocketLost);

    let is_absence = |span: &_| text(span, "raft.condition.kind") == "work_absent";
    let absence = || member.exported.named("raft.condition").into_iter().find(is_absence);
    assert_eq!(text(&until("the condition", absence).await, "raft.condition.cause"), "socket_lost");
    elector.shutdown().await;
}
