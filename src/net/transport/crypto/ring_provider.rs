//! A rustls provider that calls ring, with the algorithms of `rustls::crypto::ring`.
//!
//! That module needs rustls' feature `ring`. Cargo would turn it on for the application too, where
//! rustls panics if it has two providers to choose from. From 0.24, rustls has no such features, and
//! the crate `rustls-ring` replaces this module.

mod hashes;
mod key_exchange;
mod records;
mod signing;

use ring::aead::{AES_128_GCM, AES_256_GCM, CHACHA20_POLY1305};
use ring::rand::{SecureRandom as _, SystemRandom};
use tokio_rustls::rustls::crypto::{
    CipherSuiteCommon, CryptoProvider, GetRandomFailed, KeyExchangeAlgorithm, SecureRandom,
    WebPkiSupportedAlgorithms,
};
use tokio_rustls::rustls::{
    CipherSuite as Suite, SignatureScheme as Scheme, SupportedCipherSuite, Tls12CipherSuite,
    Tls13CipherSuite,
};
use webpki::ring as verify;

use hashes::{Derivations, SHA256, SHA384};
use records::Cipher;

/// Returns the provider of the features `tls` and `otlp-tls`.
#[must_use]
pub fn ring_provider() -> CryptoProvider {
    let tls13 = TLS13.iter().map(SupportedCipherSuite::Tls13);
    CryptoProvider {
        cipher_suites: tls13.chain(TLS12.iter().map(SupportedCipherSuite::Tls12)).collect(),
        kx_groups: key_exchange::GROUPS.iter().map(|group| group as _).collect(),
        signature_verification_algorithms: VERIFIERS,
        secure_random: &Random,
        key_provider: &signing::Keys,
    }
}

// RFC 8446 §5.5 limits the records of one AES-GCM key. RFC 5288 §3 sends 8 bytes of its nonce.
static AES128: Cipher = Cipher { aead: &AES_128_GCM, records_max: 1 << 24, sent_nonce_len: 8 };
static AES256: Cipher = Cipher { aead: &AES_256_GCM, records_max: 1 << 24, sent_nonce_len: 8 };
static CHACHA: Cipher =
    Cipher { aead: &CHACHA20_POLY1305, records_max: u64::MAX, sent_nonce_len: 0 };

static TLS13: [Tls13CipherSuite; 3] = [
    tls13(Suite::TLS13_AES_256_GCM_SHA384, &AES256, &SHA384),
    tls13(Suite::TLS13_AES_128_GCM_SHA256, &AES128, &SHA256),
    tls13(Suite::TLS13_CHACHA20_POLY1305_SHA256, &CHACHA, &SHA256),
];

/// Members use only TLS 1.3. A collector may not have it.
static TLS12: [Tls12CipherSuite; 6] = [
    tls12(Suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, ELLIPTIC, &AES256, &SHA384),
    tls12(Suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, ELLIPTIC, &AES128, &SHA256),
    tls12(Suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, ELLIPTIC, &CHACHA, &SHA256),
    tls12(Suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, RSA, &AES256, &SHA384),
    tls12(Suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, RSA, &AES128, &SHA256),
    tls12(Suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, RSA, &CHACHA, &SHA256),
];

const ELLIPTIC: &[Scheme] =
    &[Scheme::ED25519, Scheme::ECDSA_NISTP384_SHA384, Scheme::ECDSA_NISTP256_SHA256];
const RSA: &[Scheme] = &[
    Scheme::RSA_PSS_SHA512,
    Scheme::RSA_PSS_SHA384,
    Scheme::RSA_PSS_SHA256,
    Scheme::RSA_PKCS1_SHA512,
    Scheme::RSA_PKCS1_SHA384,
    Scheme::RSA_PKCS1_SHA256,
];

/// TLS 1.3 uses only the first algorithm of a scheme. In TLS 1.2, a scheme does not fix the curve.
static VERIFIERS: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: webpki::ALL_VERIFICATION_ALGS,
    mapping: &[
        (Scheme::ECDSA_NISTP384_SHA384, &[verify::ECDSA_P384_SHA384, verify::ECDSA_P256_SHA384]),
        (Scheme::ECDSA_NISTP256_SHA256, &[verify::ECDSA_P256_SHA256, verify::ECDSA_P384_SHA256]),
        (Scheme::ED25519, &[verify::ED25519]),
        (Scheme::RSA_PSS_SHA512, &[verify::RSA_PSS_2048_8192_SHA512_LEGACY_KEY]),
        (Scheme::RSA_PSS_SHA384, &[verify::RSA_PSS_2048_8192_SHA384_LEGACY_KEY]),
        (Scheme::RSA_PSS_SHA256, &[verify::RSA_PSS_2048_8192_SHA256_LEGACY_KEY]),
        (Scheme::RSA_PKCS1_SHA512, &[verify::RSA_PKCS1_2048_8192_SHA512]),
        (Scheme::RSA_PKCS1_SHA384, &[verify::RSA_PKCS1_2048_8192_SHA384]),
        (Scheme::RSA_PKCS1_SHA256, &[verify::RSA_PKCS1_2048_8192_SHA256]),
    ],
};

const fn tls13(
    suite: Suite,
    cipher: &'static Cipher,
    hash: &'static Derivations,
) -> Tls13CipherSuite {
    let common = common(suite, cipher, hash);
    Tls13CipherSuite { common, hkdf_provider: &hash.hkdf, aead_alg: cipher, quic: None }
}

const fn tls12(
    suite: Suite,
    sign: &'static [Scheme],
    cipher: &'static Cipher,
    hash: &'static Derivations,
) -> Tls12CipherSuite {
    let common = common(suite, cipher, hash);
    let kx = KeyExchangeAlgorithm::ECDHE;
    Tls12CipherSuite { common, prf_provider: &hash.prf, kx, sign, aead_alg: cipher }
}

const fn common(suite: Suite, cipher: &Cipher, hash: &Derivations) -> CipherSuiteCommon {
    CipherSuiteCommon { suite, hash_provider: hash.sha, confidentiality_limit: cipher.records_max }
}

#[derive(Debug)]
struct Random;

impl SecureRandom for Random {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        SystemRandom::new().fill(bytes).map_err(|_| GetRandomFailed)
    }
}
