// Installs the compiler and the other tools of the lock file, unless they are there.
import { execSync } from "node:child_process";
import { copyFileSync, existsSync, readFileSync, rmSync } from "node:fs";
import process from "node:process";

// A copy of the lock file, made once its packages are installed. An interrupted run leaves none.
const INSTALLED = "node_modules/installed";
const LOCK = "package-lock.json";

const hasTools =
  existsSync("node_modules/.bin/tsc") && existsSync(INSTALLED) && readFileSync(INSTALLED).equals(readFileSync(LOCK));
if (!hasTools) {
  process.stderr.write(`hustings: installing TypeScript and other tools, about 100 MB, into ${process.cwd()}/node_modules\n`);
  rmSync(INSTALLED, { force: true });
  execSync("npm ci --include=dev --ignore-scripts --no-audit --no-fund", { stdio: "inherit" });
  copyFileSync(LOCK, INSTALLED);
}
