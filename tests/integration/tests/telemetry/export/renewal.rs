//! Tests that the exporter reads its certificates again for each new connection.

use std::fs;
use std::process::Command;

use hustings::telemetry::{Exporter, init};
use opentelemetry::global;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

use super::certificates::Authority;
use super::outage::emit;
use super::receiver::{Post, Receiver};
use super::{By, to};
use crate::support::waiting::wait_for;
use crate::support::{log, process};

/// An exporter of spans and metrics, and its collector, which requires a client certificate.
struct Export {
    by: By,
    authority: Authority,
    receiver: Receiver,
    /// The paths that the exporter reads.
    trusted: String,
    certificate: String,
    key: String,
    _exporter: Exporter,
}

impl Export {
    fn start(by: By) -> Export {
        let authority = Authority::new();
        let receiver = by.receiver_with(Some(&authority));
        let (trusted, [certificate, key]) = (authority.file(), authority.client());

        let settings = to(&format!("https://{}", receiver.address()), by);
        let exporter = init(settings.trust(&trusted).identity(&certificate, &key));
        let _exporter = exporter.expect("it is set up");
        global::meter("test").u64_counter("renewals").build().add(1, &[]);
        Export { by, authority, receiver, trusted, certificate, key, _exporter }
    }

    /// Writes a new certificate and its key over those of the exporter. Returns the certificate.
    fn renew(&self, authority: &Authority) -> CertificateDer<'static> {
        let [certificate, key] = authority.client();
        fs::copy(certificate, &self.certificate).expect("a copy");
        fs::copy(key, &self.key).expect("a copy");
        self.on_disk()
    }

    fn on_disk(&self) -> CertificateDer<'static> {
        CertificateDer::from_pem_file(&self.certificate).expect("a certificate")
    }

    /// Waits for more spans and metrics, and asserts that they come with this certificate.
    fn assert_exports_with(&self, certificate: &CertificateDer<'static>) {
        for of_metrics in [false, true] {
            let posts = || -> Vec<Post> {
                self.receiver.posts().into_iter().filter(|it| it.of_metrics == of_metrics).collect()
            };

            // The first of them may have been on its way already.
            let second = posts().len() + 1;
            let post = wait_for("two exports", || {
                emit("renewed", 1, 0);
                posts().into_iter().nth(second)
            });
            let is_expected = post.client.as_ref() == Some(certificate);
            assert!(is_expected, "{:?} to {} used another certificate", self.by, post.path);
        }
    }

    /// Counts the log lines about this collector that contain `text`.
    fn logged(&self, text: &str) -> usize {
        let address = self.receiver.address();
        log::all().lines().filter(|line| line.contains(&address) && line.contains(text)).count()
    }
}

/// Runs `test` by gRPC and by HTTP, in a process that exports often. It gets the first certificate.
fn by_both(test: impl Fn(&Export, &CertificateDer<'static>)) {
    if !process::is_child() {
        let intervals = [("OTEL_METRIC_EXPORT_INTERVAL", "20"), ("OTEL_BSP_SCHEDULE_DELAY", "20")];
        let output = process::child().envs(intervals).output().expect("it runs");
        let printed = [output.stdout, output.stderr].concat();
        return assert!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
    }

    log::start();
    for by in [By::Grpc, By::Http] {
        let export = Export::start(by);
        let first = export.on_disk();
        export.assert_exports_with(&first);
        test(&export, &first);
    }
}

/// The first certificate stays valid, and the collector would resume its sessions.
#[test]
fn a_new_connection_has_the_renewed_certificate() {
    by_both(|export, _| {
        let renewed = export.renew(&export.authority);
        export.receiver.hang_up();

        export.assert_exports_with(&renewed);
        assert_eq!(export.logged("new certificates"), 2, "one for each signal: {}", log::all());
    });
}

#[test]
fn a_connection_outlasts_new_files_until_the_collector_has_their_ca() {
    by_both(|export, first| {
        let next = Authority::new();
        fs::copy(next.file(), &export.trusted).expect("a copy");
        let renewed = export.renew(&next);
        export.assert_exports_with(first);

        export.receiver.switch_to(&next);
        export.receiver.hang_up();
        export.assert_exports_with(&renewed);
    });
}

#[test]
#[ignore = "slow: .ci/backends runs it"]
fn unusable_files_leave_the_previous_certificates_in_use_and_are_logged_once() {
    by_both(|export, first| {
        let assert_kept = |reason: &str| {
            for _ in 0..2 {
                export.receiver.hang_up();
                export.assert_exports_with(first);
            }
            assert_eq!(export.logged(reason), 2, "one for each signal: {}", log::all());
        };

        let [certificate, _] = export.authority.client();
        fs::copy(&certificate, &export.certificate).expect("a copy");
        assert_kept("does not match");

        let whole = fs::read(certificate).expect("a file");
        fs::write(&export.certificate, &whole[..whole.len() / 2]).expect("it can be written");
        assert_kept("has no END line");

        // A new certificate is not taken without the CA file.
        let trusted = fs::read(&export.trusted).expect("a file");
        fs::remove_file(&export.trusted).expect("it exists");
        let renewed = export.renew(&export.authority);
        assert_kept("cannot be read");

        fs::write(&export.trusted, trusted).expect("it can be written");
        export.receiver.hang_up();
        export.assert_exports_with(&renewed);
    });
}

/// A pipe without a writer blocks its reader, like a file system that hangs.
#[test]
#[ignore = "slow: .ci/backends runs it"]
fn a_read_that_never_ends_does_not_stop_the_export() {
    by_both(|export, first| {
        fs::remove_file(&export.key).expect("it exists");
        assert!(Command::new("mkfifo").arg(&export.key).status().expect("it runs").success());
        export.receiver.hang_up();

        export.assert_exports_with(first);
        assert_eq!(export.logged("the files were not read"), 2, "{}", log::all());
    });
}
