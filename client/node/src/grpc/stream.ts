// Reports a streaming call. It records whether the caller waits, which tells a hang from the caller's own act.

import { performance } from "node:perf_hooks";

import { clearTimeout, setTimeout } from "../base/timers";
import type { Permit } from "../call/permit";
import type { Route } from "../choose/route";
import { CANCELLED, type Outcome } from "../outcome/outcome";

/** How long a stream stays open after its headers before it counts as a success. */
const ESTABLISHED_MS = 1000;
/** Flow control does not explain a longer wait for one message. */
const SEND_MAX_MS = 1000;

export class StreamReport {
  isReading = false;
  sendingSince: number | undefined;
  private began = 0;
  private established: NodeJS.Timeout | undefined;

  constructor(
    private readonly permit: Permit,
    private readonly route: Route,
    public isUploading: boolean,
  ) {}

  begin(method: string): void {
    this.began = performance.now();
    this.sendingSince &&= this.began;
    this.permit.expectStream(method);
  }

  respond(): void {
    this.route.responded();
    this.permit.responded();
    this.permit.setPaused(true);
    this.established ??= setTimeout(() => {
      this.route.end();
      this.permit.established();
    }, ESTABLISHED_MS).unref();
  }

  end(outcome: Outcome, isPastDeadline: boolean): void {
    clearTimeout(this.established);
    const isCancelled = outcome.result === "abandoned";
    const isCallersAct = (isCancelled || isPastDeadline) && !this.isWaiting();
    // A caller that stops reading a response has been served.
    if (outcome.result === "success" || (this.established && (isCancelled || isCallersAct))) this.permit.established();
    else this.permit.report(this.isUploading && isCallersAct ? CANCELLED : outcome);
  }

  private isWaiting(): boolean {
    const since = this.sendingSince ?? Infinity;
    return this.isReading || performance.now() - since > Math.min(since - this.began, SEND_MAX_MS);
  }
}
