// Runs a job's child process, and kills it when the job is cancelled.
//
// Copy this module, and call `await runChild(lead, "./dump.sh")`. The call rejects if the command
// fails or the work was cancelled. clients/node/README.md has the limits.

import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";

// Kills the command's process group when the pipe closes, as it does if this process is killed.
const WATCHED = 'exec 3<&0 </dev/null; ( (read _ <&3; kill -KILL 0) >&- 2>&- & ); exec "$@" 3<&-';

/**
 * @param {import("hustings").Leadership} lead
 * @param {string[]} command
 */
export async function runChild(lead, ...command) {
  await lead.confirm();
  const env = { ...process.env, ...lead.fenceEnv() };
  const child = spawn("sh", ["-c", WATCHED, "sh", ...command], { env, stdio: ["pipe", "inherit", "inherit"], detached: true });
  await once(child, "spawn");

  const exited = once(child, "exit");
  let status = null;
  while (status === null && !lead.stopping) {
    await delay(50);
    status = child.exitCode ?? child.signalCode;
  }

  try {
    process.kill(-Number(child.pid), "SIGKILL");
  } catch (error) {
    if (/** @type {NodeJS.ErrnoException} */ (error).code !== "ESRCH") throw error;
  }
  await exited;
  await lead.confirm();
  if (status) throw new Error(`${command[0]} ended with ${status}`);
}
