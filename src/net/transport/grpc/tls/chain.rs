//! Verifies a certificate chain as a peer would, and finds when it expires.

use std::cell::RefCell;
use std::time::Duration;

use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::crypto::WebPkiSupportedAlgorithms;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage, VerifiedPath};

use super::{AUTHORITIES, TlsError, pem_error};
use crate::net::transport::crypto::rejection;

const DAY: u64 = 24 * 3600;
/// The expiry warning starts in the last quarter of a certificate's lifetime. cert-manager renews
/// with a third left.
const WARNING_DIVISOR: u64 = 4;
/// The warning starts at most this many seconds before the expiry.
const WARNING_LEAD_MAX: u64 = 14 * DAY;
/// The first second of the year 10,000: no certificate lasts so long.
const FAR_FUTURE: u64 = 253_402_300_800;

/// The trusted CAs.
#[derive(Debug)]
pub(super) struct Authorities {
    pub(super) roots: RootCertStore,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    /// In the order of `roots`.
    certificates: Vec<CertificateDer<'static>>,
}

/// The expiry times of the certificates from a leaf up to its CA.
#[derive(Debug, Clone, Default)]
pub(super) struct Expiry(Vec<Entry>);

/// One certificate of a chain. Times are Unix seconds.
#[derive(Debug, Clone, Copy)]
struct Entry {
    name: &'static str,
    warn_at: u64,
    end: u64,
}

/// The first and last valid second of a certificate, in Unix seconds.
#[derive(Clone, Copy)]
struct Validity {
    begin: u64,
    end: u64,
}

impl Validity {
    fn lifetime(self) -> u64 {
        self.end.saturating_sub(self.begin)
    }

    fn is_current(self) -> bool {
        (self.begin..=self.end).contains(&UnixTime::now().as_secs())
    }
}

impl Entry {
    fn new(name: &'static str, validity: Validity, leaf_lifetime: u64) -> Entry {
        // Renewals follow the leaf's lifetime, so an issuer needs at least as much notice.
        let lifetime = validity.lifetime().max(leaf_lifetime);
        let notice = WARNING_LEAD_MAX.min(lifetime / WARNING_DIVISOR);
        Entry { name, warn_at: validity.end.saturating_sub(notice), end: validity.end }
    }
}

impl Authorities {
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Result<Authorities, TlsError> {
        let mut roots = RootCertStore::empty();
        for (number, certificate) in (1..).zip(&certificates) {
            roots.add(certificate.clone()).map_err(|_| {
                let reason = format!("certificate {number} in ca.crt is damaged: copy it again");
                pem_error(AUTHORITIES, &reason)
            })?;
        }
        Ok(Authorities { roots, algorithms, certificates })
    }

