//! Checks the user's command, and starts it through the launcher (`launcher.rs`).

use std::ffi::{OsStr, OsString};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Access, access};
use rustix::process::Pid;

use super::activation;
use super::channel::{Launch, SECRET_VAR};
use super::deadline::Timestamp;
use super::launcher::{Listener, ROLE, SOCKET_VAR};

/// The variables that the command does not inherit. A nested `hustings run` would apply them to its
/// own command.
const NOT_INHERITED: [&str; 10] = [
    "HUSTINGS_RESTART",
    "HUSTINGS_SCHEDULE",
    "HUSTINGS_ATTEMPTS",
    "HUSTINGS_RETRY_FOR",
    "HUSTINGS_TIMEOUT",
    "HUSTINGS_STANDBY",
    "HUSTINGS_SOCKET_MODE",
    "HUSTINGS_KILL_HOLDER",
    // These describe a run of an outer member. A scheduled command gets its own.
    "HUSTINGS_DUE",
    "HUSTINGS_ATTEMPT",
];

/// Returns a `Command` that runs this executable as the guard or the launcher.
pub(super) fn this_program(role: &str) -> io::Result<Command> {
    // This path names the running program even after an upgrade has replaced its file.
    let path =
        if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { env::current_exe()? };
    let mut command = Command::new(path);
    command.arg0("hustings").arg(role);
    Ok(command)
}

/// Starts the command in a process group of its own. Runs in the guard. The launcher gives up if
/// the lease deadline `expires_at` passes first, unless `listener` has a later one.
pub(super) fn spawn(
    command: &[OsString],
    launch: Launch,
    expires_at: Timestamp,
    listener: &Listener,
) -> io::Result<Pid> {
    let mut launcher = this_program(ROLE)?;
    launcher.args([std::process::id().to_string(), expires_at.0.to_string()]).args(command);

    // An inherited TRACESTATE belongs to another trace. The other two are meant for the guard.
    launcher
        .env_remove("TRACESTATE")
        .env_remove(SECRET_VAR)
        .env_remove(super::runtime_dir::DATA_VAR);
    if launch.environment.iter().any(|(name, _)| name == super::socket::ENV_VAR) {
        // A `--standby` command reports progress on the member's socket, not by touching a file.
        launcher.env_remove(super::alive_file::ENV_VAR);
    }
    for name in NOT_INHERITED {
        launcher.env_remove(name);
    }
    // systemd's `LISTEN_PID` and `WATCHDOG_PID` are passed down until they name the command.
    activation::pass_on(&mut launcher);
    launcher.envs(launch.environment).env(SOCKET_VAR, &listener.name).process_group(0);

    // Resolving `$PWD` again follows a symbolic link to the current release.
    if launch.enters_pwd
        && let Some(pwd) = pwd()
        && pwd.is_dir()
    {
        launcher.current_dir(pwd);
    }

    let [discards_stdout, discards_stderr] = launch.discards;
    let stream = |discards| if discards { Stdio::null() } else { Stdio::inherit() };
    launcher.stdout(stream(discards_stdout)).stderr(stream(discards_stderr));

    Ok(Pid::from_child(&launcher.spawn()?))
}

/// Whether `$PWD` names the working directory. A parent that is no shell may have left a stale one.
pub(super) fn is_in_pwd() -> bool {
    let identity = |path: &Path| fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
    let Some(pwd) = pwd().and_then(|pwd| identity(&pwd)) else { return false };
    identity(Path::new(".")) == Some(pwd)
}

fn pwd() -> Option<PathBuf> {
    env::var_os("PWD").map(PathBuf::from).filter(|pwd| pwd.is_absolute())
}

/// Whether the reader of standard output, and that of standard error, is gone.
pub(super) fn broken_streams() -> [bool; 2] {
    let stdout = io::stdout();
    let stderr = io::stderr();
    let mut streams = [PollFd::new(&stdout, PollFlags::OUT), PollFd::new(&stderr, PollFlags::OUT)];
    let _ = poll(&mut streams, Some(&Timespec::default()));

    streams.map(|stream| stream.revents().intersects(PollFlags::ERR | PollFlags::HUP))
}

/// Checks `program` at startup, so that a mistake does not wait for the first failover.
pub(super) fn check(program: &OsStr) -> Result<(), String> {
    let checked = locate(program).and_then(|file| check_script(&file));
    checked.map_err(|reason| format!("cannot run {program:?}: {reason}"))
}

fn locate(program: &OsStr) -> Result<PathBuf, String> {
    let hint = if program.as_bytes().contains(&b' ') {
        ". No shell is involved: pass each argument separately, or use `sh -c '...'`"
    } else {
        ""
    };

    if program.as_bytes().contains(&b'/') {
        let file = PathBuf::from(program);
        return executable(&file).map(|()| file).map_err(|reason| reason + hint);
    }

    let path = env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    let mut files = env::split_paths(&path).map(|directory| directory.join(program));
    files.find(|file| executable(file).is_ok()).ok_or_else(|| {
        format!(
            "PATH has no executable file of that name. Install it, or give its path, such as \
             ./worker{hint}"
        )
    })
}

fn executable(file: &Path) -> Result<(), String> {
    match fs::metadata(file) {
        Err(error) => Err(format!("{error}. Check the path")),
        Ok(found) if !found.is_file() => Err("it is not a file. Name a program".to_owned()),
        Ok(_) => access(file, Access::EXEC_OK)
            .map_err(|_| "it is not executable. Run `chmod +x` on it".to_owned()),
    }
}

/// Checks that a script has a usable `#!` line. A binary always passes.
fn check_script(file: &Path) -> Result<(), String> {
    let mut head = Vec::new();
    // A program may be executable and not readable.
    if fs::File::open(file).and_then(|file| file.take(256).read_to_end(&mut head)).is_err() {
        return Ok(());
    }

    let Some(script) = head.strip_prefix(b"#!") else {
        // The C library would hand such a file to a shell. UTF-16 text has zero bytes, as a binary
        // does, and is recognized by its byte order mark.
        let is_text = !head.contains(&0) || head.starts_with(b"\xff\xfe");
        let remedy = "it is a text file that does not begin with `#!`. Add that line, save it as \
                      UTF-8 without a byte order mark, or name its interpreter before it";
        return if is_text { Err(remedy.to_owned()) } else { Ok(()) };
    };

    let line = script.split(|byte| *byte == b'\n').next().unwrap_or_default();
    if line.ends_with(b"\r") {
        return Err("its `#!` line ends with CRLF. Save it with LF line endings".to_owned());
    }

    let interpreter = line.trim_ascii().split(u8::is_ascii_whitespace).next().unwrap_or_default();
    let interpreter = Path::new(OsStr::from_bytes(interpreter));
    executable(interpreter).map_err(|reason| format!("its interpreter {interpreter:?}: {reason}"))
}
