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

/** A lease that never ends, so a test can pause in a debugger. */
const LEADING = { state: "leading", lease_ms: Number.MAX_SAFE_INTEGER, stop: false };
const NAMES = { cluster: "test", group: "main", node: "test" };
const DRAIN_LIMIT_MS = 10_000;

interface Client {
  connection: net.Socket;
  hasRenewed: boolean;
  hasEnded: boolean;
  failure?: string | undefined;
}

/** Serves a socket in this process, and grants and revokes leadership when the test says so. */
export class FakeMember {
  /** Pass it to `whileLeader` as the option `socket`, or in `HUSTINGS_SOCKET`. */
  readonly socket: string;
  private readonly server = net.createServer();
  private readonly changes = new EventEmitter();
  private readonly connections = new Set<net.Socket>();
  private waiting: Client[] = [];
  private holder: Client | undefined;
  private fence = 0;

  private constructor(private readonly directory: string) {
    this.socket = join(directory, "socket");
    this.server.on("connection", (connection) => {
      this.serve(connection);
    });
  }

  /** Starts to listen. No client leads before `grant`. */
  static async start(): Promise<FakeMember> {
    const member = new FakeMember(await mkdtemp(join(tmpdir(), "hustings-")));
    await once(member.server.listen(member.socket), "listening");
    return member;
  }

  /** Waits for a client, and makes it the leader. Resolves to the fence once its work has begun. */
  async grant(): Promise<number> {
    await this.until(() => this.isHeld() || this.waiting.length > 0);
    const holder = this.isHeld() ? undefined : this.waiting.shift();
    if (holder === undefined) throw new Error("a client leads: await stop() or revoke() first");
    this.holder = holder;
    const fence = ++this.fence;
    send(holder, { ...LEADING, ...NAMES, fence, traceparent: null, drain_limit_ms: DRAIN_LIMIT_MS });
    await this.until(() => holder.hasRenewed || holder.hasEnded);
    return fence;
  }

  /** Sets `lead.stopping`, as a transfer does. Waits for the work, and rejects if it failed. */
  stop(): Promise<void> {
    return this.end({ ...LEADING, stop: true });
  }

  /** Aborts `lead.signal`, as a lost quorum does. Waits for the work, and rejects if it failed. */
  revoke(): Promise<void> {
    return this.end({ state: "idle" });
  }

  /** Revokes any leadership without waiting for the work, and removes the socket. */
  async close(): Promise<void> {
    if (this.holder !== undefined) send(this.holder, { state: "idle" });
    for (const connection of this.connections) connection.destroy();
    await new Promise((resolve) => this.server.close(resolve));
    this.changes.emit("change");
    await rm(this.directory, { recursive: true, force: true });
  }

  private isHeld(): boolean {
    return this.holder?.hasEnded === false;
  }

  private async end(answer: object): Promise<void> {
    const holder = this.holder;
    if (holder === undefined) throw new Error("no client has led: await grant() first");
    send(holder, answer);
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
    const client: Client = { connection, hasRenewed: false, hasEnded: false };
    const leave = () => {
      client.hasEnded = true;
      this.waiting = this.waiting.filter((other) => other !== client);
    };
    this.connections.add(connection);
    connection.on("close", () => {
      this.connections.delete(connection);
      leave();
      this.changes.emit("change");
    });
    // An error is followed by "close".
    const lines = createInterface(connection).on("error", () => undefined);
    lines.on("line", (line) => {
      const request = JSON.parse(line) as { op: string; error?: string };
      if (request.op === "lead") this.waiting.push(client);
      if (request.op === "renew") client.hasRenewed = true;
      if (request.op === "release") {
        client.failure = request.error;
        leave();
      }
      this.changes.emit("change");
    });
  }
}

function send({ connection, hasEnded }: Client, answer: object): void {
  if (!hasEnded) connection.write(JSON.stringify({ v: 1, ...answer }) + "\n");
}
