// One fetch with the option `balance`, from its first request to its outcome.

import { performance } from "node:perf_hooks";
import type { SecureContextOptions } from "node:tls";

import { type Agent, enclosingPermit, type Permit } from "../call/permit";
import { Balancer } from "../choose/balancer";
import { CANCELLED, isFailure, type Outcome, outcomeOfStatus } from "../outcome/outcome";
import { alternativesAmong, beginAt, takeTest } from "./addresses";
import type { HttpConnection } from "./connection";
import type { Dialer, DialingCall } from "./dialer";
import { OVERTAKEN, type Upstream, upstreamOf } from "./upstream";

/** What the calls of one guarded fetch share. */
export interface Adapter {
  readonly agent: Agent;
  readonly tls: SecureContextOptions;
  warnOnce(problem: string): void;
}

const ONLY_RETIRES = "only retires connections: fetch has another dispatcher than the default";
const CANNOT_RETIRE = "only guards requests: fetch uses HTTP/2 with another dispatcher than the default";
const UNSEEN = "only guards requests whose connection it cannot see, as with a proxy, a mock or another fetch";

export class BalancedCall implements DialingCall {
  /** That of the current request, unless another dispatcher has it. */
  dialer: Dialer | undefined;
  /** Whether the current response has arrived in full. */
  isReceived = false;
  /** Where the current request was sent, or else where it first tried to connect. */
  private address: string | undefined;
  private origin: string;
  private connection: HttpConnection | undefined;
  /** That of the current request, or zero. */
  private status = 0;
  /** The calls that wait for their headers on its connection. */
  private unanswered: Set<BalancedCall> | undefined;
  private sentAt = 0;
  private answerMs = 0;
  private result: Outcome["result"] | undefined;

  constructor(
    readonly adapter: Adapter,
    private readonly permit: Permit,
    private readonly service: string,
    private readonly firstOrigin: string,
    /** The first attempt, if this is the second. */
    private readonly first?: BalancedCall,
  ) {
    this.origin = firstOrigin;
    permit.balanced = this;
  }

  static here(): BalancedCall | undefined {
    return enclosingPermit()?.balanced;
  }

  /** Is read once for each new connection. */
  get user(): NonNullable<HttpConnection["user"]> {
    return { upstream: upstreamOf(this.adapter.agent, this.origin, performance.now()), origin: this.origin };
  }

  /** The addresses of another origin, and those inside the application's own choice, are not the service's instances. */
  private get hasInstances(): boolean {
    return this.origin === this.firstOrigin && !this.permit.isInsideChoice;
  }

  balancer(): Balancer {
    const shared = this.adapter.agent.balancer(this.service);
    return this.hasInstances ? shared : new Balancer(this.service, shared.endpoints);
  }

  get isSecond(): boolean {
    return this.first !== undefined;
  }

  /** Whether a second attempt has an address to go to. With a single one, it takes another connection. */
  hasAlternative(): boolean {
    const offered = this.dialer?.offered ?? [];
    return offered.length <= 1 || alternativesAmong(this.balancer(), offered, this.address).length > 0;
  }

  /** Begins the second attempt. */
  another(permit: Permit): BalancedCall {
    return new BalancedCall(this.adapter, permit, this.service, this.firstOrigin, this);
  }

  /** Returns the address that the current request tests, if any. */
  takeTest(offered: readonly string[], upstream: Upstream): string | undefined {
    const mayTest = offered.length > 1 && this.hasInstances && !this.isSecond;
    return mayTest ? takeTest(this.balancer(), offered, upstream) : undefined;
  }

  accepts(connection: HttpConnection): boolean {
    const { first } = this;
    const { pooled } = connection;
    if (!first || !pooled) return true;
    if (connection === first.connection) return false;
    return (
      pooled.dialer.offered.length <= 1 ||
      alternativesAmong(this.balancer(), [pooled.address], first.address).length > 0
    );
  }

  narrow(addresses: string[]): string[] {
    const others = this.first && alternativesAmong(this.balancer(), addresses, this.first.address);
    return others?.length ? others : addresses;
  }

  dialing(address: string): void {
    this.address ??= address;
  }

  /** Returns whether a new request is this call's. The application's `fetch` may make others, as for a token. */
  claim(origin: string): boolean {
    const isRedirected = this.status >= 300 && this.status < 400;
    if (origin !== this.origin && !isRedirected) return false;
    const isAnswered = this.status > 0 && !(isRedirected && origin === this.origin);
    this.endChoice(isAnswered ? outcomeOfStatus(this.status) : CANCELLED);
    this.origin = origin;
    this.status = 0;
    this.isReceived = false;
    this.connection = this.address = undefined;
    return true;
  }

  /** Makes a connection busy until the headers arrive, so that streams and downloads add no connections. */
  occupy(unanswered: Set<BalancedCall>): void {
    this.unanswered?.delete(this);
    this.unanswered = this.result ? undefined : unanswered.add(this);
  }

  sent(connection: HttpConnection): void {
    this.connection = connection;
    this.sentAt = performance.now();
    connection.user ??= this.user;
    const { adapter, permit } = this;
    const { pooled } = connection;
    this.address = pooled?.address;
    if (!pooled) {
      adapter.warnOnce(connection.isMultiplexed ? CANNOT_RETIRE : ONLY_RETIRES);
    } else if (pooled.dialer.offered.length > 1 && this.hasInstances && !permit.hasEnded) {
      // undici sends a request again if the server has refused its stream.
      this.endChoice(CANCELLED);
      permit.choice = beginAt(this.balancer(), pooled.dialer.offered, pooled.address);
      if (permit.isQuiet) permit.choice.rest("untimed");
    }
  }

  responded(status: number): void {
    this.unanswered?.delete(this);
    this.status = status;
    this.answerMs = performance.now() - this.sentAt;
    // The time of the body also depends on its reader.
    this.permit.choice?.rest("timed");
  }

  /** Only the first end counts, but a stream may still fail after its success. */
  end(outcome: Outcome): void {
    if (this.result && !(this.result === "success" && isFailure(outcome))) return;
    this.result = outcome.result;
    this.unanswered?.delete(this);
    const { connection } = this;
    if (outcome.result === "success") {
      if (!connection) this.adapter.warnOnce(UNSEEN);
      connection?.judge(outcome, this.answerMs);
    } else if (connection?.isMultiplexed && connection.pooled && !isFailure(outcomeOfStatus(this.status))) {
      // An error status has been judged. With HTTP/1.1, undici closes the connection of any other bad call.
      const { contender } = this.permit;
      if (contender?.isOvertaken) connection.judge(OVERTAKEN);
      else if (!contender?.hasLost) connection.judge(outcome, performance.now() - this.sentAt);
    }
  }

  /** Ends a request that another one follows. The permit reports the last. */
  private endChoice(outcome: Outcome): void {
    this.permit.choice?.record(outcome);
    this.permit.choice?.end();
    this.permit.choice = undefined;
  }
}
