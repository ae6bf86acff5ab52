// One connection to the member: it waits for one leadership, and renews its lease.

import type { Socket } from "node:net";

import { StringDecoder, net } from "./builtins.js";
import { CLOCK_LAG_MAX, now } from "./clock.js";
import { HustingsError } from "./errors.js";
import type { Job } from "./job.js";
import { Lease, testClocks, TIMER_MAX } from "./lease.js";
import * as protocol from "./protocol.js";

/** After this process was blocked, the member gets this long to confirm the lease. */
const GRACE_MS = 500;
export const LINE_MAX = 65_536;
/** The renewal that the member holds back, and the report that ends its wait. */
const UNANSWERED_MAX = 2;

/** Why a connection brought no leadership. Another attempt may. */
export interface Setback {
  cause: string;
  /** Set if the attempt failed to connect. */
  error?: NodeJS.ErrnoException;
  /** The member does not accept the jobs. */
  refusesJobs?: true;
}

/** Waits for one leadership, and keeps it: a `Connection`, or a `LocalLink`. */
export type Link = Pick<Connection, keyof Connection>;

/** Has at most two requests under way, apart from the release. */
export class Connection {
  readonly #outcome = Promise.withResolvers<Lease | Setback>();
  /** Rejects if trying again cannot help. */
  readonly granted = this.#outcome.promise;
  /** The member has accepted all jobs, and was asked for leadership. */
  hasAskedToLead = false;
  readonly #path: string;
  readonly #socket: Socket;
  #lease: Lease | undefined;
  #unread = "";
  /** The time at which each unanswered request was sent. */
  readonly #sent: number[] = [];
  /** The jobs that the member has yet to accept. */
  readonly #undeclared: Job[];
  readonly #endings: protocol.Ending[] = [];
  #mustSendStop = false;
  #mustSendProgress = false;
  /** The end of the lease, or of the grace. */
  #cancelAt = Infinity;
  #timer: NodeJS.Timeout | undefined;

