// Builds the package. `npm install FOLDER` runs this without installing the folder's compiler.
import { execSync } from "node:child_process";
import { copyFileSync, existsSync, readFileSync, rmSync } from "node:fs";
import process from "node:process";

// A copy of the lock file, made once its packages are installed. An interrupted run leaves none.
const INSTALLED = "node_modules/installed";
const LOCK = "package-lock.json";

// The outer npm passes its options in variables, among them the folder to install into.
const outer = /^npm_config_(global|location|prefix|local_prefix|dry_run|workspaces?)$/i;
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !outer.test(name)));

// `npm pack` prints the archive's name on standard output, so all else goes to standard error.
const run = (command) => execSync(command, { env, stdio: ["ignore", 2, 2] });
const say = (text) => process.stderr.write(`hustings: ${text}\n`);

const hasTools =
  existsSync("node_modules/.bin/tsc") && existsSync(INSTALLED) && readFileSync(INSTALLED).equals(readFileSync(LOCK));
if (!hasTools) {
  say(`installing TypeScript and other tools, about 100 MB, into ${process.cwd()}/node_modules`);
  rmSync(INSTALLED, { force: true });
  run("npm ci --include=dev --ignore-scripts --no-audit --no-fund");
  copyFileSync(LOCK, INSTALLED);
}

say("compiling the package");
run("npm run --silent build");
