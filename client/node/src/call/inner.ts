// Tells a fallback what the guards inside its call have seen, which the call's result may not show.

import { SERVICES_MAX } from "../base/protocol";
import { isOutage } from "../outcome/attribution";
import { isFailure, isNegative, type Outcome, REFUSED, SUCCESS } from "../outcome/outcome";
import { isBelow } from "./permit";

/** A call that does not succeed is remembered until the next call to its service begins, as a retry does. */
export class InnerCalls {
  /** Of any service. A later call does not reset it. */
  hasNegativeAnswer = false;
  /** The service whose last call was rejected, or has failed in a way that is attributed to it. */
  outage: string | undefined;
  private readonly outcomes = new Map<string, Outcome>();

  constructor(private readonly service: string) {}

  /** Whether a call to the fallback's service, a parent or an instance has failed. */
  get hasFailed(): boolean {
    return isFailure(this.outcomes.get(this.service) ?? SUCCESS);
  }

  get haveSucceeded(): boolean {
    return this.outcomes.size === 0;
  }

  /** Notes the end of a call, or without an outcome its start. */
  note(service: string, outcome: Outcome | undefined): void {
    if (outcome && isNegative(outcome)) this.hasNegativeAnswer = true;
    if (isBelow(service, this.service) || isBelow(this.service, service)) service = this.service;
    if (service === this.service || this.outage !== this.service) {
      if (!outcome) this.outage = undefined;
      else if (outcome === REFUSED || isOutage(outcome)) this.outage = service;
    }
    if (!outcome) this.outcomes.delete(service);
    else if (this.outcomes.has(service) ? outcome.result !== "cancelled" : this.outcomes.size < SERVICES_MAX)
      this.outcomes.set(service, outcome);
  }
}
