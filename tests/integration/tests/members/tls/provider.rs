//! The library's provider talks to the ring provider of rustls, which 0.3.0 and many servers use.

use std::io::{Read, Write};
use std::process::Command;
use std::sync::Arc;

use hustings::internal::ring_provider;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{
    self, ClientConfig, ClientConnection, Connection, Error, RootCertStore, ServerConfig,
    ServerConnection, SignatureAlgorithm, SignatureScheme,
};

/// A certificate for `a` that has signed itself, and its key.
type Identity = (CertificateDer<'static>, PrivateKeyDer<'static>);

#[test]
fn it_offers_what_rustls_offers() {
    let [ours, theirs] = [ring_provider(), reference()].map(|provider| {
        let suites = provider.cipher_suites.iter().map(|it| it.suite());
        let groups = provider.kx_groups.iter().map(|it| it.name());
        let verifiers = provider.signature_verification_algorithms.mapping;
        (Vec::from_iter(suites), Vec::from_iter(groups), format!("{verifiers:?}"))
    });
    assert_eq!(ours, theirs);
}

#[test]
fn each_suite_and_group_works_with_each_curve() {
    for curve in
        [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ED25519]
    {
        check(&generated(curve));
    }
}

#[test]
#[ignore = "needs openssl"]
fn each_form_of_a_key_works() {
    for generate in [
        "genrsa 2048",
        "genrsa -traditional 2048",
        "ecparam -genkey -noout -name prime256v1",
        "ecparam -genkey -noout -name secp384r1",
        "genpkey -algorithm ed25519",
    ] {
        let folder = tempfile::tempdir().expect("a folder");
        let script = format!(
            "openssl {generate} >key && openssl req -x509 -key key -subj /CN=a \
             -addext subjectAltName=DNS:a -addext basicConstraints=CA:FALSE >certificate"
        );
        let done = Command::new("sh").args(["-c", &script]).current_dir(&folder).output();
        assert!(done.as_ref().is_ok_and(|it| it.status.success()), "{done:?}");

        let certificate = CertificateDer::from_pem_file(folder.path().join("certificate"));
        let key = PrivateKeyDer::from_pem_file(folder.path().join("key"));
        check(&(certificate.expect("a certificate"), key.expect("a key")));
    }
}

#[test]
fn a_changed_short_or_repeated_record_is_refused() {
    let identity = generated(&rcgen::PKCS_ECDSA_P256_SHA256);
    let changes: [fn(&mut Vec<u8>); 3] = [
        |record| record[6] ^= 1,
        |record| *record = [&record[..3], &[0, 2, 0, 0]].concat(),
        |record| record.extend_from_within(..),
    ];

    for theirs in restricted(SignatureAlgorithm::ECDSA) {
        for change in changes {
            let [mut client, mut server] = connect([theirs.clone(), ring_provider()], &identity);
            client.writer().write_all(b"hello").expect("room");
            let mut record = sent(&mut client);
            change(&mut record);
            assert_eq!(receive(&mut server, &record), Err(Error::DecryptError));
        }
    }
}

#[test]
fn an_invalid_key_share_is_refused() {
    for group in ring_provider().kx_groups {
        let len = group.start().expect("a key").pub_key().len();
        for share in [vec![], vec![0; len], [vec![4], vec![0; len]].concat()] {
            assert!(group.start_and_complete(&share).is_err(), "{group:?}");
        }
    }
}

fn check(identity: &Identity) {
    let [ours, theirs] = [ring_provider(), reference()]
        .map(|it| it.key_provider.load_private_key(identity.1.clone_key()).expect("a usable key"));
    assert_eq!((ours.public_key(), ours.algorithm()), (theirs.public_key(), theirs.algorithm()));

    // A handshake uses only the best scheme of a key.
    let certificate = webpki::EndEntityCert::try_from(&identity.0).expect("a certificate");
    for (scheme, verifiers) in reference().signature_verification_algorithms.mapping {
        let signer = ours.choose_scheme(&[SignatureScheme::ED448, *scheme]);
        assert_eq!(signer.is_some(), theirs.choose_scheme(&[*scheme]).is_some());
        if let Some(signer) = signer {
            let signature = signer.sign(b"text").expect("a signature");
            certificate.verify_signature(verifiers[0], b"text", &signature).expect("valid");
        }
    }

    // This takes several records.
    let message = Vec::from_iter((0..=u8::MAX).cycle().take(40_000));
    for theirs in restricted(ours.algorithm()) {
        for providers in [[ring_provider(), theirs.clone()], [theirs, ring_provider()]] {
            let [mut client, mut server] = connect(providers, identity);
            client.writer().write_all(&message).expect("room");
            server.writer().write_all(&message).expect("room");
            assert_eq!(receive(&mut server, &sent(&mut client)).as_ref(), Ok(&message));
            assert_eq!(receive(&mut client, &sent(&mut server)).as_ref(), Ok(&message));
        }
    }
}

#[allow(deprecated, reason = "rustls deprecates ring, which the feature `tls` promises")]
fn reference() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Returns rustls' provider with one suite and one group, in each combination that fits the key.
fn restricted(key: SignatureAlgorithm) -> Vec<CryptoProvider> {
    let mut providers = Vec::new();
    for suite in reference().cipher_suites {
        if suite.usable_for_signature_algorithm(key) {
            providers.extend(reference().kx_groups.into_iter().map(|group| CryptoProvider {
                cipher_suites: vec![suite],
                kx_groups: vec![group],
                ..reference()
            }));
        }
    }
    providers
}

fn generated(curve: &'static rcgen::SignatureAlgorithm) -> Identity {
    let key = rcgen::KeyPair::generate_for(curve).expect("a key");
    let names = rcgen::CertificateParams::new(["a".to_owned()]).expect("a name");
    let certificate = names.self_signed(&key).expect("a certificate");
    (certificate.into(), PrivateKeyDer::Pkcs8(key.serialize_der().into()))
}

/// Returns a client and a server after their handshake.
fn connect(
    [client, server]: [CryptoProvider; 2],
    (certificate, key): &Identity,
) -> [Connection; 2] {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).expect("a root");
    let client = ClientConfig::builder_with_provider(client.into())
        .with_safe_default_protocol_versions()
        .expect("a version")
        .with_root_certificates(roots)
        .with_no_client_auth();
    let server = ServerConfig::builder_with_provider(server.into())
        .with_safe_default_protocol_versions()
        .expect("a version")
        .with_no_client_auth()
        .with_single_cert(vec![certificate.clone()], key.clone_key())
        .expect("the certificate's key");

    let name = "a".try_into().expect("a name");
    let mut client =
        Connection::from(ClientConnection::new(Arc::new(client), name).expect("a client"));
    let mut server = Connection::from(ServerConnection::new(Arc::new(server)).expect("a server"));
    // The server may ask for another group, which takes a third round.
    for _ in 0..3 {
        receive(&mut server, &sent(&mut client)).expect("the client's handshake");
        receive(&mut client, &sent(&mut server)).expect("the server's handshake");
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    [client, server]
}

fn sent(from: &mut Connection) -> Vec<u8> {
    let mut records = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut records).expect("room");
    }
    records
}

fn receive(to: &mut Connection, mut records: &[u8]) -> Result<Vec<u8>, Error> {
    let mut plain = Vec::new();
    while !records.is_empty() {
        to.read_tls(&mut records).expect("room");
        let mut part = vec![0; to.process_new_packets()?.plaintext_bytes_to_read()];
        to.reader().read_exact(&mut part).expect("the announced bytes");
        plain.extend(part);
    }
    Ok(plain)
}
