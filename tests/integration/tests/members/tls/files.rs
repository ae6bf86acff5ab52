//! Tests loading PEM files in the varied forms that tools and manual edits produce.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use hustings::internal::grpc::{Security, status};
use hustings::transport::grpc::Tls;
use tokio_rustls::rustls::crypto::{CryptoProvider, KeyProvider, ring};
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::sign::SigningKey;

use super::alone;
use crate::support::authority::{Authority, Files};
use crate::support::process;
use crate::support::waiting::{PATIENCE, patiently};

/// Starts a member with the TLS files in `directory`, and queries its status with the same files.
async fn try_out(directory: &Path) -> Result<(), String> {
    let (elector, address) = alone(directory).await?;
    let client = Security::Tls(Tls::from_directory(directory).expect("as the member"));
    status::ask(&address, None, &client, PATIENCE).await.expect("it answers");
    patiently(elector.shutdown()).await;
    Ok(())
}

async fn try_files(files: &Files) -> Result<(), String> {
    let directory = tempfile::tempdir().expect("a directory");
    files.write(directory.path());
    try_out(directory.path()).await
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
}

#[tokio::test]
async fn encodings_and_layouts_do_not_matter() {
    type Form = fn(&str) -> Vec<u8>;
    let files = Authority::new().intermediate(|_| {}).files(&["a"], |_| {});
    let forms: [(&str, Form); 5] = [
        ("byte-order marks", |text| text.replace("-----BEGIN", "\u{feff}-----BEGIN").into()),
        ("CRLF", |text| text.replace('\n', "\r\n").into()),
        ("UTF-16LE", |text| utf16(&text.replace('\n', "\r\n"), u16::to_le_bytes)),
        ("UTF-16BE", |text| utf16(text, u16::to_be_bytes)),
        ("text around", |text| format!("Bag Attributes\n  name: Zoë\n{text}the end").into()),
    ];
    for (name, form) in forms {
        let directory = tempfile::tempdir().expect("a directory");
        let Files { ca, certificate, key } = &files;
        for (file, text) in [("ca.crt", ca), ("tls.crt", certificate), ("tls.key", key)] {
            fs::write(directory.path().join(file), form(text)).expect("it is written");
        }
        assert_eq!(try_out(directory.path()).await, Ok(()), "{name}");
    }
}

#[test]
fn a_block_that_rustls_cannot_find_is_refused_and_not_printed() {
    type Form = fn(&str) -> String;
    let Files { ca, certificate, key } = Authority::new().files(&["a"], |_| {});
    let forms: [(Form, &str); 4] = [
        (|text| format!("{text}  {text}"), "is indented"),
        (|text| text.trim().repeat(2), "shares a line"),
        (|text| text.replace(['\r', '\n'], " "), "shares a line"),
        (|text| format!("{text:?}"), "holds no "),
    ];

    for (form, cause) in forms {
        for (ca, written) in [(form(&ca), key.clone()), (ca.clone(), form(&key))] {
            let error = Tls::from_pem(ca, &*certificate, written).expect_err(cause).to_string();
            let secret = key.lines().nth(1).expect("a body");
            assert!(error.contains(cause) && !error.contains(secret), "{error}");
        }
    }
}

#[tokio::test]
async fn one_file_may_hold_the_key_and_the_chain_in_any_order() {
    let issuer = Authority::new().intermediate(|_| {}).intermediate(|_| {});
    let files = issuer.files(&["a"], |_| {});
    let leaf = files.certificate.replace(&issuer.intermediates, "");
    let all = [&*files.ca, &files.key, &issuer.intermediates, &leaf].concat();
    let directory = tempfile::tempdir().expect("a directory");
    Files { certificate: all.clone(), key: all, ..files }.write(directory.path());
    assert_eq!(try_out(directory.path()).await, Ok(()));
    fs::remove_file(directory.path().join("tls.key")).expect("it is removed");
    assert_eq!(try_out(directory.path()).await, Ok(()));
}

#[tokio::test]
async fn a_ca_that_is_commented_out_is_not_trusted() {
    let files = Authority::new().files(&["a"], |_| {});
    let ca = format!("{}# {}", Authority::new().pem(), files.ca);
    let refused = try_files(&Files { ca, ..files }).await.expect_err("untrusted");
    assert!(refused.contains("add its CA to ca.crt"), "{refused}");
}

