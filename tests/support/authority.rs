//! Temporary certificate authorities and member certificates.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use hustings::transport::grpc::Tls;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType,
    date_time_ymd,
};
use time::OffsetDateTime;

/// A root or an intermediate CA.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    root: String,
    /// The certificates from this one up to the root, without the root.
    pub intermediates: String,
}

/// The content of a TLS directory.
#[derive(Clone)]
pub struct Files {
    pub ca: String,
    pub certificate: String,
    pub key: String,
}

impl Files {
    /// Each file is replaced atomically, one after the other.
    pub fn write(&self, directory: &Path) {
        fs::create_dir_all(directory).expect("a directory");
        let Files { ca, certificate, key } = self;
        for (name, text) in [("ca.crt", ca), ("tls.crt", certificate), ("tls.key", key)] {
            fs::write(directory.join("new"), text).expect("it can be written");
            fs::rename(directory.join("new"), directory.join(name)).expect("it can be renamed");
        }
    }
}

/// Returns an edit that makes a certificate valid from `begin` to `end`, in seconds from now.
pub fn valid(begin: i64, end: i64) -> impl Fn(&mut CertificateParams) + Copy {
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("after 1970");
    let at = move |seconds| date_time_ymd(1970, 1, 1) + now + time::Duration::seconds(seconds);
    move |params| (params.not_before, params.not_after) = (at(begin), at(end))
}

fn ca_params(edit: impl FnOnce(&mut CertificateParams)) -> (CertificateParams, KeyPair) {
    let mut params = CertificateParams::new([]).expect("no names");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);

    // A certificate refers to its issuer by name, so each CA needs a unique one.
    let key = KeyPair::generate().expect("a key");
    let name = format!("authority {:?}", &key.public_key_raw()[..8]);
    params.distinguished_name.push(DnType::CommonName, name);

    edit(&mut params);
    (params, key)
}

impl Authority {
    pub fn new() -> Authority {
        Authority::root(|_| {})
    }

    pub fn root(edit: impl FnOnce(&mut CertificateParams)) -> Authority {
        let (params, key) = ca_params(edit);
        let issuer = CertifiedIssuer::self_signed(params, key).expect("an authority");
        Authority { root: issuer.pem(), issuer, intermediates: String::new() }
    }

    pub fn intermediate(&self, edit: impl FnOnce(&mut CertificateParams)) -> Authority {
        let (params, key) = ca_params(edit);
        let issuer = CertifiedIssuer::signed_by(params, key, &self.issuer).expect("an authority");
        let intermediates = issuer.pem() + &self.intermediates;
        Authority { root: self.pem(), issuer, intermediates }
    }

    /// Another certificate for an intermediate CA, with its name and key.
    pub fn recertify(
        &self,
        other: &Authority,
        edit: impl FnOnce(&mut CertificateParams),
    ) -> String {
        let (mut params, _) = ca_params(edit);
        let name = format!("authority {:?}", &other.issuer.key().public_key_raw()[..8]);
        params.distinguished_name.push(DnType::CommonName, name);
        params.signed_by(other.issuer.key(), &self.issuer).expect("a signature").pem()
    }

    /// The root certificate.
    pub fn pem(&self) -> String {
        self.root.clone()
    }

    /// Returns a certificate and its key. A name with `://` becomes a URI SAN, any other a DNS SAN.
    pub fn issue(&self, names: &[&str], is_expired: bool) -> (String, String) {
        let year = if is_expired { 2020 } else { 4096 };
        self.issue_until(names, date_time_ymd(year, 1, 1))
    }

    /// Returns TLS settings whose certificate expires in `days` days and one hour.
    pub fn ending_in(&self, days: u32, names: &[&str]) -> Tls {
        let hours = Duration::from_hours(1) * (days * 24 + 1);
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970");
        let (certificate, key) = self.issue_until(names, date_time_ymd(1970, 1, 1) + now + hours);
        Tls::from_pem(self.pem(), certificate, key).expect("they fit")
    }

    fn issue_until(&self, names: &[&str], end: OffsetDateTime) -> (String, String) {
        let files = self.files(names, |params| params.not_after = end);
        (files.certificate, files.key)
    }

    pub fn files(&self, names: &[&str], edit: impl FnOnce(&mut CertificateParams)) -> Files {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new([]).expect("no names");
        let name = |name: &&str| {
            let text = (*name).try_into().expect("ASCII");
            if name.contains("://") { SanType::URI(text) } else { SanType::DnsName(text) }
        };
        params.subject_alt_names = names.iter().map(name).collect();
        edit(&mut params);

        let own = params.signed_by(&key, &self.issuer).expect("a signature").pem();
        Files { ca: self.pem(), certificate: own + &self.intermediates, key: key.serialize_pem() }
    }

    pub fn tls(&self, names: &[&str]) -> Tls {
        self.tls_trusting(self, names)
    }

    /// Returns TLS settings with a certificate from this CA that trust only `other`.
    pub fn tls_trusting(&self, other: &Authority, names: &[&str]) -> Tls {
        let (certificate, key) = self.issue(names, false);
        Tls::from_pem(other.pem(), certificate, key).expect("they fit")
    }

    pub fn expired(&self, names: &[&str]) -> Tls {
        let (certificate, key) = self.issue(names, true);
        Tls::from_pem(self.pem(), certificate, key).expect("they fit")
    }

    /// Writes a TLS directory with a new certificate for `node`, and `authorities` as its `ca.crt`.
    pub fn write(&self, directory: &Path, authorities: &str, node: &str) {
        Files { ca: authorities.to_owned(), ..self.files(&[node], |_| {}) }.write(directory);
    }
}
