//! Admin commands over TLS.

use std::fs::File;

use hustings::internal::Order;
use hustings::internal::grpc::{Security, status};
use hustings::types::GroupId;

use super::{NAMES, Places, leader};
use crate::support::authority::Authority;
use crate::support::process;
use crate::support::waiting::{PATIENCE, patiently, until};

#[tokio::test]
async fn a_command_is_logged_with_its_operator_and_group_and_names_ignore_case() {
    if process::passed_in_child() {
        return;
    }
    let (authority, places) = (Authority::new(), Places::new());
    let disk = tempfile::tempdir().expect("a directory");
    let log = disk.path().join("log");
    tracing_subscriber::fmt().json().with_writer(File::create(&log).expect("a file")).init();
    let mut electors = Vec::new();
    for (name, certified) in NAMES.into_iter().zip(["A", "B.Planner.SVC", "c"]) {
        let tls = authority.tls(&[certified]).domain("planner.svc").operators(["ann", "bob"]);
        let builder = places.builder(name, disk.path(), Some(tls)).group("billing");
        electors.push(builder.start().await.expect("it starts"));
    }
    leader(&electors.iter().collect::<Vec<_>>()).await;
    let billing = GroupId::new("billing").expect("a name");
    for (certified, group) in [("Bob", Some(&billing)), ("ann", None)] {
        let operator = Security::Tls(authority.tls(&["laptop", certified]));
        let done =
            status::order(&places.of("a"), group, &operator, &Order::Campaign, PATIENCE).await;
        done.expect("it is an operator");
        let name = certified.to_lowercase();
        let fields = format!(r#""operator":"{name}","group":"billing","order":"Campaign""#);
        until(&fields, || std::fs::read_to_string(&log).expect("the log").contains(&fields)).await;
    }
    for elector in &electors {
        patiently(elector.shutdown()).await;
    }
}

/// The member has a thread of its own, so its close races with the operator's first write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_operator_learns_that_its_certificate_is_at_fault() {
    let (authority, places) = (Authority::new(), Places::new());
    let disk = tempfile::tempdir().expect("a directory");
    let builder = places.builder("a", disk.path(), Some(authority.tls(&["a"]).operators(["ops"])));
    let elector = builder.start().await.expect("it starts");

    let foreign = Authority::new().tls_trusting(&authority, &["ops"]);
    for tls in [authority.expired(&["ops"]), foreign].into_iter().cycle().take(60) {
        let (address, operator) = (places.of("a"), Security::Tls(tls));
        let asked = status::ask(&address, None, &operator, PATIENCE).await.map(drop);
        let ordered = status::order(&address, None, &operator, &Order::Campaign, PATIENCE).await;

        let errors =
            [asked.expect_err("refused").to_string(), ordered.expect_err("refused").to_string()];
        assert!(errors.iter().all(|it| it.contains("it refuses the certificate")), "{errors:?}");
    }
    patiently(elector.shutdown()).await;
}
