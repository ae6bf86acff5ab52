/**
 * A test double for the member.
 *
 * @module
 */

import { EventEmitter, once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { inspect, types } from "node:util";

import { FakeClock, PLAIN_WORK } from "./fake/clock.js";
import { type Declaration, type Entry, FakeJob } from "./fake/job.js";
import { applyOrder, checkOrder } from "./fake/orders.js";
import { DRAIN_LIMIT_MS, FakeScheduler, type Step, STOP_DELAY_MAX_MS } from "./fake/scheduler.js";
import { testClocks, TIMER_MAX } from "./lease.js";
import type { Ending } from "./protocol.js";

/** A lease that never ends, so a test can pause in a debugger. */
const LEADING = { state: "leading", lease_ms: Number.MAX_SAFE_INTEGER, stop: false };
const IDLE = { state: "idle" };
const NAMES = { cluster: "test", group: "main", node: "test" };
const GRANT = { ...LEADING, ...NAMES, traceparent: null, drain_limit_ms: DRAIN_LIMIT_MS };

export interface FakeMemberOptions {
  /** The date at which the clock starts. The default is 2030-01-01 in UTC. */
  start?: Date | undefined;
  /** The real milliseconds that `advance` waits for work to sleep or end. The default is 2000. */
  timeout?: number | undefined;
}

interface Request extends Declaration {
  op: string;
  error?: string;
  ended?: Ending[];
  stop?: boolean;
}

class Client {
  hasRenewed = false;
  hasEnded = false;
  failure: string | undefined;
  stopTimer: NodeJS.Timeout | undefined;
  readonly scheduler = new FakeScheduler();
  readonly jobs = this.scheduler.jobs;
  private unanswered = 0;
  private readonly answers: object[] = [];

  constructor(readonly connection: net.Socket) {}

  /** Counts a request, which ends the wait of the one before. */
  request(): void {
    if (this.unanswered > 0) this.send(LEADING);
    this.unanswered += 1;

    const queued = this.answers.shift();
    if (queued !== undefined) this.send(queued);
  }

  /** Answers the request that waits, or else the next one. */
  send(answer: object): void {
    if (this.unanswered === 0) {
      this.answers.push(answer);
    } else if (!this.hasEnded) {
      this.unanswered -= 1;
      this.connection.write(JSON.stringify({ v: 1, ...answer }) + "\n");
    }
  }
}

/**
 * Serves a socket in this process, and grants and revokes leadership when the test says so.
 *
 * Jobs keep their state from one leadership or client to the next. A failed job is always retried
 * in place: only the test moves leadership.
 *
 * It differs from a real member in these ways:
 *
 * - After a crash, all runs start again at once.
 * - `retry` finds a job's last 1,000 lost due times, where a member keeps ten records.
 * - It cannot evaluate rare cron extensions, such as `W`.
 * - Work counts as hung if it neither sleeps in `lead.sleep` nor ends within `timeout`, and the
 *   clock moves on. So does one of several loops in one function when that loop ends.
 */
export class FakeMember {
  /** For the option `socket`, or `HUSTINGS_SOCKET`. Without both, calls use the newest fake. */
  readonly socket: string;
  /** Each failure of plain work, as `"Error: text"`, and of a job, as `"name: Error: text"`. */
  readonly failures: string[] = [];
  private readonly server = net.createServer();
  private readonly changes = new EventEmitter();
  private readonly connections = new Set<net.Socket>();
  private waiting: Client[] = [];
  private holder: Client | undefined;
  private fence = 0;
  private readonly table = new Map<string, Entry>();
  private readonly clock: FakeClock;

  private constructor(
    private readonly directory: string,
    start: Date,
    private readonly timeout: number,
  ) {
    this.socket = join(directory, "socket");
    this.clock = new FakeClock(start.getTime(), () => this.changes.emit("change"));
    testClocks.set(this.socket, this.clock);
    this.server.on("connection", (connection) => {
      this.serve(connection);
    });
  }

  /** Starts to listen. No client leads before `grant`. */
  static async start(options: FakeMemberOptions = {}): Promise<FakeMember> {
    const { start = new Date("2030-01-01T00:00:00Z"), timeout = 2000, ...others } = options;
    const isDate = types.isDate(start) && !Number.isNaN(start.getTime());
    if (!isDate || !(timeout > 0) || Object.keys(others).length > 0) {
      const kind = "{ start: a Date, timeout: milliseconds }";
      throw new TypeError(`the options must be ${kind}, and are ${inspect(options)}`);
    }

    const member = new FakeMember(await mkdtemp(join(tmpdir(), "hustings-")), start, timeout);
    await once(member.server.listen(member.socket), "listening");
    return member;
  }

  /**
   * Waits for a client, and makes it the leader. Resolves to the fence once its work has begun.
   * Jobs that are ready run as in `advance(0)`.
   */
  async grant(): Promise<number> {
    await this.until(() => this.isHeld() || this.waiting.length > 0);
    const holder = this.isHeld() ? undefined : this.waiting.shift();
    if (holder === undefined) throw new Error("a client leads: await stop() or revoke() first");
    this.holder = holder;
    const fence = ++this.fence;
    if (holder.jobs.length === 0) this.clock.expect(PLAIN_WORK);
    holder.scheduler.takeOver(this.clock.now);
    holder.send({ ...GRANT, fence });
    await this.until(() => holder.hasRenewed || holder.hasEnded);

    if (holder.jobs.length > 0) await this.advance(0);
    return fence;
  }

  /**
   * Moves the clock through each due time, retry, timeout and end of a `lead.sleep`. Time can also
   * pass while nobody leads. Before the first call, plain work sleeps in real time.
   *
   * At each step, it waits until all that it has started or woken sleeps again or has ended. Work
   * that does neither within `timeout` counts as hung, and the clock moves on.
   */
  async advance(ms: number): Promise<void> {
    if (!Number.isFinite(ms) || ms < 0) {
      throw new TypeError(`advance takes 0 or more milliseconds, and got ${inspect(ms)}`);
    }

    this.clock.isVirtual = true;
    const target = this.clock.now + ms;
    if (this.holder !== undefined) await this.runUntil(this.holder, target);
    this.clock.now = target;
  }

  /**
   * Hands over, as a transfer does. Waits for the work, and rejects if plain work failed.
   * For scheduled runs the clock moves on, until they end or are cancelled after 10 s, which is a
   * planned stop. Other work gets `lead.stopping` after them, or in time for that limit.
   */
  async stop(): Promise<void> {
    const holder = this.lastHolder();
    this.deliver(holder, holder.scheduler.handOver(this.clock.now));

    if (holder.jobs.length > 0) {
      const limit = this.clock.now + DRAIN_LIMIT_MS;
      await this.runUntil(holder, limit);
      if (holder.scheduler.running.size > 0) {
        this.clock.now = limit;
        holder.scheduler.stepDown(limit);
        holder.send(IDLE);
      }
    }
    await this.ended(holder);
  }

  /**
   * Aborts `lead.signal`, as a lost quorum does, so its runs have crashed. Waits for the work, and
   * rejects as `stop` does.
   */
  async revoke(): Promise<void> {
    const holder = this.lastHolder();
    holder.scheduler.stepDown(this.clock.now);
    holder.send(IDLE);
    await this.ended(holder);
  }

  /**
   * Gives the leader an order, as `hustings job` does, and then waits as `advance(0)` does. Rejects
   * with `REFUSED`, and changes nothing, if a member would refuse it.
   *
   * @param options `due` names the run to retry or cancel; the default is the latest loss, or the
   * current run. `force` lets `retry` repeat a run whose outcome is unknown.
   */
  async order(
    action: "run" | "retry" | "pause" | "resume" | "cancel",
    job: string,
    options: { due?: Date | undefined; force?: boolean | undefined } = {},
  ): Promise<void> {
    checkOrder(action, options);
    const holder = this.lastHolder();
    const { scheduler } = holder;
    if (!scheduler.hasLease) throw new Error("no client leads: await grant() first");

    applyOrder(scheduler.find(job), action, options, this.clock.now);
    this.deliver(holder, scheduler.step(this.clock.now));
    await this.advance(0);
  }

  /** Revokes any leadership without waiting for the work, and removes the socket. */
  async close(): Promise<void> {
    testClocks.delete(this.socket);
    this.holder?.send(IDLE);
    // A client that is just writing a request may never read that.
    this.clock.lease?.lose("the fake member is closed");
    for (const connection of this.connections) connection.destroy();
    await new Promise((resolve) => this.server.close(resolve));
    this.changes.emit("change");
    await rm(this.directory, { recursive: true, force: true });
  }

  private isHeld(): boolean {
    return this.holder?.hasEnded === false;
  }

  private lastHolder(): Client {
    if (this.holder === undefined) throw new Error("no client has led: await grant() first");
    return this.holder;
  }

  /** Sends a step of the scheduler, and counts the attempts that must react to it as busy. */
  private deliver(holder: Client, step: Step): void {
    const { start = [], cancel = [], stop_attempts = [], stop } = step;
    const affected = [...start.map(({ id }) => id), ...cancel, ...stop_attempts];
    for (const [id, { job }] of holder.scheduler.running) {
      if (affected.includes(id) || (stop && job.isContinuous)) this.clock.expect(id);
    }
    if (Object.keys(step).length > 0) holder.send({ ...LEADING, ...step });
  }

  private beginLeave(client: Client): void {
    this.deliver(client, client.scheduler.handOver(this.clock.now));

    // The client counts the drain limit in real time, and the test may not move the clock.
    client.stopTimer ??= setTimeout(() => {
      this.deliver(client, client.scheduler.driveHandover(Infinity));
    }, STOP_DELAY_MAX_MS);
  }

  /** Moves the clock from event to event, while the holder leads. */
  private async runUntil(holder: Client, target: number): Promise<void> {
    const { clock } = this;
    for (;;) {
      await this.settle(holder);
      if (holder.hasEnded) return;

      for (const id of clock.takeProgress()) holder.scheduler.alive(id, clock.now);
      const event = Math.min(clock.nextAlarm(), holder.scheduler.nextEvent(clock.now));
      if (event > target) return;

      // Sleepers come first, so that one that ends just in time succeeds.
      clock.now = Math.max(clock.now, event);
      if (!clock.wakeSleepers()) this.deliver(holder, holder.scheduler.step(clock.now));
    }
  }

  /** Waits until the work can do nothing more before the clock moves. */
  private async settle(holder: Client): Promise<void> {
    const moveOn = () => {
      for (const id of this.clock.busy()) {
        const job = holder.scheduler.running.get(id)?.job;
        console.warn(
          `hustings: FakeMember moves on: after ${this.timeout} ms, code of ` +
            `${job ? `job ${job.name}` : "the work"} has neither called lead.sleep nor ended`,
        );
        this.clock.forget(id);
      }
      this.changes.emit("change");
    };

    const timer = setTimeout(moveOn, Math.min(this.timeout, TIMER_MAX));
    try {
      await this.until(() => this.clock.busy().length === 0);
    } finally {
      clearTimeout(timer);
    }
    // Loops that were started together reach their first sleep in one turn of the event loop.
    await new Promise((resolve) => setImmediate(resolve));
  }

  private async ended(holder: Client): Promise<void> {
    await this.until(() => holder.hasEnded);
    if (holder.failure !== undefined) throw new Error(`the work failed: ${holder.failure}`);
  }

  private async until(condition: () => boolean): Promise<void> {
    while (!condition()) {
      if (!this.server.listening) throw new Error("the fake member is closed");
      await once(this.changes, "change");
    }
  }

  private serve(connection: net.Socket): void {
    const client = new Client(connection);
    this.connections.add(connection);
    connection.on("close", () => {
      this.connections.delete(connection);
      this.leave(client);
      this.changes.emit("change");
    });
    // An error is followed by "close".
    const lines = createInterface(connection).on("error", () => undefined);
    lines.on("line", (line) => {
      this.take(client, JSON.parse(line) as Request);
      this.changes.emit("change");
    });
  }

  private take(client: Client, request: Request): void {
    if (request.op === "release") {
      client.failure = request.error;
      if (request.error !== undefined) this.failures.push(request.error);
      this.leave(client);
      return;
    }

    client.request();
    if (request.op === "job") this.declare(client, request);
    if (request.op === "lead") this.waiting.push(client);
    if (request.op === "leader") client.send({ ...IDLE, leader: this.isHeld() ? NAMES.node : null });
    if (request.op === "renew") client.hasRenewed = true;
    if (request.stop) this.beginLeave(client);

    for (const ending of request.ended ?? []) {
      this.endAttempt(client, ending);
      this.deliver(client, client.scheduler.driveHandover(this.clock.now));
    }
  }

  private declare(client: Client, declaration: Declaration): void {
    try {
      const job = new FakeJob(declaration, client.jobs, this.table);
      client.jobs.push(job);
      client.send(IDLE);
    } catch (error) {
      const message = `job ${JSON.stringify(declaration.name)} ${(error as Error).message}`;
      client.send({ state: "refused", error: "invalid_job", message });
    }
  }

  private endAttempt(client: Client, ending: Ending): void {
    this.clock.forget(ending.id);
    const failure = client.scheduler.end(ending, this.clock.now);
    if (failure !== undefined) this.failures.push(failure);
  }

  private leave(client: Client): void {
    client.hasEnded = true;
    this.waiting = this.waiting.filter((other) => other !== client);
    if (client === this.holder) this.clock.forget(PLAIN_WORK);

    clearTimeout(client.stopTimer);
    client.scheduler.stepDown(this.clock.now);
    for (const id of client.scheduler.running.keys()) this.endAttempt(client, { id, interrupted: true });
  }
}
