// Writes to the application's logger.

import { performance } from "node:perf_hooks";
import { inspect } from "node:util";

const REPEAT_MS = 60_000;

/** Receives a message when the agent becomes unavailable or returns, and about invalid names and callbacks. */
export interface Logger {
  warn(message: string): void;
}

export class Log {
  private readonly lastByTopic = new Map<string, number>();

  constructor(private readonly logger: Logger) {}

  /** Logs a message. Of those with the same topic, it logs one in `repeatMs`. */
  warn(message: () => string, topic?: string, repeatMs = REPEAT_MS): void {
    if (topic) {
      if (performance.now() - (this.lastByTopic.get(topic) ?? -Infinity) < repeatMs) return;
      this.lastByTopic.set(topic, performance.now());
    }
    try {
      this.logger.warn(message());
    } catch {
      // A broken logger must not fail a call, and there is nowhere else to report it.
    }
  }

  /** Returns the result of an application's callback. If that is invalid or the callback throws, logs it instead. */
  checked<T>(
    option: string,
    service: string,
    callback: () => unknown,
    isValid: (value: unknown) => value is T,
  ): T | undefined {
    let value: unknown;
    let problem = "returned the invalid value";
    try {
      value = callback() ?? undefined;
      if (value === undefined || isValid(value)) return value;
      // An unhandled rejection would end the process.
      if (value instanceof Promise) value.catch(() => undefined);
    } catch (error) {
      [value, problem] = [error, "threw"];
    }
    this.warn(
      () => `breakerd uses the default for a call to ${service}: \`${option}\` ${problem} ${inspect(value)}`,
      option,
    );
    return undefined;
  }
}
