//! Disks whose syncs hang or fail as a file orders, below members that know nothing of it.
//!
//! A small library in C stands between the member and the C library. It is built in each run, and
//! lies in its folder. It also offsets the wall clock.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// What the library does, and why.
const SOURCE: &str = concat!(include_str!("disk.c"), include_str!("wall.c"));
/// Names the file of orders to it.
const ORDERS: &str = "CHAOS_DISK";

/// What a disk does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UserCommand {
    /// Every sync returns when the order is over, and not before.
    Hang,
    /// Every sync fails.
    Fail,
}

impl UserCommand {
    /// What is written to the file.
    pub fn word(self) -> &'static str {
        match self {
            UserCommand::Hang => "hang",
            UserCommand::Fail => "fail",
        }
    }
}

/// The library.
#[derive(Debug)]
pub struct Disks(PathBuf);

impl Disks {
    /// Builds it.
    ///
    /// # Errors
    /// There is no C compiler, or it refuses.
    pub fn build(folder: &Path) -> Result<Disks, String> {
        let (source, library) = (folder.join("disk.c"), folder.join("disk.so"));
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

    /// Puts a disk under a process that is to be started.
    pub fn mount(&self, command: &mut Command, orders: &Path) {
        command.env("LD_PRELOAD", &self.0).env(ORDERS, orders);
    }
}

/// Sets the wall clock of a process on such a disk ahead, or back if `seconds` is negative.
pub fn set_wall_clock(command: &mut Command, seconds: i32) {
    command.env("CHAOS_WALL_AHEAD_S", seconds.to_string());
}

/// How many syncs hung and how many failed, on the disk that was ordered by this file.
pub fn met(orders: &Path) -> [usize; 2] {
    let words = std::fs::read(orders.with_extension("met")).unwrap_or_default();
    [UserCommand::Hang, UserCommand::Fail].map(|order| {
        words.iter().filter(|word| order.word().as_bytes().first() == Some(word)).count()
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
        let orders = folder.join("orders");
        let succeeds = |mut child: Child| child.wait().expect("it ends").success();
        assert!(succeeds(sync(&disks, folder)), "without orders it is sound");
        std::fs::write(&orders, UserCommand::Fail.word()).expect("an order");
        assert!(!succeeds(sync(&disks, folder)));
        std::fs::write(&orders, UserCommand::Hang.word()).expect("an order");
        let mut hangs = sync(&disks, folder);
        while met(&orders)[0] == 0 {
            std::thread::sleep(Duration::from_millis(1));
        }
        assert!(hangs.try_wait().expect("a child").is_none());
        std::fs::remove_file(&orders).expect("the order");
        assert!(succeeds(hangs));
        assert_eq!(met(&orders), [1, 1]);
    }
}
