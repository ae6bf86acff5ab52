//! Runs the example `node` as a child of this test binary. Cargo does not build examples for a
//! filtered test run, so the one in `target` may be missing or stale.

use std::process::{Command, ExitCode};

use crate::support::{node_example, process};

/// The example's arguments, one on each line.
const ARGUMENTS: &str = "HUSTINGS_TEST_NODE_ARGUMENTS";

pub(super) fn command(arguments: &[String]) -> Command {
    let entry = "processes::node::the_example_keeps_its_released_flags";
    let mut command = process::child_running(&process::this_binary(), &[], entry);
    command.env(ARGUMENTS, arguments.join("\n"));
    command
}

/// Also the entry point of the children that [`command`] starts.
#[test]
fn the_example_keeps_its_released_flags() {
    if process::is_child() {
        let arguments = std::env::var(ARGUMENTS).expect("set by `command`");
        super::scraped::serve_as_member(&arguments);
        let exit = node_example::main_with(arguments.lines().map(str::to_owned));
        let code = (0..=u8::MAX).find(|code| ExitCode::from(*code) == exit);
        std::process::exit(code.expect("an exit code").into());
    }
    let help = command(&["--help".to_owned()]).output().expect("it starts");
    assert!(help.status.success(), "{help:?}");
    let usage = String::from_utf8_lossy(&help.stdout);
    let released = "id listen peer data cluster heartbeat fastest-heartbeat \
                    trust-connection-refused journal clock-ahead tls insecure all";
    for flag in released.split(' ') {
        assert!(usage.contains(&format!("\n  --{flag} ")), "--{flag} is gone: {usage}");
    }
    let wrong = command(&["--unknown".to_owned()]).output().expect("it starts");
    assert_eq!(wrong.status.code(), Some(2));
}
