//! Makes a member's disk syncs hang or fail, as selected by a control file.
//!
//! A small C library, built for each run and loaded with `LD_PRELOAD`, intercepts the calls.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The source of the preloaded library.
const SOURCE: &str = include_str!("disk.c");
/// The environment variable with the path of the control file.
const CONTROL_FILE: &str = "CHAOS_DISK";

/// An injected disk fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskFault {
    /// Every sync blocks until the fault is cleared.
    Hang,
    /// Every sync fails.
    Fail,
}

impl DiskFault {
    /// Returns the content of the control file for this fault.
    pub fn word(self) -> &'static str {
        match self {
            DiskFault::Hang => "hang",
            DiskFault::Fail => "fail",
        }
    }
}

/// The path of the compiled library.
#[derive(Debug)]
pub struct Disks(PathBuf);

impl Disks {
    /// Compiles the library in `folder`.
    ///
    /// # Errors
    /// The C compiler is missing or fails.
    pub fn build(folder: &Path) -> Result<Disks, String> {
        let source = folder.join("disk.c");
        let library = folder.join("disk.so");
        std::fs::write(&source, SOURCE).map_err(|error| error.to_string())?;

        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", "-O1", "-o"]).arg(&library).arg(&source).stdin(Stdio::null());
        let status = cc.status().map_err(|error| format!("the program `cc` ({error})"))?;
        if status.success() {
            Ok(Disks(library))
        } else {
            Err("`cc` cannot build a library".to_owned())
        }
    }

    /// Makes `command` preload the library, with `control_file` as its control file.
    pub fn mount(&self, command: &mut Command, control_file: &Path) {
        command.env("LD_PRELOAD", &self.0).env(CONTROL_FILE, control_file);
    }
}

/// Returns the numbers of syncs that hung and that failed under this control file.
pub fn affected_syncs(control_file: &Path) -> [usize; 2] {
    let words = std::fs::read(control_file.with_extension("met")).unwrap_or_default();
    [DiskFault::Hang, DiskFault::Fail].map(|fault| {
        words.iter().filter(|word| fault.word().as_bytes().first() == Some(word)).count()
    })
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::process::Child;
    use std::time::Duration;

    use super::*;

    /// A folder that is gone after the test.
    struct Folder(PathBuf);

    impl Drop for Folder {
        fn drop(&mut self) {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }

    fn sync(disks: &Disks, folder: &Path) -> Child {
        let mut command = Command::new("sync");
        disks.mount(
            command.arg(folder.join("disk.c")).stderr(Stdio::null()),
            &folder.join("orders"),
        );
        command.spawn().expect("the program `sync`")
    }

    #[test]
    fn injected_disk_hangs_and_failures_reach_the_program() {
        let folder =
            Folder(std::env::temp_dir().join(format!("hustings-disk-{}", std::process::id())));
        let folder = &folder.0;
        std::fs::create_dir_all(folder).expect("a folder");
        let disks = Disks::build(folder).expect("a C compiler");
        let control_file = folder.join("orders");
        let succeeds = |mut child: Child| child.wait().expect("it ends").success();
        assert!(succeeds(sync(&disks, folder)), "without orders it is sound");
        std::fs::write(&control_file, DiskFault::Fail.word()).expect("an order");
        assert!(!succeeds(sync(&disks, folder)));
        std::fs::write(&control_file, DiskFault::Hang.word()).expect("an order");
        let mut hangs = sync(&disks, folder);
        while affected_syncs(&control_file)[0] == 0 {
            std::thread::sleep(Duration::from_millis(1));
        }
        assert!(hangs.try_wait().expect("a child").is_none());
        std::fs::remove_file(&control_file).expect("the order");
        assert!(succeeds(hangs));
        assert_eq!(affected_syncs(&control_file), [1, 1]);
    }
}
