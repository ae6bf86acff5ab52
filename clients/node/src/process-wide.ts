// State that all copies of this package in a process share. A bundler such as that of Next.js gives
// each route a copy of its own.

/** Returns the value of that name, which is `initial` for the first copy. Its shape must not change. */
export function processWide<T extends object>(name: string, initial: T): T {
  const shared = globalThis as Record<symbol, T | undefined>;
  return (shared[Symbol.for(`hustings.${name}`)] ??= initial);
}
