//! The certificate files of the members and of the operator.

use std::fs;
use std::io;
use std::path::PathBuf;

use hustings::internal::grpc::Security;
use hustings::transport::grpc::Tls;
use rand::RngExt;
use rand::rngs::StdRng;

use crate::authority::Authority;
pub use crate::member::OPERATOR;

/// A folder with a directory for each name.
pub struct Certificates {
    folder: PathBuf,
    issuer: Authority,
    /// The CA that is trusted beside the issuer, during a rotation.
    other: Option<Authority>,
}

impl Certificates {
    /// The steps to a new CA. All certificates are issued again after each.
    pub const ROTATION: [fn(&mut Certificates); 3] = [
        |it| it.other = Some(Authority::new()),
        |it| it.other.iter_mut().for_each(|new| std::mem::swap(new, &mut it.issuer)),
        |it| it.other = None,
    ];

    /// Creates a CA, and issues the operator's certificate.
    pub fn new(folder: PathBuf) -> Certificates {
        let certificates = Certificates { folder, issuer: Authority::new(), other: None };
        certificates.issue(OPERATOR);
        certificates
    }

    /// Returns the arguments that make a member use these certificates.
    pub fn arguments(&self) -> [String; 2] {
        ["--certificates".to_owned(), self.folder.display().to_string()]
    }

    /// Writes good files for that name.
    pub fn issue(&self, name: &str) {
        let trusted: String = self.other.iter().chain([&self.issuer]).map(Authority::pem).collect();
        self.issuer.write(&self.folder.join(name), &trusted, name);
    }

    /// Writes files that no peer would accept.
    pub fn issue_badly(&self, name: &str, random: &mut StdRng) -> io::Result<()> {
        let good = || self.issuer.issue(&[name], false);
        let (what, (certificate, key)) = match random.random_range(0..5) {
            0 => ("has another name", self.issuer.issue(&["somebody-else"], false)),
            1 => ("has expired", self.issuer.issue(&[name], true)),
            2 => ("is of an unknown CA", Authority::new().issue(&[name], false)),
            3 => ("does not match its key", (good().0, good().1)),
            _ => ("is truncated", (good().0[..200].to_owned(), good().1)),
        };

        println!("{:11}the certificate of {name} {what}", "");
        fs::write(self.folder.join(name).join("tls.crt"), certificate)?;
        fs::write(self.folder.join(name).join("tls.key"), key)
    }

    /// Returns the operator's TLS settings.
    pub fn security(&self) -> io::Result<Security> {
        Tls::from_directory(self.folder.join(OPERATOR)).map(Security::Tls).map_err(io::Error::other)
    }
}
