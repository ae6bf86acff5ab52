// Runs the Node driver in two workers of node:cluster, and replaces each one that ends.

import cluster from "node:cluster";
import process from "node:process";
import { fileURLToPath } from "node:url";

let isLeaving = false;
process.on("SIGTERM", () => (isLeaving = true));
cluster.setupPrimary({ exec: fileURLToPath(new URL("node.mjs", import.meta.url)) });
cluster.on("exit", () => isLeaving || cluster.fork());
cluster.fork();
cluster.fork();
