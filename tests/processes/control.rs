//! Address flags and signals for members that run as processes.

use rustix::process::{Pid, Signal, kill_process};

/// Returns `--listen` with the address of `node`, and `--peer` for each other member.
pub(crate) fn address_flags<'a>(
    node: &str,
    members: impl IntoIterator<Item = (&'a str, &'a String)>,
) -> Vec<String> {
    let flags = members.into_iter().flat_map(|(name, address)| match name == node {
        true => ["--listen".to_owned(), address.clone()],
        false => ["--peer".to_owned(), format!("{name}={address}")],
    });
    flags.collect()
}

/// Signals a process, which must exist.
pub(crate) fn signal(pid: i32, signal: Signal) {
    try_signal(pid, signal).expect("it exists");
}

pub(crate) fn try_signal(pid: i32, signal: Signal) -> rustix::io::Result<()> {
    kill_process(Pid::from_raw(pid).expect("a process"), signal)
}
