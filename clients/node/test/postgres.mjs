// A PostgreSQL server that listens only on a socket in its own folder.

import { execFileSync } from "node:child_process";
import { chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";

const DEBIAN = "/usr/lib/postgresql";
const NOBODY = 65534;

/** Returns the settings for `pg`. The server stops when this process exits. */
export function startPostgres() {
  // Debian keeps the server's programs off PATH, and the server refuses to run as root.
  const programs = existsSync(DEBIAN) ? join(DEBIAN, readdirSync(DEBIAN).at(-1), "bin") : "";
  const user = process.geteuid() === 0 ? { uid: NOBODY, gid: NOBODY } : {};
  const folder = mkdtempSync(join(tmpdir(), "hustings-"));
  if (user.uid) chownSync(folder, NOBODY, NOBODY);

  const run = (program, ...args) =>
    execFileSync(join(programs, program), ["-D", "data", ...args], { cwd: folder, ...user });
  run("initdb", "--username=test", "--auth=trust", "--no-sync");
  run("pg_ctl", "start", "-l", "log", "-o", `-p 5432 -k ${folder} -c listen_addresses= -F`);

  process.on("exit", () => {
    run("pg_ctl", "stop", "--mode=immediate");
    rmSync(folder, { recursive: true });
  });
  return { host: folder, port: 5432, user: "test", database: "postgres" };
}
