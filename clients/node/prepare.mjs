// Builds the package. `npm install FOLDER` runs this without installing the folder's compiler.
import { execSync } from "node:child_process";
import { existsSync } from "node:fs";
import process from "node:process";

// The outer npm passes its options in variables, among them the folder to install into.
const outer = /^npm_config_(global|location|prefix|local_prefix|dry_run|workspaces?)$/i;
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !outer.test(name)));
const run = (command) => execSync(command, { env, stdio: ["ignore", 2, 2] });

if (!existsSync("node_modules/typescript")) {
  run("npm ci --include=dev --ignore-scripts --no-audit --no-fund");
}
run("npm run --silent build");