    /// Whether a peer with these CAs accepts `chain` now, for that usage. The leaf comes first.
    pub(super) fn verify(
        &self,
        chain: &[CertificateDer<'_>],
        usage: KeyUsage,
    ) -> Result<(), String> {
        let Err(error) = self.find_path(chain, usage, &|_| Ok(())) else { return Ok(()) };

        // The error names no certificate. If the leaf's dates are good, an issuer's are not.
        let is_about_time =
            matches!(error, Error::CertExpired { .. } | Error::CertNotValidYet { .. });
        let of_issuer =
            is_about_time && chain.first().and_then(validity).is_some_and(Validity::is_current);
        let prefix = if of_issuer { "an intermediate certificate in tls.crt: " } else { "" };
        Err(format!("{prefix}{}", explain(&error)))
    }

    /// The expiry of the longest-lived path from `chain` to one of these CAs. During a renewal the
    /// files may hold an issuer twice, and peers then use whichever is valid.
    pub(super) fn expiry(&self, chain: &[CertificateDer<'_>]) -> Expiry {
        let paths = RefCell::new(Vec::new());
        // Refusing each path makes the verifier offer the next.
        let _ = self.find_path(chain, KeyUsage::client_auth(), &|path| {
            paths.borrow_mut().push(self.expiry_of(path));
            Err(Error::UnknownIssuer)
        });

        paths
            .into_inner()
            .into_iter()
            .max_by_key(|path| (path.end(), path.warn_at()))
            .unwrap_or_default()
    }

    fn find_path(
        &self,
        chain: &[CertificateDer<'_>],
        usage: KeyUsage,
        accept: &dyn Fn(&VerifiedPath<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (leaf, others) = chain.split_first().ok_or(Error::BadDer)?;
        let algorithms = self.algorithms.all;
        let roots = &self.roots.roots;
        let now = UnixTime::now();
        EndEntityCert::try_from(leaf)?
            .verify_for_usage(algorithms, roots, others, now, usage, None, Some(accept))
            .map(drop)
    }

    fn expiry_of(&self, path: &VerifiedPath<'_>) -> Expiry {
        let leaf = validity(&path.end_entity().der());
        let mut certificates = vec![
            ("the certificate of this node", leaf),
            ("the CA certificate in ca.crt", self.root_validity(path)),
        ];
        for issuer in path.intermediate_certificates() {
            certificates.push(("an intermediate certificate in tls.crt", validity(&issuer.der())));
        }

        let leaf_lifetime = leaf.map_or(0, Validity::lifetime);
        let entries = certificates
            .into_iter()
            .filter_map(|(name, validity)| Some(Entry::new(name, validity?, leaf_lifetime)));
        Expiry(entries.collect())
    }

    /// The validity of the CA at which `path` ends. Of several copies, the last to expire counts.
    fn root_validity(&self, path: &VerifiedPath<'_>) -> Option<Validity> {
        let roots = self.roots.roots.iter().zip(&self.certificates);
        roots
            .filter(|(root, _)| *root == path.anchor())
            .filter_map(|(_, certificate)| validity(certificate))
            .max_by_key(|validity| validity.end)
    }
}

/// The first and last valid second of a certificate; `None` unless it is X.509 v3. The verifier has
/// no getters for them, but its errors for a time outside that range include them.
fn validity(certificate: &CertificateDer<'_>) -> Option<Validity> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let error_at = |seconds| {
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        certificate.verify_for_usage(&[], &[], &[], time, KeyUsage::client_auth(), None, None).err()
    };

    let Some(Error::CertExpired { not_after, .. }) = error_at(FAR_FUTURE) else { return None };
    let begin = match error_at(0) {
        Some(Error::CertNotValidYet { not_before, .. }) => not_before.as_secs(),
        _ => 0,
    };
    Some(Validity { begin, end: not_after.as_secs() })
}

impl Expiry {
    fn end(&self) -> u64 {
        self.0.iter().map(|entry| entry.end).min().unwrap_or(FAR_FUTURE)
    }

    fn warn_at(&self) -> u64 {
        self.0.iter().map(|entry| entry.warn_at).min().unwrap_or(FAR_FUTURE)
    }

    /// The time until the first certificate expires.
    pub(super) fn remaining(&self) -> Duration {
        Duration::from_secs(self.end()).saturating_sub(since_epoch())
    }

    /// There is a [warning](Expiry::warning) once less than this [remains](Expiry::remaining).
    pub(super) fn threshold(&self) -> Duration {
        Duration::from_secs(self.end().saturating_sub(self.warn_at()))
    }

    /// Which certificate is near its expiry, if one is.
    pub(super) fn warning(&self) -> Option<String> {
        let now = since_epoch().as_secs();
        let due = self.0.iter().filter(|entry| entry.warn_at <= now);
        let Entry { name, end, .. } = due.min_by_key(|entry| entry.end)?;
        Some(match end.checked_sub(now) {
            Some(left) => format!("{name} expires in {}: replace it", format_duration(left)),
            None => format!("{name} has expired: replace it"),
        })
    }
}

fn since_epoch() -> Duration {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// Formats in the largest unit of which there are at least two. The text must change rarely,
/// because each change logs the condition again.
fn format_duration(seconds: u64) -> String {
    let units = [(DAY, "days"), (3600, "hours"), (60, "minutes")];
    match units.into_iter().find(|(unit, _)| seconds >= 2 * unit) {
        Some((unit, name)) => format!("{} {name}", seconds / unit),
        None => "less than 2 minutes".to_owned(),
    }
}

/// Describes the cause and the remedy of a verification error.
pub(super) fn explain(error: &Error) -> String {
    let text = match error {
        Error::CertExpired { .. } => "it has expired: renew it",
        Error::CertNotValidYet { time, not_before } => {
            let wait = format_duration(not_before.as_secs().saturating_sub(time.as_secs()));
            return format!("it is not valid yet: wait {wait}, or correct this host's clock");
        }
        Error::UnknownIssuer | Error::InvalidSignatureForPublicKey => {
            "it is signed by an unknown CA: append the missing intermediate certificates to tls.crt, or add its \
             CA to ca.crt"
        }
        Error::RequiredEkuNotFoundContext(_) | Error::EmptyEkuExtension => {
            "it or an intermediate certificate lacks an extended key usage: a member needs both \
             serverAuth and clientAuth"
        }
        Error::UnsupportedSignatureAlgorithmContext(_)
        | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            "its chain has an unsupported signature, such as SHA-1 or P-521, or ca.crt holds \
             another CA of the same name: use SHA-256 or SHA-384 with P-256, P-384 or RSA"
        }
        other => return rejection::explain(other),
    };
    text.to_owned()
}
