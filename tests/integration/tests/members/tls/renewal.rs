//! Certificate files that change under a running member.

use hustings::internal::grpc::{Security, status};
use hustings::observer::ConditionKind::CertificateRejected;
use hustings::transport::grpc::Tls;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, IsCa};

use super::{NAMES, Places, alone, detail, leader};
use crate::support::authority::{Authority, Files, valid};
use crate::support::waiting::{PATIENCE, patiently, until, until_told};

/// Returns TLS files for `a` that a peer would refuse, each with part of its expected error.
/// Consecutive entries have different errors.
fn bad_files(root: &Authority, issuer: &Authority) -> Vec<(Files, &'static str)> {
    let good = issuer.files(&["a"], |_| {});
    let only = |usage| issuer.files(&["a"], |params| params.extended_key_usages = vec![usage]);
    let under = |issuer: Authority| issuer.files(&["a"], |_| {});
    let certificate = |certificate| Files { certificate, ..good.clone() };
    let ca = IsCa::Ca(BasicConstraints::Unconstrained);
    vec![
        (issuer.files(&["a"], valid(9000, 90_000)), "not valid yet: wait 2 hours"),
        (only(ServerAuth), "serverAuth and clientAuth"),
        (issuer.files(&["a"], valid(-7200, -3600)), "it has expired"),
        (only(ClientAuth), "serverAuth and clientAuth"),
        (issuer.files(&["b"], |_| {}), "it names b: issue one with"),
        (certificate(good.certificate.replace(&issuer.intermediates, "")), "missing intermediate"),
        (under(root.intermediate(valid(-7200, -3600))), "in tls.crt: it has expired"),
        (Files { ca: Authority::new().pem(), ..good.clone() }, "add its CA to ca.crt"),
        (under(root.intermediate(valid(7200, 90_000))), "in tls.crt: it is not valid yet"),
        (
            under(root.intermediate(|params| params.extended_key_usages = vec![ServerAuth])),
            "serverAuth and clientAuth",
        ),
        (under(root.intermediate(|params| params.is_ca = IsCa::NoCa)), "CA:TRUE"),
        (issuer.files(&["a"], |params| params.is_ca = ca), "CA:FALSE"),
        (certificate(good.certificate[..200].to_owned()), "copy the whole file"),
        (Files { ca: String::new(), ..good.clone() }, "ca.crt holds no certificate"),
        // Longer than a handshake message may be.
        (
            certificate(good.certificate.clone() + &root.pem().repeat(250)),
            "handshake with it failed",
        ),
        (Files { key: issuer.issue(&["a"], false).1, ..good }, "does not match"),
    ]
}

#[tokio::test]
async fn a_reload_rejects_what_a_start_refuses_and_keeps_the_working_certificate() {
    let root = Authority::new();
    let issuer = root.intermediate(|_| {});
    let client = Security::Tls(root.tls(&["client"]));
    let mut cases = Vec::new();
    for (files, cause) in bad_files(&root, &issuer) {
        let directory = tempfile::tempdir().expect("a directory");
        issuer.files(&["a"], |_| {}).write(directory.path());
        let (elector, address) = alone(directory.path()).await.expect("it starts");
        files.write(directory.path());
        let refused = alone(directory.path()).await.expect_err(cause);
        assert!(refused.contains(cause), "{cause}: {refused}");
        cases.push((directory, elector, address, cause));
    }
    for (directory, elector, address, cause) in &cases {
        let names_it = || detail(elector, CertificateRejected).is_some_and(|it| it.contains(cause));
        until(cause, names_it).await;
        status::ask(address, None, &client, PATIENCE).await.expect(cause);
        issuer.files(&["a"], |_| {}).write(directory.path());
    }
    for (_, elector, ..) in &cases {
        until("the condition ends", || detail(elector, CertificateRejected).is_none()).await;
        patiently(elector.shutdown()).await;
    }
}

#[tokio::test]
async fn a_certificate_that_is_not_valid_yet_is_used_once_it_is() {
    let (old, new) = (Authority::new(), Authority::new());
    let (directory, both) = (tempfile::tempdir().expect("a directory"), old.pem() + &new.pem());
    old.write(directory.path(), &both, "a");
    let (elector, address) = alone(directory.path()).await.expect("it starts");
    Files { ca: both, ..new.files(&["a"], valid(3, 90_000)) }.write(directory.path());
    // This client trusts only the new certificate's authority.
    let client = Security::Tls(new.tls(&["client"]));
    let answers = async || status::ask(&address, None, &client, PATIENCE).await.is_ok();
    until_told("the new certificate", answers).await;
    until("no condition", || detail(&elector, CertificateRejected).is_none()).await;
    patiently(elector.shutdown()).await;
}

#[tokio::test]
async fn files_of_an_unrelated_ca_wait_until_a_peer_has_that_ca() {
    let (old, new, places) = (Authority::new(), Authority::new(), Places::new());
    let disk = tempfile::tempdir().expect("a directory");
    let secret = |name| disk.path().join(format!("tls-{name}"));
    let start = async |name| {
        let tls = Tls::from_directory(secret(name)).expect("its files");
        let builder = places.builder(name, disk.path(), Some(tls));
        builder.start().await.expect("it starts")
    };
    for name in NAMES {
        old.write(&secret(name), &old.pem(), name);
    }
    let (a, b, c) = (start("a").await, start("b").await, start("c").await);
    leader(&[&a, &b, &c]).await;
    for (name, elector) in [("a", &a), ("b", &b)] {
        new.write(&secret(name), &new.pem(), name);
        let waits =
            || detail(elector, CertificateRejected).is_some_and(|it| it.contains("one step"));
        until("the files wait", waits).await;
    }

    patiently(c.shutdown()).await;
    let c = start("c").await;
    until("the old CA still works", || c.readiness().is_ready()).await;
    assert!(detail(&a, CertificateRejected).is_some());

    patiently(c.shutdown()).await;
    new.write(&secret("c"), &new.pem(), "c");
    let c = start("c").await;
    for elector in [&a, &b, &c] {
        let follows =
            || elector.readiness().is_ready() && detail(elector, CertificateRejected).is_none();
        until("all use the new CA", follows).await;
    }
    for elector in [a, b, c] {
        patiently(elector.shutdown()).await;
    }
}
