// Chooses the function that sends a guarded request after the global fetch has been replaced.
//
// A mock or an interceptor must receive the request. A wrapper around the guarded function must not: it would run twice,
// and could wait for itself.

import { AsyncLocalStorage } from "node:async_hooks";

type Fetch = typeof fetch;

const FRAMES_MAX = 100;
const MARKER = "breakerd: the global fetch";

const guards = new WeakSet<Fetch>();

/** The guarded functions that have called a replacement, further up the current call. */
const delegating = new AsyncLocalStorage<readonly Fetch[]>();

export class GlobalFetch {
  private readonly original = fetch;
  private followed: Fetch | undefined;
  /** Whether the global function is known to lead to the guarded one. */
  private isInstalled = false;
  /** Whether it was replaced together with the guard's creation, as in `globalThis.fetch = queued(guardFetch(client))`. */
  private mayBeInstalled = false;

  constructor(private readonly guarded: Fetch) {
    guards.add(guarded);
    queueMicrotask(() => {
      this.isInstalled ||= fetch === guarded;
      this.mayBeInstalled = fetch !== this.original && fetch !== this.followed;
    });
  }

  /** The guarded function must call this before its first `await`, while its callers are on the stack. */
  choose(): Fetch {
    const [current, callers] = [globalThis.fetch, delegating.getStore() ?? []];
    this.isInstalled ||= current === this.guarded || callers.includes(this.guarded);
    if (this.isInstalled || current === this.original || !this.follows(current)) return this.original;
    this.followed = current;
    return (input, init) => delegating.run([...callers, this.guarded], current, input, init);
  }

  private follows(replacement: Fetch): boolean {
    if (typeof replacement !== "function" || guards.has(replacement)) return false;
    if (replacement === this.followed) return true;
    if (this.mayBeInstalled && !isMock(replacement)) return false;
    const callers = callersOf(this.guarded, replacement);
    this.isInstalled = callers.some((caller) => caller.isSought);
    // After `promise.then(guarded)`, the stack does not show who has made the call.
    return !this.isInstalled && (isMock(replacement) || callers.some((caller) => caller.isDirect));
  }
}

/** Recognizes the marks of mocking libraries. nock and MSW put theirs on the global object. */
function isMock(send: Fetch): boolean {
  return (
    ["mock", "isSinonProxy"].some((mark) => Reflect.get(send, mark)) || Symbol.for("fetch-interceptor") in globalThis
  );
}

interface Caller {
  readonly isSought: boolean;
  /** Whether it is the application's code, and is running rather than awaiting. */
  readonly isDirect: boolean;
}

/** Lists the callers of a running function. A stack has only the names of functions, so the sought one is renamed. */
function callersOf(running: Fetch, sought: Fetch): Caller[] {
  const describe = (site: NodeJS.CallSite): Caller => ({
    isSought: site.getFunctionName() === MARKER,
    isDirect: !site.isAsync() && !site.getFileName()?.startsWith("node:"),
  });
  const restores = [
    override(sought, "name", MARKER),
    override(Error, "stackTraceLimit", FRAMES_MAX),
    override(Error, "prepareStackTrace", (_: Error, sites: NodeJS.CallSite[]) => sites.map(describe)),
  ];
  try {
    const trace: { stack?: Caller[] } = {};
    if (restores.every(Boolean)) Error.captureStackTrace(trace, running);
    return Array.isArray(trace.stack) ? trace.stack : [];
  } finally {
    for (const restore of restores) restore?.();
  }
}

/** Sets a property, and returns the function that restores it, or nothing if the object is frozen. */
function override(target: object, key: string, value: unknown): (() => boolean) | undefined {
  const before = Reflect.getOwnPropertyDescriptor(target, key);
  if (!Reflect.defineProperty(target, key, { value, configurable: true })) return undefined;
  return () => (before ? Reflect.defineProperty(target, key, before) : Reflect.deleteProperty(target, key));
}
