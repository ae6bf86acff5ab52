//! Lists the processes in the guard's session: all that the command has started, except daemons.
//!
//! A wrapper such as `timeout`, or a shell with job control, leaves the command's process group but
//! stays in the session. Only Linux's `/proc` has the list, so it is empty elsewhere.

use std::fs;

use rustix::process::{Pid, getpid};

const SHELLS: [&str; 9] = ["sh", "ash", "bash", "busybox", "dash", "ksh", "ksh93", "mksh", "zsh"];

/// The IDs are those of `/proc`, which may belong to an outer PID namespace.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Process {
    pub(super) id: i32,
    pub(super) parent: i32,
    group: i32,
    session: i32,
}

/// Returns the running processes of this session, other than this one.
pub(super) fn others() -> Vec<Process> {
    let Some(own) = Process::read("self") else { return Vec::new() };
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };

    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let all = names.filter(|name| name.parse::<u32>().is_ok()).filter_map(|id| Process::read(&id));
    all.filter(|process| process.session == own.session && process.id != own.id).collect()
}

/// Returns the running processes of a group. Lists none if their IDs are not this namespace's.
pub(super) fn group(group: Pid) -> Vec<Process> {
    if Process::read("self").is_none_or(|own| own.id != getpid().as_raw_pid()) {
        return Vec::new();
    }
    others().into_iter().filter(|process| process.group == group.as_raw_pid()).collect()
}

impl Process {
    /// Goes by the executable, since a process that runs a script has the script's name.
    pub(super) fn is_shell(&self) -> bool {
        let path = fs::read_link(format!("/proc/{}/exe", self.id)).unwrap_or_default();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        // An upgrade of the system may have replaced the file.
        SHELLS.contains(&name.trim_end_matches(" (deleted)"))
    }

    fn read(name: &str) -> Option<Process> {
        let stat = fs::read(format!("/proc/{name}/stat")).ok()?;
        Process::parse(&String::from_utf8_lossy(&stat))
    }

    /// Parses `ID (NAME) STATE PARENT GROUP SESSION ...`. `None` for a process that has exited.
    fn parse(stat: &str) -> Option<Process> {
        // The name may contain spaces and parentheses.
        let (id, _) = stat.split_once(' ')?;
        let (_, fields) = stat.rsplit_once(") ")?;
        let mut fields = fields.split(' ');
        if matches!(fields.next()?, "Z" | "X") {
            return None;
        }

        let mut numbers = fields.map_while(|field| field.parse().ok());
        Some(Process {
            id: id.parse().ok()?,
            parent: numbers.next()?,
            group: numbers.next()?,
            session: numbers.next()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Process;

    #[test]
    fn a_name_cannot_pass_for_the_fields_after_it() {
        let process = Process { id: 7, parent: 4, group: 5, session: 6 };
        assert_eq!(Process::parse("7 (a) Z 1 2 3) S 4 5 6 0 -1"), Some(process));
    }

    #[test]
    fn a_zombie_does_not_run() {
        assert_eq!(Process::parse("7 (sleep) Z 4 5 6 0 -1"), None);
    }
}
