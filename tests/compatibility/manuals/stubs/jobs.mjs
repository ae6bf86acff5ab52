// The `jobs` that the test in the Node manual leaves to its reader. They must have run at its end.
import process from "node:process";
import { Job } from "hustings";

function report() {
  process.exitCode = 0;
}

process.exitCode = 1;
globalThis.jobs = [new Job("report", report, { schedule: "10s" })];
