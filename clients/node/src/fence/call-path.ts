// Warns once for each *call path*: the chain of the application's calls that has led to the fence.

/** Wrappers can fill Node's default of ten frames, and would make all their callers look alike. */
const FRAMES_MAX = 200;
/** Forgetting a path only repeats its warning. */
const PATHS_MAX = 1000;
/** The folder of this package. A bundle has none, because it mixes our code with the application's. */
const OWN_FOLDER = typeof __filename === "string" ? /^(.+)fence.call-path\.js$/.exec(__filename)?.[1] : undefined;
/** Node's own frames, and built-ins such as `Promise.all (index 3)`, differ between calls of one path. */
const NODE_FRAME = /[( ]node:|\((index \d+|<anonymous>)\)$/;

/** The stack at the time of construction. It is formatted only if a warning needs it. */
export class CallPath {
  #error: Error | undefined;
  #lines: string[] | undefined;

  constructor() {
    // Unlike an assignment, `Reflect.set` does not throw under --frozen-intrinsics.
    const limit = Error.stackTraceLimit;
    Reflect.set(Error, "stackTraceLimit", FRAMES_MAX);
    this.#error = new Error();
    Reflect.set(Error, "stackTraceLimit", limit);
  }

  /** The application's frames. Each is listed once, so that a recursion is one path at any depth. */
  get text(): string {
    const frames = this.#frames.filter(isOfApplication).map((frame) => frame.replace("at async ", "at "));
    return [...new Set(frames)].join("\n");
  }

  /**
   * Call it when the call has ended. A stack keeps the timer that has made the call, and that timer keeps
   * the block that has set it. So blocks that schedule each other would never be freed.
   */
  release(): void {
    this.#error = undefined;
  }

  get #frames(): string[] {
    if (this.#error === undefined) return this.#lines ?? [];
    return (this.#lines ??= defaultStackOf(this.#error).split("\n").slice(1));
  }
}

/** One kind of warning. A `subject` tells apart the faults of one path, such as those of two jobs. */
export class PathWarning {
  readonly #logged = new Set<string>();

  log(text: string, path: string, subject = ""): void {
    const key = `${subject}\0${path}`;
    if (this.#logged.has(key)) return;

    if (this.#logged.size >= PATHS_MAX) this.#logged.clear();
    this.#logged.add(key);
    console.warn(`hustings: ${text}\n${path}`);
  }
}

/** The application's `prepareStackTrace` may drop frames, return any value, or throw. */
function defaultStackOf(error: Error): string {
  const hook = Object.getOwnPropertyDescriptor(Error, "prepareStackTrace");
  if (hook !== undefined) Reflect.defineProperty(Error, "prepareStackTrace", { value: undefined });
  try {
    return typeof error.stack === "string" ? error.stack : "";
  } catch {
    // The hook cannot be replaced. A warning must not fail the call.
    return "";
  } finally {
    if (hook !== undefined) Reflect.defineProperty(Error, "prepareStackTrace", hook);
  }
}

function isOfApplication(frame: string): boolean {
  const isOwn = OWN_FOLDER !== undefined && frame.includes(OWN_FOLDER);
  return !isOwn && !NODE_FRAME.test(frame);
}
