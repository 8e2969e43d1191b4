// Gets the permit of a second attempt. It never queues, and nothing counts its refusal.

import { type Decider, Refusal, type Verdict, verdictOf } from "../call/attempt";
import type { Grant } from "../call/grant";
import type { Tally } from "../link/tally";
import { type Caller, Worker } from "../pool/worker";

/** The agent does not count the refusal of a call that states a wait. */
const STATED_WAIT_MS = 0.001;

export async function acquireSpare(link: Decider, service: string, caller: Caller): Promise<Grant | undefined> {
  const ask = (name: string): Promise<Verdict> => askAt(link, link.tally(name), caller);
  const verdict = await (caller.choice?.admit(ask, (each) => (each instanceof Refusal ? each.rejection : undefined)) ??
    ask(service));
  if (verdict instanceof Refusal) return undefined;
  if (verdict.drillDelayMs) await link.tally(service).waitForDrill(verdict.drillDelayMs);
  return verdict.grant;
}

async function askAt(link: Decider, tally: Tally, caller: Caller): Promise<Verdict> {
  const { decision } = tally;
  const mustAsk = !decision?.allowsAll || link.needsConfirmation(tally);
  if (decision && decision.state !== "closed") return new Refusal(link.unconfirmedRejection(tally), undefined);
  const worker = new Worker(tally.use);
  if (!worker.takeSpare(caller)) return new Refusal(link.poolRejection(tally), undefined);
  const verdict = mustAsk
    ? verdictOf(link, tally, worker, await link.sendAcquire(tally, worker, caller, 0, STATED_WAIT_MS))
    : { grant: tally.allow(decision.terms, true) };
  if (verdict instanceof Refusal) worker.cancel();
  else worker.send(verdict.grant);
  return verdict;
}
