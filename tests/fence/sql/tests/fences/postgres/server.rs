//! A PostgreSQL server, PgBouncer, and `psql` processes as its clients.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use crate::support::process::find;
use crate::support::waiting::wait_for;

/// The id of the user `nobody`, for when the tests run as root, which PostgreSQL refuses.
const NOBODY: u32 = 65534;

/// The ports of the server and of the pooler. They only name Unix sockets in the server's folder.
pub(super) const DIRECT: &str = "5432";
pub(super) const POOLED: &str = "6432";

pub(crate) struct Server {
    programs: PathBuf,
    process: Child,
    pooler: Option<Child>,
    folder: tempfile::TempDir,
}

impl Server {
    pub(crate) fn start() -> Server {
        // Debian keeps the server's programs off PATH.
        let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let debian =
            versions.map(|version| version.path().join("bin/initdb")).filter(|file| file.is_file());
        let programs = std::env::var_os("HUSTINGS_POSTGRES_BIN").map_or_else(
            || debian.max().unwrap_or_else(|| find("initdb")).with_file_name(""),
            PathBuf::from,
        );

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
        let status = run("initdb")
            .args(["--username=test", "--auth=trust", "--no-sync", "-D"])
            .arg(&data)
            .status();
        assert!(status.unwrap().success());

        let mut server = run("postgres");
        server.args(["-p", DIRECT]);
        server.arg("-D").arg(&data).args(["-c", "listen_addresses=", "-c", "fsync=off", "-k"]);
        let process = server.arg(folder.path()).spawn().unwrap();
        let server = Server { programs, process, pooler: None, folder };
        server.wait_until_it_answers("test", DIRECT);
        server
    }

    /// Starts PgBouncer in transaction mode at [`POOLED`], for the role `app`.
    pub(super) fn start_pooler(&mut self) {
        let folder = self.sockets().display();
        let file = self.sockets().join("pgbouncer.ini");
        let settings = format!(
            "[databases]\npostgres = host={folder} port={DIRECT} user=app\n[pgbouncer]\n\
             unix_socket_dir = {folder}\nlisten_port = {POOLED}\n\
             auth_type = any\npool_mode = transaction\n"
        );
        std::fs::write(&file, settings).unwrap();

        let mut pooler = Command::new(find("pgbouncer"));
        if rustix::process::geteuid().is_root() {
            pooler.args(["--user", "nobody"]);
        }
        self.pooler = Some(pooler.arg(file).stderr(Stdio::null()).spawn().unwrap());
        self.wait_until_it_answers("app", POOLED);
    }

    /// The directory of the Unix sockets, which clients take as the host.
    pub(super) fn sockets(&self) -> &Path {
        self.folder.path()
    }

    fn wait_until_it_answers(&self, role: &str, port: &str) {
        wait_for("it answers", || {
            let ask = self.psql(role, "postgres", port).args(["-c", "SELECT 1"]).output();
            ask.unwrap().status.success()
        });
    }

    fn psql(&self, role: &str, database: &str, port: &str) -> Command {
        let mut psql = Command::new(self.programs.join("psql"));
        psql.args(["-X", "-A", "-t", "-q", "-U", role, "-d", database, "-p", port, "-h"]);
        psql.arg(self.sockets());
        psql
    }

    /// Runs statements that must succeed, and returns the rows.
    pub(crate) fn query(&self, statements: &str) -> String {
        self.try_query(statements).unwrap()
    }

    /// Runs statements on a new connection, and returns the rows or the server's error.
    pub(crate) fn try_query(&self, statements: &str) -> Result<String, String> {
        let output =
            self.psql("test", "postgres", DIRECT).args(["-c", statements]).output().unwrap();
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into_owned());
        }
        Ok(String::from_utf8(output.stdout).unwrap().trim().to_owned())
    }

    pub(crate) fn session(&self, role: &str, database: &str) -> Session {
        let mut psql = self.psql(role, database, DIRECT);
        psql.args(["-o", "/dev/null"]).stderr(Stdio::null());
        Session::start(&mut psql)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(pooler) = &mut self.pooler {
            let _ = (pooler.kill(), pooler.wait());
        }
        // An immediate shutdown, which also ends the server's children.
        super::signal(&self.process, rustix::process::Signal::QUIT);
        let _ = self.process.wait();
    }
}

/// A client process that is driven line by line through its standard input and output.
pub(crate) struct Session {
    pub(super) process: Child,
    output: BufReader<ChildStdout>,
}

impl Session {
    pub(super) fn start(client: &mut Command) -> Session {
        let mut process = client.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        Session { process, output }
    }

    pub(crate) fn send(&mut self, script: &str) {
        let input = self.process.stdin.as_mut().unwrap();
        input.write_all(format!("{script}\n").as_bytes()).unwrap();
    }

    /// The next `\echo`; empty if the server has ended the session.
    pub(crate) fn read_line(&mut self) -> String {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        line.trim().to_owned()
    }

    pub(crate) fn ask(&mut self, script: &str) -> String {
        self.send(script);
        self.read_line()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