  constructor(path: string, jobs: readonly Job[]) {
    this.#path = path;
    this.#undeclared = [...jobs];
    // `onread` takes half the CPU time of a stream's "data" events.
    const [buffer, decoder] = [Buffer.alloc(4096), new StringDecoder()];
    const callback = (length: number) => {
      this.#receive(decoder.write(buffer.subarray(0, length)));
      return true;
    };
    this.#socket = net.createConnection({ path, onread: { buffer, callback } });
    this.#socket.on("connect", () => {
      // A member that refuses the connection closes it, and a write would then discard the refusal.
      afterPoll(() => {
        this.#declareOrLead();
      });
    });
    this.#socket.on("error", (error: NodeJS.ErrnoException) => {
      if (error.syscall === "connect") this.#outcome.resolve({ cause: error.message, error });
    });
    this.#socket.on("close", () => {
      this.#outcome.resolve({ cause: "the member closed the connection" });
      if (this.#lease === undefined || this.#lease.signal.aborted) return;
      // The job in hand gets the rest of the lease. No answer can come, so there is no grace.
      this.#lease.stop();
      this.#cancelAt = this.#lease.validUntil;
      this.#watch();
      this.#lease.takeOrders({ done: true });
    });
  }

  report(ending: protocol.Ending): void {
    this.#endings.push(ending);
    this.#renew();
  }

  /** Begins a planned stop: the member hands over, and counts the drain limit from now. */
  leave(): void {
    this.#mustSendStop = true;
    this.#renew();
  }

  /** Tells the member that the work has ended, or that this client waits no more, and closes. */
  release(error?: string, finished = false): void {
    // The record of a short run would lack its progress. Past the lease's end, a renewal would
    // hide from the member that the lease ran out.
    const hasOutcome = error !== undefined || finished;
    if (hasOutcome && this.#lease?.holds() && this.#lease.takeProgress()) {
      this.#send(protocol.renewLine({ progress: true }, []));
    }

    // Node writes to a Unix socket before `write` returns, unless the socket's buffer is full.
    if (this.hasAskedToLead) this.#send(protocol.releaseLine(error, finished));
    this.#socket.destroy();
    this.#end("the work has returned");
  }

  #declareOrLead(): void {
    if (!this.#socket.writable) return;
    const [job] = this.#undeclared;
    this.hasAskedToLead = job === undefined;
    this.#send(job === undefined ? protocol.LEAD : protocol.jobLine(job));
  }

  /** Sends what there is to report, or a plain renewal if no request is unanswered. */
  #renew(): void {
    const lease = this.#lease;
    if (lease === undefined || lease.signal.aborted) return;

    while (this.#sent.length < (this.#hasReport() ? UNANSWERED_MAX : 1)) {
      const news: protocol.News = {};
      const alive = [...lease.attempts.values()].filter((attempt) => attempt.takeProgress());
      if (alive.length > 0) news.alive = alive.map((attempt) => attempt.start.id);
      if (lease.takeProgress()) news.progress = true;
      if (this.#mustSendStop) news.stop = true;
      const sleep = lease.takeSleep();
      if (sleep) news.sleep = sleep;
      const blocker = lease.takeBlocker();
      if (blocker) news.blocker = blocker;

      this.#mustSendStop = this.#mustSendProgress = false;
      this.#send(protocol.renewLine(news, this.#endings));
    }
  }

  #hasReport(): boolean {
    return this.#endings.length > 0 || this.#mustSendStop || this.#mustSendProgress;
  }

  #renewEarly(): void {
    // Past the lease's end, a renewal would hide from the member that the event loop is blocked.
    if (!this.#lease?.holds()) return;
    this.#mustSendProgress = true;
    this.#renew();
  }

  #send(line: string): void {
    this.#sent.push(now());
    if (this.#socket.writable) this.#socket.write(line);
  }

  #receive(data: string): void {
    const lines = (this.#unread + data).split("\n");
    this.#unread = lines.pop() ?? "";
    try {
      if (this.#unread.length > LINE_MAX) throw new RangeError("a line is too long");
      for (const line of lines) this.#take(JSON.parse(line) as protocol.Answer);
    } catch (cause) {
      const problem = `cannot use the answer on ${this.#path} (${String(cause)})`;
      const remedy = "Check that it is the socket of a hustings member";
      this.#outcome.reject(new HustingsError("REFUSED", `${problem}. ${remedy}`, { cause }));
      this.#end(problem);
    }
  }

  #take(answer: protocol.Answer): void {
    const state = protocol.text(answer, "state");
    const [job] = this.#undeclared;
    if (state === "leading") {
      this.#extend(answer);
    } else if (job && state === "idle") {
      this.#undeclared.shift();
      this.#sent.shift();
      this.#declareOrLead();
    } else if (!this.hasAskedToLead && (answer.error === "invalid_job" || answer.error === "invalid_request")) {
      this.#outcome.resolve({ cause: protocol.text(answer, "message"), refusesJobs: true });
    } else if (state === "refused") {
      const cause = `the member refuses this client: ${protocol.text(answer, "message")}`;
      const isTemporary = answer.error === "shutting_down" || answer.error === "too_many_clients";
      if (!isTemporary) this.#outcome.reject(new HustingsError("REFUSED", cause));
      this.#end(cause);
    } else {
      this.#end(`the member answered "${state}"`);
    }
  }

  #extend(answer: protocol.Answer): void {
    const sent = this.#sent.shift();
    if (sent === undefined) throw new RangeError("nothing was asked");
    const validUntil = sent + protocol.integer(answer, "lease_ms") - CLOCK_LAG_MAX;
    const lease = (this.#lease ??= this.#leaseOf(answer));
    if (lease.signal.aborted) return;
    this.#renew();

    const asked = now();
    const hadEnded = asked >= lease.validUntil;
    lease.extend(validUntil);
    // Only a blocked process reads an answer after the work was due to be cancelled.
    const wasBlocked = asked >= Math.min(this.#cancelAt, lease.validUntil);
    this.#cancelAt = Math.max(lease.validUntil, wasBlocked ? asked + GRACE_MS : -Infinity);
    if (this.#timer === undefined || hadEnded) this.#watch();
    if (answer.stop === true) lease.takeStop();
    else if (hadEnded) lease.notify();
    lease.takeOrders(protocol.ordersOf(answer));
    this.#outcome.resolve(lease);
  }

  #leaseOf(grant: protocol.Answer): Lease {
    const testClock = testClocks.get(this.#path);
    const lease = new Lease(protocol.grantOf(grant), testClock);
    lease.renewEarly = this.#renewEarly.bind(this);
    if (testClock !== undefined) testClock.lease = lease;
    return lease;
  }

  /** Ends the leadership at `#cancelAt`, which may move on meanwhile. */
  #watch(): void {
    clearTimeout(this.#timer);
    const check = () => {
      if (this.#lease?.signal.aborted) return;
      if (now() < this.#cancelAt) this.#watch();
      else this.#end("its lease was not renewed in time");
    };
    // After a blocked event loop, timers run before the answer that waits in the socket is read.
    const delay = Math.min(Math.max(this.#cancelAt - now(), 0), TIMER_MAX);
    this.#timer = setTimeout(afterPoll, delay, check);
  }

  #end(cause: string): void {
    clearTimeout(this.#timer);
    this.#outcome.resolve({ cause });
    this.#lease?.lose(cause);
  }
}

/** Calls back once the event loop has read its sockets, whichever phase it is in now. */
export function afterPoll(callback: () => void): void {
  setImmediate(() => setImmediate(callback));
}
