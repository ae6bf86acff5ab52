// Writes the fence's SQL from the Rust crate into dist. It becomes code, so that a bundle has it too.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import process from "node:process";

const FOLDER = "../../src/member/elector/fence/postgres";

if (!existsSync(FOLDER)) {
  process.stderr.write(`hustings: ${FOLDER} is missing. Build or pack this package in a whole checkout\n`);
  process.exit(1);
}

const names = readFileSync("src/fence/postgres.d.ts", "utf8").match(/(?<=^export const )\w+/gm);
const lines = names.map((name) => {
  const file = name.toLowerCase().replace(/^short_/, "short/");
  const text = readFileSync(`${FOLDER}/${file}.sql`, "utf8").replaceAll("\r\n", "\n");
  return `exports.${name} = ${JSON.stringify(text.replace(/^ *--.*\n/gm, "").trim())};\n`;
});

mkdirSync("dist/fence", { recursive: true });
writeFileSync("dist/fence/postgres.js", lines.join(""));
