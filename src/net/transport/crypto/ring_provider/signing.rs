//! Loads a private key, and signs handshakes with it.

use std::sync::Arc;

use ring::rand::SystemRandom;
use ring::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaEncoding, RsaKeyPair};
use tokio_rustls::rustls::crypto::KeyProvider;
use tokio_rustls::rustls::pki_types::{
    AlgorithmIdentifier, PrivateKeyDer, SubjectPublicKeyInfoDer, alg_id,
};
use tokio_rustls::rustls::sign::{Signer, SigningKey, public_key_to_spki};
use tokio_rustls::rustls::{Error, SignatureAlgorithm, SignatureScheme as Scheme};

use super::RSA;

/// One for each scheme of `RSA`.
static RSA_PADDINGS: [&dyn RsaEncoding; RSA.len()] = [
    &signature::RSA_PSS_SHA512,
    &signature::RSA_PSS_SHA384,
    &signature::RSA_PSS_SHA256,
    &signature::RSA_PKCS1_SHA512,
    &signature::RSA_PKCS1_SHA384,
    &signature::RSA_PKCS1_SHA256,
];
static CURVES: [(&signature::EcdsaSigningAlgorithm, AlgorithmIdentifier, Scheme); 2] = [
    (&signature::ECDSA_P256_SHA256_ASN1_SIGNING, alg_id::ECDSA_P256, Scheme::ECDSA_NISTP256_SHA256),
    (&signature::ECDSA_P384_SHA384_ASN1_SIGNING, alg_id::ECDSA_P384, Scheme::ECDSA_NISTP384_SHA384),
];

#[derive(Debug)]
pub(super) struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        let key = rsa(&der).or_else(|| ecdsa(&der)).or_else(|| ed25519(&der));
        let unusable = || Error::General("the key is not RSA, P-256, P-384 or Ed25519".to_owned());
        Ok(Arc::new(key.ok_or_else(unusable)?))
    }
}

#[derive(Debug)]
struct Key {
    public: SubjectPublicKeyInfoDer<'static>,
    algorithm: SignatureAlgorithm,
    /// In the order of preference.
    signers: Vec<SchemeSigner>,
}

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[Scheme]) -> Option<Box<dyn Signer>> {
        Some(Box::new(self.signers.iter().find(|it| offered.contains(&it.0))?.clone()))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(self.public.clone())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.algorithm
    }
}

#[derive(Clone, Debug)]
struct SchemeSigner(Scheme, Pair);

/// ring's `Debug` shows only the public half of a pair.
#[derive(Clone, Debug)]
enum Pair {
    Rsa(Arc<RsaKeyPair>, &'static dyn RsaEncoding),
    Ecdsa(Arc<EcdsaKeyPair>),
    Ed25519(Arc<Ed25519KeyPair>),
}

impl Signer for SchemeSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let random = SystemRandom::new();
        let signed = match &self.1 {
            Pair::Rsa(pair, padding) => {
                let mut signed = vec![0; pair.public().modulus_len()];
                pair.sign(*padding, &random, message, &mut signed).map(|()| signed)
            }
            Pair::Ecdsa(pair) => pair.sign(&random, message).map(|it| it.as_ref().to_vec()),
            Pair::Ed25519(pair) => Ok(pair.sign(message).as_ref().to_vec()),
        };
        signed.map_err(|_| Error::General("the private key could not sign".to_owned()))
    }

    fn scheme(&self) -> Scheme {
        self.0
    }
}

fn rsa(der: &PrivateKeyDer<'_>) -> Option<Key> {
    let pair = Arc::new(match der {
        PrivateKeyDer::Pkcs1(_) => RsaKeyPair::from_der(der.secret_der()).ok()?,
        _ => RsaKeyPair::from_pkcs8(der.secret_der()).ok()?,
    });

    let paddings = RSA_PADDINGS.map(|padding| Pair::Rsa(Arc::clone(&pair), padding));
    let signers = RSA.iter().zip(paddings).map(|(scheme, pair)| SchemeSigner(*scheme, pair));
    let public = public_key_to_spki(&alg_id::RSA_ENCRYPTION, pair.public_key());
    Some(Key { public, algorithm: SignatureAlgorithm::RSA, signers: signers.collect() })
}

fn ecdsa(der: &PrivateKeyDer<'_>) -> Option<Key> {
    CURVES.iter().find_map(|(curve, id, scheme)| {
        let pkcs8: &[u8] = match der {
            PrivateKeyDer::Sec1(_) => &pkcs8(id, der.secret_der())?,
            _ => der.secret_der(),
        };
        let pair = EcdsaKeyPair::from_pkcs8(curve, pkcs8, &SystemRandom::new()).ok()?;

        let public = public_key_to_spki(id, pair.public_key());
        let signers = vec![SchemeSigner(*scheme, Pair::Ecdsa(Arc::new(pair)))];
        Some(Key { public, algorithm: SignatureAlgorithm::ECDSA, signers })
    })
}

fn ed25519(der: &PrivateKeyDer<'_>) -> Option<Key> {
    // OpenSSL writes no public key that could be checked.
    let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der.secret_der()).ok()?;

    let public = public_key_to_spki(&alg_id::ED25519, pair.public_key());
    let signers = vec![SchemeSigner(Scheme::ED25519, Pair::Ed25519(Arc::new(pair)))];
    Some(Key { public, algorithm: SignatureAlgorithm::ED25519, signers })
}

/// Wraps a SEC1 key in PKCS#8 (RFC 5208 §5), the only form that ring reads.
fn pkcs8(id: &[u8], sec1: &[u8]) -> Option<Vec<u8>> {
    const INTEGER: u8 = 0x02;
    const OCTET_STRING: u8 = 0x04;
    const SEQUENCE: u8 = 0x30;

    let fields = [tagged(INTEGER, &[0])?, tagged(SEQUENCE, id)?, tagged(OCTET_STRING, sec1)?];
    tagged(SEQUENCE, &fields.concat())
}

/// Encodes a value in DER. Returns `None` from 256 bytes, which no key of `CURVES` has.
fn tagged(tag: u8, value: &[u8]) -> Option<Vec<u8>> {
    let len = u8::try_from(value.len()).ok()?;
    let header: &[u8] = if len < 0x80 { &[tag, len] } else { &[tag, 0x81, len] };
    Some([header, value].concat())
}
