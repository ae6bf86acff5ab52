//! `hustings status` on a member whose certificate expires or is replaced.

use std::fs;

use hustings::observer::ConditionKind::CertificateExpiring;

use crate::support::authority::{Authority, Files, valid};
use crate::support::tls::{alone, detail};
use crate::support::waiting::{patiently, until, until_told};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;

#[tokio::test]
async fn status_exits_with_1_until_a_certificate_near_its_expiry_is_renewed() {
    let (authority, directory) = (Authority::new(), tempfile::tempdir().expect("a directory"));
    let client = authority.files(&["client"], |_| {});
    authority.files(&["a"], valid(-DAY, 2 * HOUR + 1800)).write(directory.path());
    let (elector, address) = alone(directory.path()).await.expect("it starts");
    let lead = patiently(elector.campaign()).await.expect("it leads");
    let warns =
        || detail(&elector, CertificateExpiring).filter(|it| it.contains("expires in 2 hours"));
    until("the condition", warns).await;
    let (exit, text) = hustings_status(&address, &client, &[]).await;
    assert!(exit == 1 && text.contains("expires in 2 hours: replace it"), "{text}");
    let (exit, json) = hustings_status(&address, &client, &["--json"]).await;
    assert!(exit == 1 && json.contains(r#""kind":"certificate_expiring""#), "{json}");
    let status: serde_json::Value = serde_json::from_str(&json).expect("one line of JSON");
    assert_eq!(status["certificate_remaining_ms"].as_u64().map(|ms| ms / 3_600_000), Some(2));

    authority.files(&["a"], valid(-HOUR, 23 * HOUR)).write(directory.path());
    until_told("exit 0", async || hustings_status(&address, &client, &[]).await.0 == 0).await;
    let (_, text) = hustings_status(&address, &client, &[]).await;
    assert!(text.contains("first certificate expiry: a, 22h "), "{text}");
    drop(lead);
    patiently(elector.shutdown()).await;
}

#[tokio::test]
async fn status_shows_files_that_are_replaced_one_at_a_time_until_all_are_there() {
    let (authority, directory) = (Authority::new(), tempfile::tempdir().expect("a directory"));
    let [old, new] = [(); 2].map(|()| authority.files(&["a"], |_| {}));
    old.write(directory.path());
    let (elector, address) = alone(directory.path()).await.expect("it starts");
    let lead = patiently(elector.campaign()).await.expect("it leads");
    let says = async |exit, words: &str| {
        let says = async || {
            let (status, text) = hustings_status(&address, &old, &[]).await;
            status == exit && text.contains(words)
        };
        until_told(words, says).await;
    };
    fs::remove_file(directory.path().join("tls.crt")).expect("it is removed");
    says(1, "previous ones stay in use (cannot read").await;
    fs::write(directory.path().join("tls.crt"), &new.certificate).expect("it is written");
    says(1, "tls.key does not match").await;
    old.write(directory.path());
    says(0, "a leads").await;
    fs::write(directory.path().join("tls.key"), &new.key).expect("it is written");
    says(1, "tls.key does not match").await;
    fs::write(directory.path().join("tls.crt"), &new.certificate).expect("it is written");
    says(0, "a leads").await;
    drop(lead);
    patiently(elector.shutdown()).await;
}

/// The exit status and the output of `hustings status`, with the certificates of `client`.
async fn hustings_status(address: &str, client: &Files, flags: &[&str]) -> (i32, String) {
    let directory = tempfile::tempdir().expect("a directory");
    client.write(directory.path());
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_hustings"));
    command.args(["status", address, "--timeout", "60000", "--tls"]).arg(directory.path());
    let output = command.args(flags).output().await.expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.code().expect("an exit status"), text)
}
