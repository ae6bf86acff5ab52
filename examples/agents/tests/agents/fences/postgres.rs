//! A real PostgreSQL.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use hustings::elector::Fence;

use crate::support::process::find;
use crate::support::waiting::wait_for;

/// PostgreSQL refuses to run as root. This one is `nobody`.
const NOBODY: u32 = 65534;

struct Server {
    programs: PathBuf,
    process: Child,
    folder: tempfile::TempDir,
}

impl Server {
    fn start() -> Server {
        // Debian keeps the server's programs off PATH.
        let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let debian =
            versions.map(|version| version.path().join("bin/initdb")).filter(|file| file.is_file());
        let programs = debian.max().unwrap_or_else(|| find("initdb")).with_file_name("");
        let folder = tempfile::tempdir().unwrap();
        let is_root = rustix::process::geteuid().is_root();
        if is_root {
            chown(folder.path(), Some(NOBODY), Some(NOBODY)).unwrap();
        }
        let run = |program: &str| {
            let mut command = Command::new(programs.join(program));
            command.stdout(Stdio::null()).stderr(Stdio::null()).current_dir(folder.path());
            if is_root {
                command.uid(NOBODY).gid(NOBODY);
            }
            command
        };
        let data = folder.path().join("data");
        let made =
            run("initdb").args(["--username=test", "--auth=trust", "-D"]).arg(&data).status();
        assert!(made.unwrap().success());
        let mut server = run("postgres");
        server.arg("-D").arg(&data).args(["-c", "listen_addresses=", "-c", "fsync=off", "-k"]);
        let process = server.arg(folder.path()).spawn().unwrap();
        let server = Server { programs, process, folder };
        wait_for("it answers", || {
            let ask =
                server.psql().args(["-c", "SELECT 1"]).stderr(Stdio::null()).output().unwrap();
            ask.status.success()
        });
        server
    }

    fn psql(&self) -> Command {
        let mut psql = Command::new(self.programs.join("psql"));
        psql.args(["-X", "-A", "-t", "-U", "test", "-d", "postgres", "-h"])
            .arg::<&Path>(self.folder.path());
        psql
    }

    fn session(&self) -> Session {
        let mut psql = self.psql();
        let mut process = psql.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (input, output) = (process.stdin.take().unwrap(), process.stdout.take().unwrap());
        let mut session = Session { _process: process, input, output: BufReader::new(output) };
        session.say(&format!("PREPARE enter (text, bigint) AS {}", Fence::ENTER_SQL));
        assert_eq!(session.hear(), "PREPARE");
        session
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

struct Session {
    _process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Session {
    fn say(&mut self, statement: &str) {
        writeln!(self.input, "{statement};").unwrap();
    }

    fn hear(&mut self) -> String {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        line.trim().to_owned()
    }

    fn ask(&mut self, statement: &str) -> String {
        self.say(statement);
        self.hear()
    }
}

/// The old leader's write comes while the new one's transaction is open: it waits, and is refused.
#[test]
#[ignore = "needs PostgreSQL"]
fn in_postgresql_no_leader_gets_past_an_open_write_of_a_newer_one() {
    let server = Server::start();
    let (mut old, mut new) = {
        let mut first = server.psql();
        assert!(first.args(["-q", "-c", Fence::TABLE_SQL]).status().unwrap().success());
        (server.session(), server.session())
    };
    assert_eq!(old.ask("EXECUTE enter ('orders', 1)"), "INSERT 0 1");
    assert_eq!(new.ask("BEGIN"), "BEGIN");
    assert_eq!(new.ask("EXECUTE enter ('orders', 2)"), "INSERT 0 1");
    old.say("EXECUTE enter ('orders', 1)");
    let waits = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'";
    wait_for("the old leader waits", || {
        server.psql().args(["-c", waits]).output().unwrap().stdout.starts_with(b"1")
    });
    assert_eq!(new.ask("COMMIT"), "COMMIT");
    assert_eq!(old.hear(), "INSERT 0 0", "a newer leader has written");
    assert_eq!(new.ask("EXECUTE enter ('orders', 2)"), "INSERT 0 1");
}
