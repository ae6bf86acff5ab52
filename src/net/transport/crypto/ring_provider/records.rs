//! Encrypts and decrypts records: RFC 8446 §5.2 for TLS 1.3, and RFC 5246 §6.2.3.3 for TLS 1.2.

use ring::aead::{self, Aad, LessSafeKey, MAX_TAG_LEN as TAG_LEN, UnboundKey};
use tokio_rustls::rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, Iv, KeyBlockShape, MessageDecrypter,
    MessageEncrypter, NONCE_LEN, Nonce, OutboundOpaqueMessage, OutboundPlainMessage,
    PrefixedPayload, Tls12AeadAlgorithm, Tls13AeadAlgorithm, UnsupportedOperationError,
    make_tls12_aad, make_tls13_aad,
};
use tokio_rustls::rustls::{ConnectionTrafficSecrets, ContentType, Error, ProtocolVersion};

const PLAINTEXT_LEN_MAX: usize = 1 << 14;

/// Only kernel TLS asks for the keys of a connection.
type Extracted = Result<ConnectionTrafficSecrets, UnsupportedOperationError>;

pub(super) struct Cipher {
    pub(super) aead: &'static aead::Algorithm,
    pub(super) records_max: u64,
    /// The length of the nonce's end, which each record of TLS 1.2 begins with.
    pub(super) sent_nonce_len: usize,
}

impl Cipher {
    fn key(&self, key: &AeadKey) -> LessSafeKey {
        LessSafeKey::new(
            UnboundKey::new(self.aead, key.as_ref()).expect("a key of `key_len` bytes"),
        )
    }

    fn tls12(&self, key: &AeadKey, iv: [&[u8]; 2]) -> Box<Tls12> {
        let iv = Iv::copy(&iv.concat());
        Box::new(Tls12 { key: self.key(key), iv, sent_nonce_len: self.sent_nonce_len })
    }
}

impl Tls13AeadAlgorithm for Cipher {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        Box::new(Tls13 { key: self.key(&key), iv })
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        Box::new(Tls13 { key: self.key(&key), iv })
    }

    fn key_len(&self) -> usize {
        self.aead.key_len()
    }

    fn extract_keys(&self, _: AeadKey, _: Iv) -> Extracted {
        Err(UnsupportedOperationError)
    }
}

impl Tls12AeadAlgorithm for Cipher {
    fn encrypter(&self, key: AeadKey, iv: &[u8], sent: &[u8]) -> Box<dyn MessageEncrypter> {
        self.tls12(&key, [iv, sent])
    }

    fn decrypter(&self, key: AeadKey, iv: &[u8]) -> Box<dyn MessageDecrypter> {
        self.tls12(&key, [iv, &[0; NONCE_LEN][iv.len()..]])
    }

    fn key_block_shape(&self) -> KeyBlockShape {
        KeyBlockShape {
            enc_key_len: self.aead.key_len(),
            fixed_iv_len: NONCE_LEN - self.sent_nonce_len,
            explicit_nonce_len: self.sent_nonce_len,
        }
    }

    fn extract_keys(&self, _: AeadKey, _: &[u8], _: &[u8]) -> Extracted {
        Err(UnsupportedOperationError)
    }
}

struct Tls13 {
    key: LessSafeKey,
    iv: Iv,
}

impl MessageEncrypter for Tls13 {
    fn encrypt(
        &mut self,
        plain: OutboundPlainMessage<'_>,
        number: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let len = self.encrypted_payload_len(plain.payload.len());
        let mut record = PrefixedPayload::with_capacity(len);
        record.extend_from_chunks(&plain.payload);
        record.extend_from_slice(&[plain.typ.into()]);

        let nonce = unique(Nonce::new(&self.iv, number).0);
        let sealed =
            self.key.seal_in_place_append_tag(nonce, Aad::from(make_tls13_aad(len)), &mut record);
        sealed.map_err(|_| Error::EncryptError)?;
        Ok(OutboundOpaqueMessage::new(
            ContentType::ApplicationData,
            ProtocolVersion::TLSv1_2,
            record,
        ))
    }

    fn encrypted_payload_len(&self, len: usize) -> usize {
        len + size_of::<u8>() + TAG_LEN
    }
}

impl MessageDecrypter for Tls13 {
    fn decrypt<'a>(
        &mut self,
        mut record: InboundOpaqueMessage<'a>,
        number: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let nonce = unique(Nonce::new(&self.iv, number).0);
        let aad = Aad::from(make_tls13_aad(record.payload.len()));
        let plain = self.key.open_in_place(nonce, aad, &mut record.payload);
        let len = plain.map_err(|_| Error::DecryptError)?.len();

        record.payload.truncate(len);
        record.into_tls13_unpadded_message()
    }
}

struct Tls12 {
    key: LessSafeKey,
    iv: Iv,
    sent_nonce_len: usize,
}

impl MessageEncrypter for Tls12 {
    fn encrypt(
        &mut self,
        plain: OutboundPlainMessage<'_>,
        number: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let len = plain.payload.len();
        let nonce = Nonce::new(&self.iv, number).0;
        let mut record = PrefixedPayload::with_capacity(self.encrypted_payload_len(len));
        record.extend_from_slice(&nonce[NONCE_LEN - self.sent_nonce_len..]);
        record.extend_from_chunks(&plain.payload);

        let aad = Aad::from(make_tls12_aad(number, plain.typ, plain.version, len));
        let content = &mut record.as_mut()[self.sent_nonce_len..];
        let tag = self.key.seal_in_place_separate_tag(unique(nonce), aad, content);
        record.extend_from_slice(tag.map_err(|_| Error::EncryptError)?.as_ref());
        Ok(OutboundOpaqueMessage::new(plain.typ, plain.version, record))
    }

    fn encrypted_payload_len(&self, len: usize) -> usize {
        self.sent_nonce_len + len + TAG_LEN
    }
}

impl MessageDecrypter for Tls12 {
    fn decrypt<'a>(
        &mut self,
        mut record: InboundOpaqueMessage<'a>,
        number: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let sent = self.sent_nonce_len;
        let len = record.payload.len().checked_sub(sent + TAG_LEN).ok_or(Error::DecryptError)?;
        let mut nonce = Nonce::new(&self.iv, number).0;
        nonce[NONCE_LEN - sent..].copy_from_slice(&record.payload[..sent]);

        let aad = Aad::from(make_tls12_aad(number, record.typ, record.version, len));
        let plain = self.key.open_within(unique(nonce), aad, &mut record.payload, sent..);
        plain.map_err(|_| Error::DecryptError)?;
        if len > PLAINTEXT_LEN_MAX {
            return Err(Error::PeerSentOversizedRecord);
        }

        record.payload.truncate(len);
        Ok(record.into_plain_message())
    }
}

/// rustls gives each record of a key another number.
fn unique(nonce: [u8; NONCE_LEN]) -> aead::Nonce {
    aead::Nonce::assume_unique_for_key(nonce)
}
