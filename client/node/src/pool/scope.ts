// Request scopes, which remember the services that have answered a request.

import { AsyncLocalStorage } from "node:async_hooks";
import { performance } from "node:perf_hooks";

import { SEGMENTS_MAX } from "../base/name";
import { hasMethod } from "../base/shape";
import type { Outcome } from "../outcome/outcome";
import { ScopeCalls } from "./scope-calls";

const NAMES_MAX = 256;
/** The calls to a service that may continue a request, and for how long. Both count from its first answer. */
const CALLS_MAX = 50;
const CONTINUES_MS = 30_000;

/** The segments of a name's longest prefix that has answered, and the age of its latest answer. */
export interface Progress {
  readonly levels: number;
  readonly agoMs: number;
}

interface Answers {
  readonly firstAt: number;
  latestAt: number;
  /** Counted only for a first segment. */
  laterCalls: number;
}

const current = new AsyncLocalStorage<Scope>();

export class Scope {
  private hasEnded = false;
  private isOver: (() => boolean) | undefined;
  private names = 0;
  private counted: ScopeCalls | undefined;
  private readonly byAgent = new Map<object, Map<string, Answers>>();

  /** Returns the live scope of the running code. */
  static here(): Scope | undefined {
    const scope = current.getStore();
    if (scope?.isOver?.()) scope.end();
    return scope?.hasEnded ? undefined : scope;
  }

  /** Its calls in the pools that count them. */
  get calls(): ScopeCalls {
    return (this.counted ??= new ScopeCalls());
  }

  run<T>(work: () => T): T {
    return current.run(this, work);
  }

  end(): void {
    this.hasEnded = true;
    this.isOver = undefined;
    this.byAgent.clear();
  }

  /** Ends the scope now, or before the first call that finds the condition true. */
  endOnce(isOver: () => boolean): void {
    if (isOver()) this.end();
    else this.isOver = isOver;
  }

  /** Counts a call that begins, and returns whether it may continue the request. */
  countCall(agent: object, name: string): boolean {
    const answers = this.byAgent.get(agent)?.get(name.split("/", 1).join());
    return answers !== undefined && ++answers.laterCalls <= CALLS_MAX;
  }

  record(agent: object, name: string, { result }: Outcome): void {
    if (this.hasEnded || (result !== "success" && result !== "ignored")) return;
    const now = performance.now();
    const byName = this.byAgent.get(agent) ?? new Map<string, Answers>();
    for (const prefix of prefixesOf(name)) {
      const answers = byName.get(prefix);
      if (answers) {
        answers.latestAt = now;
      } else if (this.names < NAMES_MAX) {
        this.names++;
        this.byAgent.set(agent, byName.set(prefix, { firstAt: now, latestAt: now, laterCalls: 0 }));
      }
    }
  }

  progress(agent: object, name: string): Progress | undefined {
    const path = prefixesOf(name).flatMap((prefix) => this.byAgent.get(agent)?.get(prefix) ?? []);
    const [service, deepest, now] = [path[0], path.at(-1), performance.now()];
    if (!service || !deepest || now - service.firstAt > CONTINUES_MS) return undefined;
    return { levels: path.length, agoMs: now - deepest.latestAt };
  }
}

/** The shortest comes first. */
function prefixesOf(name: string): string[] {
  if (!name.includes("/")) return [name];
  return name.split("/", SEGMENTS_MAX).map((_, at, segments) => segments.slice(0, at + 1).join("/"));
}

/**
 * Runs `work` in a request scope, so that all its calls belong to one request, and returns its result. Once a service
 * has answered one of these calls, the request's later calls are allowed even while that service is recovering or
 * overloaded. This applies to 50 calls to each service, within 30 s of its first answer. An open breaker, an override,
 * `max_concurrent`, `rate_limit`, the worker pool and the limit on hanging calls can still reject them.
 *
 * The scope ends when `work` returns or its promise settles, even for tasks that keep running. Inside another request
 * scope, `work` joins that scope.
 */
export function withRequest<T>(work: () => PromiseLike<T>): Promise<T>;
export function withRequest<T>(work: () => T): T;
export function withRequest(work: () => unknown): unknown {
  const outer = Scope.here();
  const scope = outer ?? new Scope();
  const end = (): void => {
    if (!outer) scope.end();
  };
  return scope.run(() => {
    let pending: Promise<unknown> | undefined;
    try {
      const result = work();
      if (hasMethod(result, "then")) pending = Promise.resolve(result).finally(end);
      return pending ?? result;
    } finally {
      if (!pending) end();
    }
  });
}
