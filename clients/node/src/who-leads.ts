// Tells any process who leads, whether or not it seeks leadership.

import { net } from "./builtins.js";
import { afterPoll, LINE_MAX } from "./connection.js";
import { HustingsError } from "./errors.js";
import { heldLeases, testClocks } from "./lease.js";
import { checkOptions, chosenMode, PERMISSION_REMEDY, socketPath } from "./member.js";
import * as protocol from "./protocol.js";
import { LOCAL_GRANT } from "./without-member.js";

const ANSWER_TIMEOUT_MS = 2000;

/** The member that leads. */
export interface Leader {
  readonly name: string;
  /** Its `--advertise` setting, or null if it has none. */
  readonly address: string | null;
}

/** The question under way on each socket. Callers share it, since a member has few connections. */
const questions = new Map<string, Promise<string>>();

/**
 * Whether this process holds a lease at this moment. It does not contact the member.
 *
 * The process can be paused right after it, so only the fence protects a write.
 */
export function isLeader(): boolean {
  const mode = chosenMode();
  if (mode !== undefined) return mode === "always";
  return leaderUnderPlainRun() !== undefined || [...heldLeases].some((lease) => lease.holds());
}

/**
 * Asks the local member who leads. Resolves to null if it knows no leader.
 *
 * Rejects with `NO_SOCKET` if there is no member, it has no room, or it has not answered within
 * 2 s. Rejects with `REFUSED` if it refuses this client.
 */
export async function leader(options: { socket?: string | undefined } = {}): Promise<Leader | null> {
  checkOptions("leader", options, ["socket"]);
  const mode = chosenMode(options.socket);
  if (mode !== undefined) return mode === "always" ? { name: LOCAL_GRANT.node, address: null } : null;

  const own = leaderUnderPlainRun();
  if (own !== undefined && options.socket === undefined) return own;

  const path = socketPath(options.socket);
  const question = questions.get(path) ?? exchange(path).finally(() => questions.delete(path));
  questions.set(path, question);
  return parse(await question);
}

/** There, the member kills the command and its children before the lease ends. */
function leaderUnderPlainRun(): Leader | undefined {
  const { HUSTINGS_FENCE: fence = "", HUSTINGS_NODE: name, RAFT_LEADER_ADDRESS: address = "" } = process.env;
  if (!/^\d+$/.test(fence) || !name || process.env.HUSTINGS_SOCKET || testClocks.size > 0) return undefined;
  return { name, address: address === "" ? null : address };
}

function exchange(path: string): Promise<string> {
  const socket = net.createConnection({ path }).setEncoding("utf8");
  let timer: NodeJS.Timeout | undefined;

  const answer = new Promise<string>((resolve, reject) => {
    function fail(cause: NodeJS.ErrnoException): void {
      const isRefused = cause.code === "EACCES";
      const problem = `the member at ${path} does not answer: ${cause.message}`;
      const remedy = isRefused ? PERMISSION_REMEDY : "Check that it runs, and ask again";
      reject(new HustingsError(isRefused ? "REFUSED" : "NO_SOCKET", `${problem}. ${remedy}`, { cause }));
    }

    // A member that refuses the connection closes it, and a write would then discard the refusal.
    afterPoll(() => {
      if (socket.destroyed) return;
      socket.write(protocol.LEADER);
      timer = setTimeout(afterPoll, ANSWER_TIMEOUT_MS, () => socket.destroy(new Error("timed out")));
    });

    let line = "";
    socket.on("data", (data: string) => {
      line += data;
      if (line.includes("\n") || line.length > LINE_MAX) resolve(line);
    });
    socket.on("error", fail).on("close", () => {
      fail(new Error("it closed the connection"));
    });
  });

  return answer.finally(() => {
    clearTimeout(timer);
    socket.destroy();
  });
}

function parse(line: string): Leader | null {
  try {
    const answer = JSON.parse(line) as protocol.Answer;
    if (answer.state === "refused") throw refusalOf(answer);
    if (answer.leader === null) return null;

    const address = typeof answer.advertised === "string" ? answer.advertised : null;
    return { name: protocol.text(answer, "leader"), address };
  } catch (cause) {
    if (cause instanceof HustingsError) throw cause;
    const problem = `the socket is not that of a hustings member (${String(cause)})`;
    throw new HustingsError("REFUSED", problem, { cause });
  }
}

function refusalOf(answer: protocol.Answer): HustingsError {
  const isTemporary = answer.error === "too_many_clients" || answer.error === "shutting_down";
  const problem = `the member refuses this client: ${protocol.text(answer, "message")}`;
  return new HustingsError(isTemporary ? "NO_SOCKET" : "REFUSED", problem);
}
