//! Limits the file of the system's CAs, because the TLS library reads any size.

/// As for the members' certificates.
const FILE_MIB_MAX: u64 = 16;

/// Checks the file that `SSL_CERT_FILE` names, if there is one.
///
/// # Errors
/// It is far too large for a list of certificates.
pub fn check_system_cas() -> Result<(), String> {
    let file = std::env::var_os("SSL_CERT_FILE").and_then(|path| std::fs::metadata(path).ok());
    if file.is_some_and(|file| file.len() > FILE_MIB_MAX << 20) {
        return Err(format!("SSL_CERT_FILE is larger than {FILE_MIB_MAX} MiB: name a PEM file"));
    }
    Ok(())
}
