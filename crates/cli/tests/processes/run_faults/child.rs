//! The supervised program: it and its own child write to the store until they are killed.

use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use super::processes::Process;
use super::store::{self, Write};
use crate::support::process;

/// The folder with the store's socket.
const FOLDER: &str = "FAULT_FOLDER";
const IS_GRANDCHILD: &str = "FAULT_GRANDCHILD";
/// While the folder has this file, the child ignores SIGTERM. The grandchild always does.
pub(super) const IGNORE_SIGTERM: &str = "ignore-sigterm";
const INTERVAL: Duration = Duration::from_millis(4);

/// The command that runs the current test as the child.
pub(super) fn command(folder: &Path) -> Vec<String> {
    let child = process::child();
    let mut words = vec!["env".to_owned(), format!("{FOLDER}={}", folder.display())];
    for (name, value) in child.get_envs() {
        words.push(format!("{}={}", name.display(), value.unwrap().display()));
    }
    words.push(child.get_program().display().to_string());
    words.extend(child.get_args().map(|word| word.display().to_string()));
    words
}

pub(super) fn main() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(write_until_stopped());
}

/// Ignores whether the store accepts its writes, so only a signal or the end of the test stops it.
async fn write_until_stopped() {
    let variable = |name| std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set"));
    let folder = PathBuf::from(variable(FOLDER));
    let mut sigterm = signal(SignalKind::terminate()).unwrap();
    // The kernel sends SIGHUP to a stopped group whose parent dies. That must not do the guard's job.
    let _sighup = signal(SignalKind::hangup()).unwrap();

    let mut write = Write {
        at: Duration::ZERO,
        fence: variable("HUSTINGS_FENCE").parse().unwrap(),
        node: variable("HUSTINGS_NODE"),
        writer: Process::with_id(std::process::id()).unwrap(),
        is_grandchild: std::env::var_os(IS_GRANDCHILD).is_some(),
        after_sigterm: false,
        accepted: false,
    };
    let _grandchild =
        (!write.is_grandchild).then(|| process::child().env(IS_GRANDCHILD, "1").spawn().unwrap());

    let socket = UnixDatagram::unbound().unwrap();
    loop {
        write.at = store::now();
        if socket.send_to(&serde_json::to_vec(&write).unwrap(), store::path(&folder)).is_err() {
            return;
        }
        if tokio::time::timeout(INTERVAL, sigterm.recv()).await.is_ok() {
            if !write.is_grandchild && !folder.join(IGNORE_SIGTERM).exists() {
                return;
            }
            write.after_sigterm = true;
        }
    }
}
