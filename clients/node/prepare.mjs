// Builds the package. `npm install FOLDER` runs this without installing the folder's compiler.
import { execSync } from "node:child_process";
import process from "node:process";

// The outer npm passes its options in variables, among them the folder to install into.
const outer = /^npm_config_(global|location|prefix|local_prefix|dry_run|workspaces?)$/i;
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !outer.test(name)));

// `npm pack` prints the archive's name on standard output, so all else goes to standard error.
const run = (command) => execSync(command, { env, stdio: ["ignore", 2, 2] });

run("node install-tools.mjs");

process.stderr.write("hustings: compiling the package\n");
run("npm run --silent build");
