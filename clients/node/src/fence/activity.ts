// Whether a fenced transaction still sends queries. A block that awaits a nested call sends none.

import { delay } from "../builtins.js";

/** The default wait for a resource. A block may await a call and still send queries, as from a timer. */
const WAIT_MIN_MS = 12_000;

/** pg's `Client` emits "drain" when it has no more queries to run. */
interface ObservableClient {
  readyForQuery?: boolean;
  on(event: "drain", listener: () => void): unknown;
  off(event: "drain", listener: () => void): unknown;
}

/** Watches a connection from the start of its outermost block to the end of that block. */
export class Activity {
  /** The milliseconds after which the server closes the connection, if it is idle. */
  idleMax = Infinity;
  readonly #client: ObservableClient;
  readonly #ended = new AbortController();
  #answeredAt = performance.now();

  constructor(client: object) {
    this.#client = client as ObservableClient;
    this.#client.on("drain", this.#onDrain);
  }

  end(): void {
    this.#client.off("drain", this.#onDrain);
    // The default reason has a stack, which would keep the block that has scheduled this one alive.
    this.#ended.abort("ended");
  }

  /**
   * Resolves to false at the block's end. Before that, it resolves to true once the block has been
   * idle for half its limit, or once a wait on another connection would have timed out.
   */
  async outlastsWait(): Promise<boolean> {
    const { signal } = this.#ended;
    const deadline = performance.now() + Math.max(WAIT_MIN_MS, 4 * this.idleMax);
    while (!signal.aborted) {
      const idleFor = this.#client.readyForQuery === false ? 0 : performance.now() - this.#answeredAt;
      const left = Math.min(this.idleMax / 2 - idleFor, deadline - performance.now());
      if (left <= 0) return true;

      await delay(left, undefined, { signal }).catch(() => undefined);
    }
    return false;
  }

  readonly #onDrain = (): void => {
    this.#answeredAt = performance.now();
  };
}