#[tokio::test]
async fn a_wrong_name_is_refused_with_the_right_one() {
    let authority = Authority::new();
    for (names, remedy) in [
        (&["*.demo.svc"][..], "DNS:a (a wildcard names no member)"),
        (&[], "DNS:a (the common name and IP addresses do not count)"),
        (&["a.demo.svc"], "DNS:a, or set `tls_domain` to \"demo.svc\""),
        (&["spiffe://demo/planner/A"], "DNS:a"),
        (&["x://\u{1b}[2J"], "it names x://\\u{1b}[2J"),
    ] {
        let refused = try_files(&authority.files(names, |_| {})).await.expect_err(remedy);
        assert!(refused.contains(remedy), "{refused}");
    }
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn what_openssl_writes_works_or_is_explained() {
    process::find("openssl");
    let issue = "openssl req -new -key tls.key -subj /CN=a -addext subjectAltName=DNS:a -out csr
        openssl x509 -req -in csr -CA ca.crt -CAkey ca.key -copy_extensions copy -out tls.crt";
    let ec = "openssl ecparam -name prime256v1 -genkey -out tls.key";
    let encrypt = |form| {
        format!("openssl pkey -in tls.key {form} -aes128 -passout pass:test -out k; mv k tls.key")
    };
    for (key, then, cause) in [
        (ec, "", None),
        ("openssl ecparam -name secp384r1 -genkey -out tls.key", "", None),
        ("openssl genrsa -traditional -out tls.key 2048", "", None),
        ("openssl genrsa -out tls.key 2048", "", None),
        ("openssl genpkey -algorithm ed25519 -out tls.key", "", None),
        (ec, "openssl x509 -in tls.crt -text -out c; mv c tls.crt", None),
        ("openssl ecparam -name secp521r1 -genkey -out tls.key", "", Some("P-256 or P-384")),
        ("openssl genrsa -out tls.key 1024", "", Some("2048 to 4096")),
        (ec, &encrypt(""), Some("remove the passphrase")),
        (ec, &encrypt("-traditional"), Some("remove the passphrase")),
        (ec, "openssl x509 -in tls.crt -outform der -out c; mv c tls.crt", Some("convert DER")),
        (ec, "openssl pkey -in tls.key -outform der -out k; mv k tls.key", Some("convert DER")),
        (ec, "cp csr tls.crt", Some("holds no certificate")),
        (ec, "openssl x509 -req -in csr -CA ca.crt -CAkey ca.key -out tls.crt", Some("DNS")),
    ] {
        let ca = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
                  -subj /CN=ca -keyout ca.key -out ca.crt";
        let (script, made) = ([ca, key, issue, then].join("\n"), tempfile::tempdir().expect("one"));
        let run = Command::new("sh").args(["-ec", &script]).current_dir(made.path()).output();
        let run = run.expect("a shell");
        assert!(run.status.success(), "{}", String::from_utf8_lossy(&run.stderr));
        match (try_out(made.path()).await, cause) {
            (Ok(()), None) => {}
            (Err(error), Some(cause)) if error.contains(cause) => {}
            (found, _) => panic!("{key}; {then}: {found:?}"),
        }
    }
}

#[derive(Debug)]
struct NoKeys;

impl KeyProvider for NoKeys {
    fn load_private_key(
        &self,
        _: PrivateKeyDer<'static>,
    ) -> Result<Arc<dyn SigningKey>, tokio_rustls::rustls::Error> {
        Err(tokio_rustls::rustls::Error::General("no keys".to_owned()))
    }
}

#[test]
fn an_installed_provider_is_used_and_none_is_installed() {
    if process::passed_in_child() {
        return;
    }
    let Files { ca, certificate, key } = Authority::new().files(&["a"], |_| {});
    let load = || Tls::from_pem(&*ca, &*certificate, &*key);
    load().expect("with ring");
    #[allow(deprecated, reason = "rustls deprecates ring, which the feature `tls` promises")]
    let provider = CryptoProvider { key_provider: &NoKeys, ..ring::default_provider() };
    provider.install_default().expect("the first");
    assert!(load().is_err_and(|error| error.to_string().contains("unsupported type")));
}
