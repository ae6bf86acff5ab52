//! Signals and a closed terminal. These tests read `/proc`.

use std::io::{Read, Write};
use std::path::Path;
use std::process::{ChildStdin, Command, Stdio};

use rustix::process::Signal;

use super::commands::code_and_output;
use crate::support::members::signal;
use crate::support::waiting::wait_for;

/// Ctrl-C stops a hunt, which prints its totals so far.
#[test]
fn an_interrupted_hunt_prints_its_totals() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(env!("CARGO_BIN_EXE_hustings"));
    command.args(["sim", "hunt", "--seeds", "0..1000000000"]).current_dir(directory.path());
    let child =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the tool runs");
    let pid = child.id().to_string();

    // SIGINT would kill it silently until its handler is installed. Bit 1 of `SigCgt` shows that.
    let handles_sigint = || {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).unwrap_or("0");
        u64::from_str_radix(caught.trim(), 16).unwrap_or_default() & 0b10 != 0
    };
    wait_for("its signal handler", handles_sigint);

    signal(pid.parse().expect("a process id"), Signal::INT);
    let (status, out, _) = code_and_output(&child.wait_with_output().expect("it ends"));
    assert_eq!(status, 0, "{out}");
    assert!(out.contains("interrupted: ") && out.contains("verdict: holds"), "{out}");
}

/// Runs `sim watch` on a pseudo-terminal. Once the screen is drawn, calls `end` with the terminal's
/// input and the PID. Returns whether it exited with 0, and all its output.
fn on_a_terminal(end: impl FnOnce(&mut ChildStdin, &str)) -> (bool, String) {
    const SHOWN: &str = "No link is cut";
    crate::support::process::find("script");
    let tool = Path::new(env!("CARGO_BIN_EXE_hustings"));
    let line = format!("stty rows 24 cols 80; echo $$; exec '{}' sim watch", tool.display());
    let mut script = Command::new("timeout");
    script.args(["60", "script", "-qefc", &line, "/dev/null"]).env("TERM", "xterm");
    let mut script =
        script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
    let (mut keys, mut screen) =
        (script.stdin.take().expect("piped"), script.stdout.take().expect("piped"));

    let (mut seen, mut bytes) = (String::new(), [0; 4096]);
    let mut end = Some(end);
    while let Ok(read @ 1..) = screen.read(&mut bytes) {
        seen += &String::from_utf8_lossy(&bytes[..read]);
        if seen.contains(SHOWN)
            && let Some(end) = end.take()
        {
            end(&mut keys, seen.lines().next().unwrap_or_default().trim());
        }
    }

    let status = script.wait().expect("it ends");
    assert!(end.is_none(), "{status}: {seen}");
    (status.success(), seen)
}

#[test]
#[ignore = "needs script (util-linux)"]
fn the_tui_exits_when_its_terminal_closes() {
    let parent = |process: &str| {
        let status = std::fs::read_to_string(format!("/proc/{process}/status")).ok()?;
        Some(status.split_once("PPid:")?.1.split_whitespace().next()?.to_owned())
    };
    let mut screen = None;
    let closed = |_: &mut ChildStdin, process: &str| {
        let terminal = parent(process).expect("it runs below `script`");
        screen = Some(process.to_owned());
        signal(terminal.parse().expect("a process id"), Signal::KILL);
    };

    on_a_terminal(closed);
    let screen = screen.expect("it was shown");
    wait_for("the TUI to exit", || parent(&screen).is_none());
}

#[test]
#[ignore = "needs script (util-linux)"]
fn the_terminal_is_restored_after_a_key_and_after_a_signal() {
    let quits = |keys: &mut ChildStdin, _: &str| keys.write_all(b"q").expect("a key");
    let interrupts = |keys: &mut ChildStdin, _: &str| keys.write_all(b"\x03").expect("a key");
    let terminates = |_: &mut ChildStdin, process: &str| {
        signal(process.parse().expect("a process id"), Signal::TERM);
    };

    for (ended_well, seen) in
        [on_a_terminal(quits), on_a_terminal(interrupts), on_a_terminal(terminates)]
    {
        assert!(ended_well, "{seen}");
        // These sequences enter and leave the alternate screen.
        let (entered, left) = (seen.find("\x1b[?1049h"), seen.rfind("\x1b[?1049l"));
        assert!(entered.is_some() && left > entered, "{seen:?}");
    }
}
