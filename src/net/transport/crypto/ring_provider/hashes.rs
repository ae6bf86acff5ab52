//! SHA-2 and its HMAC, from which rustls derives the keys of a connection.

use ring::{digest, hmac};
use tokio_rustls::rustls::crypto::hash::{Context, Hash, HashAlgorithm, Output};
use tokio_rustls::rustls::crypto::hmac::{Hmac, Key, Tag};
use tokio_rustls::rustls::crypto::tls12::PrfUsingHmac;
use tokio_rustls::rustls::crypto::tls13::HkdfUsingHmac;

pub(super) static SHA256: Derivations =
    derivations(&Sha(&hmac::HMAC_SHA256, HashAlgorithm::SHA256));
pub(super) static SHA384: Derivations =
    derivations(&Sha(&hmac::HMAC_SHA384, HashAlgorithm::SHA384));

/// A hash, with the key derivations of TLS 1.3 and TLS 1.2.
pub(super) struct Derivations {
    pub(super) sha: &'static dyn Hash,
    pub(super) hkdf: HkdfUsingHmac<'static>,
    pub(super) prf: PrfUsingHmac<'static>,
}

const fn derivations(sha: &'static Sha) -> Derivations {
    Derivations { sha, hkdf: HkdfUsingHmac(sha), prf: PrfUsingHmac(sha) }
}

struct Sha(&'static hmac::Algorithm, HashAlgorithm);

impl Hash for Sha {
    fn start(&self) -> Box<dyn Context> {
        Box::new(Transcript(digest::Context::new(self.0.digest_algorithm())))
    }

    fn hash(&self, data: &[u8]) -> Output {
        Output::new(digest::digest(self.0.digest_algorithm(), data).as_ref())
    }

    fn output_len(&self) -> usize {
        self.0.digest_algorithm().output_len()
    }

    fn algorithm(&self) -> HashAlgorithm {
        self.1
    }
}

impl Hmac for Sha {
    fn with_key(&self, key: &[u8]) -> Box<dyn Key> {
        Box::new(HmacKey(hmac::Key::new(*self.0, key)))
    }

    fn hash_output_len(&self) -> usize {
        self.output_len()
    }
}

struct Transcript(digest::Context);

impl Context for Transcript {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn fork(&self) -> Box<dyn Context> {
        Box::new(Transcript(self.0.clone()))
    }

    fn fork_finish(&self) -> Output {
        self.fork().finish()
    }

    fn finish(self: Box<Self>) -> Output {
        Output::new(self.0.finish().as_ref())
    }
}

struct HmacKey(hmac::Key);

impl Key for HmacKey {
    fn sign_concat(&self, first: &[u8], middle: &[&[u8]], last: &[u8]) -> Tag {
        let mut context = hmac::Context::with_key(&self.0);
        for part in [[first].as_slice(), middle, &[last]].concat() {
            context.update(part);
        }
        Tag::new(context.sign().as_ref())
    }

    fn tag_len(&self) -> usize {
        self.0.algorithm().digest_algorithm().output_len()
    }
}
