//! Child processes: outside programs, and this test binary started again.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};

use super::waiting::wait_for;

/// Set in a child, to the name of the test that it runs.
const CHILD: &str = "HUSTINGS_TEST_CHILD";

/// A child process that is killed when dropped, so that a failed test leaves none behind.
pub struct ChildProcess(Child);

impl ChildProcess {
    pub fn spawn(command: &mut Command) -> ChildProcess {
        let child = command.spawn();
        ChildProcess(child.unwrap_or_else(|error| panic!("{command:?} does not start: {error}")))
    }

    pub fn pid(&self) -> i32 {
        self.0.id().cast_signed()
    }

    /// Returns `None` while the process runs.
    pub fn exit_status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().expect("a child of this process")
    }

    pub fn wait_for_exit(&mut self) -> ExitStatus {
        wait_for("a child process to exit", || self.exit_status())
    }

    /// Kills the process if it still runs, and waits for it.
    pub fn kill(&mut self) -> std::io::Result<ExitStatus> {
        self.0.kill()?;
        self.0.wait()
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}

/// The path of an outside program. Fails the test if it is missing.
pub fn find(name: &str) -> PathBuf {
    find_any(&[name])
}

/// Like [`find`], for a program that has several names.
pub fn find_any(names: &[&str]) -> PathBuf {
    let path = env::var_os("PATH").unwrap_or_default();
    let find = |name| env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file());
    names.iter().find_map(find).unwrap_or_else(|| {
        panic!(
            "{} is not on PATH: install it (see docs/internals/contributing.md)",
            names.join(" or ")
        )
    })
}

/// Whether this process was started by [`child`] to run the current test.
pub fn is_child() -> bool {
    env::var(CHILD).is_ok_and(|test| test == current_test())
}

/// A command that runs the current test again, with [`is_child`] true.
pub fn child() -> Command {
    child_running(&this_binary(), &[], &current_test())
}

/// A command that runs one test of `binary` as a child. `arguments` come first on its command line,
/// where the harness takes them for names of further tests.
pub fn child_running(binary: &Path, arguments: &[&str], test: &str) -> Command {
    let mut command = Command::new(binary);
    command.args(arguments).args([test, "--exact", "--include-ignored", "--nocapture", "--quiet"]);
    command.env(CHILD, test);
    command
}

/// Isolates a test that needs global state, such as a subscriber or a provider, to itself.
///
/// Runs the current test in a child, fails if that fails, and returns true. Returns false in the child.
#[must_use]
pub fn passed_in_child() -> bool {
    if is_child() {
        return false;
    }

    let output = child().output().expect("the test binary starts");
    let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success() && out.contains("ok. 1 passed"), "{out}{err}");
    true
}

pub fn this_binary() -> PathBuf {
    env::current_exe().expect("the path of this test binary")
}

/// The harness names each test's thread after the test.
pub fn current_test() -> String {
    std::thread::current().name().expect("called on the test's thread").to_owned()
}
