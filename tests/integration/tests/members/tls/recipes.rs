//! Runs the manual's `openssl` commands, and starts members with the certificates that they make.

use std::fs;
use std::path::Path;
use std::process::Command;

use hustings::elector::Elector;
use hustings::internal::Order;
use hustings::internal::grpc::{Security, status};
use hustings::transport::grpc::Tls;

use super::{Places, leader};
use crate::support::waiting::{PATIENCE, patiently};
use crate::support::{ports, process};

const GUIDE: &str = "guide/7-deploy.md";

#[tokio::test]
#[ignore = "needs openssl"]
async fn the_shared_certificate_serves_the_members_and_the_operator() {
    let [made, other] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    run(GUIDE, "Create certificates", made.path());
    run(GUIDE, "Watch the deployed members", made.path());
    run(GUIDE, "Create certificates", other.path());
    let shared = || load(&made.path().join("tls"));

    let members = ["n1", "n2", "n3"].map(|name| (name, shared()));
    let (address, electors) = form(&members, made.path()).await;
    assert!(may_command(&address, shared()).await);

    let prometheus = load(&made.path().join("prometheus"));
    assert!(may_read(&address, prometheus.clone()).await);
    assert!(!may_command(&address, prometheus).await);

    assert!(!may_read(&address, load(&other.path().join("tls"))).await);
    stop(&electors).await;
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn a_renewed_shared_certificate_adds_a_name_and_works_beside_the_old_one() {
    let made = tempfile::tempdir().expect("a directory");
    let shared = || load(&made.path().join("tls"));
    run(GUIDE, "Create certificates", made.path());
    let mut members = Vec::from(["n1", "n2", "n3"].map(|name| (name, shared())));

    run("security.md", "Renew the shared certificate", made.path());
    members.push(("n4", shared()));
    let (address, electors) = form(&members, made.path()).await;
    assert!(may_command(&address, shared()).await);
    stop(&electors).await;
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn the_secret_for_kubernetes_names_the_first_and_the_last_pods_and_the_operator() {
    let made = tempfile::tempdir().expect("a directory");
    run("kubernetes.md", "Deploy", made.path());
    let shared = || load(&made.path().join("tls"));

    let members = ["planner-0", "planner-1", "planner-5"].map(|name| (name, shared()));
    let (address, electors) = form(&members, made.path()).await;
    assert!(may_command(&address, shared()).await);
    stop(&electors).await;
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn certificates_from_a_ca_tell_the_members_from_the_operator() {
    let made = tempfile::tempdir().expect("a directory");
    run("security.md", "Certificates from a CA", made.path());
    let of = |name: &str| load(&made.path().join(name));

    let members = ["n1", "n2", "n3"].map(|name| (name, of(name)));
    let (address, electors) = form(&members, made.path()).await;
    assert!(may_command(&address, of("ops")).await);
    assert!(!may_command(&address, of("n2")).await);
    stop(&electors).await;
}

/// Runs the first shell block under that heading of a page. `kubectl` does nothing in it.
fn run(page: &str, heading: &str, directory: &Path) {
    process::find("openssl");
    let text = fs::read_to_string(crate::support::root().join("docs").join(page)).expect(page);
    let (_, section) = text.split_once(&format!("\n## {heading}\n")).expect(heading);
    let (_, commands) = section.split_once("```sh\n").expect("commands");
    let (commands, _) = commands.split_once("```").expect("their end");

    let script = format!("kubectl() {{ :; }}\n{commands}");
    let output = Command::new("sh").args(["-e", "-c", &script]).current_dir(directory).output();
    let output = output.expect("a shell");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Reads the files once, so that a member keeps them when a later command replaces them.
fn load(directory: &Path) -> Tls {
    let read = |file: &str| fs::read(directory.join(file)).expect(file);
    Tls::from_pem(read("ca.crt"), read("tls.crt"), read("tls.key")).expect("usable files")
}

/// Starts the members, and waits until all follow one leader. Also returns the first one's address.
async fn form(members: &[(&'static str, Tls)], directory: &Path) -> (String, Vec<Elector>) {
    let places = Places(members.iter().map(|(name, _)| (*name, ports::free())).collect());
    let disk = directory.join("data");
    let mut electors = Vec::new();
    for (name, tls) in members {
        let tls = tls.clone().operators(["ops"]);
        electors.push(places.start(name, &disk, Some(tls)).await.expect("it starts"));
    }

    leader(&electors.iter().collect::<Vec<_>>()).await;
    (places.of(members[0].0), electors)
}

async fn may_read(address: &str, tls: Tls) -> bool {
    status::ask(address, None, &Security::Tls(tls), PATIENCE).await.is_ok()
}

async fn may_command(address: &str, tls: Tls) -> bool {
    status::order(address, None, &Security::Tls(tls), &Order::Campaign, PATIENCE).await.is_ok()
}

async fn stop(electors: &[Elector]) {
    for elector in electors {
        patiently(elector.shutdown()).await;
    }
}
