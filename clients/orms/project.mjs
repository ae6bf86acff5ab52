// A user's project in a temporary folder: the manual's recipes, the schemas and the packages.

import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";

const HERE = import.meta.dirname;
const PACKAGE = join(HERE, "../node");
const MANUAL = readFileSync(join(HERE, "../../docs/fences.md"), "utf8");
const RECIPES = [...MANUAL.matchAll(/```ts\n(\/\/ (orm-\w+\.ts)\n.*?)```/gs)];

const folder = mkdtempSync(join(tmpdir(), "hustings-"));
process.on("exit", () => rmSync(folder, { recursive: true }));

for (const [, code, name] of RECIPES) writeFileSync(join(folder, name), code);
for (const name of ["package.json", "schema.prisma", "schema.ts"]) copyFileSync(join(HERE, name), join(folder, name));

const modules = join(folder, "node_modules");
mkdirSync(modules);
symlinkSync(PACKAGE, join(modules, "hustings"));
for (const name of readdirSync(join(HERE, "node_modules"))) symlinkSync(join(HERE, "node_modules", name), join(modules, name));

// Without these, Prisma looks for updates, and downloads an engine that only migrations use.
const env = { ...process.env, CHECKPOINT_DISABLE: "1", PRISMA_SCHEMA_ENGINE_BINARY: process.execPath };
execFileSync(join(modules, ".bin/prisma"), ["generate"], { cwd: folder, env });

export const load = (name) => import(join(folder, name));

/** Throws if a recipe has a type error. */
export function checkTypes() {
  const flags = "--strict --noEmit --skipLibCheck --allowImportingTsExtensions --module nodenext --target es2025 --types node".split(" ");
  const files = RECIPES.map(([, , name]) => name);
  execFileSync(join(PACKAGE, "node_modules/.bin/tsc"), [...flags, ...files], { cwd: folder, stdio: "inherit" });
}
