//! Runs a backend as a child process, and queries it over HTTP.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::support::ports;
use crate::support::process::ChildProcess;
use crate::support::waiting::poll;

/// A program that runs until this is dropped.
pub struct Program {
    name: &'static str,
    child: ChildProcess,
    folder: tempfile::TempDir,
}

/// The top of the repository, also from the package `examples/agents`.
fn root() -> &'static Path {
    let mut above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    above.find(|dir| dir.join("examples/backends").is_dir()).expect("examples/backends")
}

/// A file of `examples/backends`.
pub fn config(name: &str) -> PathBuf {
    root().join("examples/backends").join(name)
}

/// Returns `N` free loopback addresses.
pub fn addresses<const N: usize>() -> [String; N] {
    std::array::from_fn(|_| ports::free())
}

/// The port of an address.
pub fn port(address: &str) -> &str {
    address.rsplit_once(':').expect("an address").1
}

impl Program {
    /// Starts a program. `configure` gets its command and its temporary directory.
    pub fn start(
        name: &'static str,
        program: &Path,
        configure: impl FnOnce(&mut Command, &Path),
    ) -> Program {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let log = File::create(folder.path().join("log")).expect("a log file");

        let mut command = Command::new(program);
        command.current_dir(root()).stdin(Stdio::null());
        command.stdout(log.try_clone().expect("a second handle")).stderr(log);
        configure(&mut command, folder.path());
        Program { name, child: ChildProcess::spawn(&mut command), folder }
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Waits until a `GET` of `path` succeeds. Fails if the program exits.
    pub fn ready(&mut self, address: &str, path: &str) {
        let name = self.name;
        poll(&format!("{name} to be ready"), || {
            if let Some(status) = self.child.exit_status() {
                panic!("{name} has ended ({status}): {}", self.log());
            }
            get(address, path).map(|_| ())
        });
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill();

        if std::thread::panicking() {
            let log = self.log();
            let tail: Vec<&str> = log.lines().rev().take(20).collect();
            for line in tail.iter().rev() {
                let _ = writeln!(std::io::stderr(), "{} | {line}", self.name);
            }
        }
    }
}

/// Sends a `GET`. Returns the response body if the status is 200.
pub fn get(address: &str, path: &str) -> Option<Vec<u8>> {
    request(address, &format!("GET {path}"), "Accept: application/json", &[])
}

/// Posts a protobuf message. Returns the response body if the status is 200.
pub fn post(address: &str, path: &str, body: &[u8]) -> Option<Vec<u8>> {
    let headers = format!("Content-Type: application/x-protobuf\r\nContent-Length: {}", body.len());
    request(address, &format!("POST {path}"), &headers, body)
}

/// Uses HTTP/1.0, so that the response ends when the connection closes.
fn request(address: &str, method_and_path: &str, headers: &str, body: &[u8]) -> Option<Vec<u8>> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(20))).ok()?;
    write!(stream, "{method_and_path} HTTP/1.0\r\nHost: {address}\r\n{headers}\r\n\r\n").ok()?;
    stream.write_all(body).ok()?;

    let mut response = Vec::new();
    stream.read_to_end(&mut response).ok()?;
    let end = response.windows(4).position(|four| four == b"\r\n\r\n")?;
    let head = String::from_utf8_lossy(&response[..end]).into_owned();
    let status = head.split_whitespace().nth(1)?;
    (status == "200").then(|| response.split_off(end + 4))
}

/// Like [`get`], and parses the body as JSON.
pub fn get_json(address: &str, path: &str) -> Option<Value> {
    serde_json::from_slice(&get(address, path)?).ok()
}

/// Percent-encodes a query parameter.
pub fn escaped(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte);
    text.bytes()
        .map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

/// Sets environment variables.
pub fn variables<V: AsRef<OsStr>>(
    command: &mut Command,
    variables: impl IntoIterator<Item = (&'static str, V)>,
) {
    for (name, value) in variables {
        command.env(name, value.as_ref());
    }
}
