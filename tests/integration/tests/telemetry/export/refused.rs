//! The reasons that the exporter gives for a certificate or a key that is refused.

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hustings::telemetry::{Init, InitError, init};
use rcgen::{BasicConstraints, IsCa};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

use super::certificates::Authority;
use super::outage::emit;
use super::receiver::Receiver;
use super::{By, to};
use crate::support::waiting::wait_for;
use crate::support::{log, process};

fn over_tls(receiver: &Receiver, by: By, trusted: &Authority) -> Init {
    to(&format!("https://{}", receiver.address()), by).trust(trusted.file())
}

/// Asserts that the exporter logs `reason` for a collector with a certificate of `issuer`.
fn assert_refused(issuer: &Authority, trusted: &Authority, reason: &str) {
    for by in [By::Grpc, By::Http] {
        let receiver = by.receiver_with(Some(issuer));
        let exporter = init(over_tls(&receiver, by, trusted)).expect("it is set up");
        emit("raft.vote", 1, 0);

        let logged = wait_for("a warning", || log::about(&receiver.address()));
        assert!(logged.contains(reason), "{by:?}: {logged}");

        // Its shutdown would retry for three seconds, and the process ends with the test.
        std::mem::forget((exporter, receiver));
    }
}

#[test]
fn a_collectors_certificate_is_refused_with_its_cause_and_remedy() {
    if process::passed_in_child() {
        return;
    }

    log::start();
    let mut authority = Authority::new();
    assert_refused(&authority, &Authority::new(), "unknown CA: set OTEL_EXPORTER_OTLP_CERTIFICATE");

    // As `openssl req -x509` makes it.
    authority.edit_server = |it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    assert_refused(&authority, &authority, "issue one with basicConstraints CA:FALSE");

    authority.edit_server = |it| it.not_after = rcgen::date_time_ymd(2020, 1, 1);
    assert_refused(&authority, &authority, "certificate expired");

    authority.edit_server = |it| it.subject_alt_names.clear();
    assert_refused(&authority, &authority, "not valid for name \"127.0.0.1\"");
}

#[test]
fn an_unusable_file_is_refused_at_the_start_and_no_other_is_blamed() {
    if process::passed_in_child() {
        return;
    }

    let authority = Authority::new();
    let receiver = Receiver::http(Some(&authority));
    let assert_blamed = |[certificate, key]: [String; 2], variable: &str, cause: &str| {
        let settings = over_tls(&receiver, By::Http, &authority).identity(certificate, key);
        let Err(InitError::Setting { name, reason, .. }) = init(settings) else {
            panic!("{variable} is accepted");
        };
        assert_eq!(name, format!("OTEL_EXPORTER_OTLP_{variable}"));
        assert!(reason.contains(cause) && !reason.contains("does not match"), "{reason}");
    };

    let files = authority.client();
    set_version_1(&files[0]);
    assert_blamed(files, "CLIENT_CERTIFICATE", "not X.509 version 3");

    let files = authority.client();
    write_pem(&files[1], "PRIVATE KEY", b"no key");
    assert_blamed(files, "CLIENT_KEY", "is damaged or of an unsupported type");

    write_pem(&authority.file(), "CERTIFICATE", b"no certificate");
    assert_blamed(authority.client(), "CERTIFICATE", "holds a damaged certificate");
}

fn set_version_1(path: &str) {
    const VERSION_3: [u8; 5] = [0xa0, 3, 2, 1, 2];

    let mut der = CertificateDer::from_pem_file(path).expect("a certificate").to_vec();
    let at = der.windows(5).position(|field| field == VERSION_3).expect("a version");
    der[at + 4] = 0;
    write_pem(path, "CERTIFICATE", &der);
}

fn write_pem(path: &str, label: &str, der: &[u8]) {
    let pem = format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der));
    fs::write(path, pem).expect("it can be written");
}
