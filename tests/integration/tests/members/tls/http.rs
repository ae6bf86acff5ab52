//! Plain HTTP on a port with TLS.

use std::process::Command;

use serde_json::json;

use super::alone;
use crate::support::authority::Authority;
use crate::support::http::Http;
use crate::support::process;
use crate::support::site::{lead, ready};

#[tokio::test]
async fn a_plaintext_probe_gets_a_status_code_and_no_details() {
    let (authority, directory) = (Authority::new(), tempfile::tempdir().expect("a directory"));
    authority.write(directory.path(), &authority.pem(), "a");
    let (elector, address) = alone(directory.path()).await.expect("it starts");
    let answer = Http::One.get(&address, "/leader").await;
    assert_eq!((answer.code, answer.json()), (503, json!({ "leads": false })));
    lead(&elector).await;
    ready([&elector]).await;
    for http in Http::BOTH {
        for (path, key) in [("/leader", "leads"), ("/ready", "ready"), ("/live", "live")] {
            let answer = http.get(&address, path).await;
            assert_eq!((answer.code, answer.json()), (200, json!({ key: true })));
        }
        for path in ["/status", "/journal"] {
            let refused = http.get(&address, path).await;
            assert!(refused.code == 403 && refused.text.contains("certificate"), "{refused:?}");
            assert!(!refused.headers.contains_key("hustings-node"), "{refused:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs curl"]
async fn curl_with_a_certificate_gets_everything_whatever_it_negotiates() {
    let (authority, directory) = (Authority::new(), tempfile::tempdir().expect("a directory"));
    authority.write(directory.path(), &authority.pem(), "a");
    let (elector, address) = alone(directory.path()).await.expect("it starts");
    lead(&elector).await;
    let curl = |flags: &[&str], path: &str| {
        let mut command = Command::new(process::find("curl"));
        command.current_dir(&directory).args(["-sS", "--noproxy", "*", "--cacert", "ca.crt"]);
        command.args(["--connect-to", &format!("::{address}")]).args(flags);
        let output = command.arg(format!("https://a{path}")).output().expect("it runs");
        String::from_utf8(output.stdout).expect("a text")
    };
    for version in ["--http1.0", "--http1.1", "--no-alpn", "--http2"] {
        let flags = ["--cert", "tls.crt", "--key", "tls.key", version];
        for path in ["/leader", "/status"] {
            let told = curl(&flags, path);
            assert!(told.contains(r#""leader":"a""#), "{version} {path}: {told}");
        }
        assert_eq!(curl(&[version], "/leader"), "", "without a certificate");
    }
}
