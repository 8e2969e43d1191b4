// The balancing policy. It leaves the connections to gRPC's round_robin, and replaces its picker. The parameters of
// balancers differ between versions of grpc-js, so those that this one does not use are passed on.

import { connectivityState, experimental, type Metadata, type MetadataOptions } from "@grpc/grpc-js";

import { clearTimeout, setImmediate, setTimeout } from "../base/timers";
import type { ReadyInstances, Route } from "../choose/route";
import { outcomeOf } from "./status";

type Helper = experimental.ChannelControlHelper;
type RoutedOptions = MetadataOptions & { readonly [ROUTE]?: Route };

const NAME = "breakerd";
const ROUTE = Symbol("route");
/** For how long calls wait for a new address to connect, if all connected ones reject calls. */
const CONNECT_MS = 5000;
const QUEUED: experimental.PickResult = {
  pickResultType: experimental.PickResultType.QUEUE,
  subchannel: null,
  status: null,
  onCallStarted: null,
  onCallEnded: null,
};

export function registerPolicy(): void {
  experimental.registerLoadBalancerType(NAME, Policy, Config);
}

/** Returns a copy that carries the route. Its options reach the picker, and are not sent. */
export function withRoute(metadata: Metadata, route: Route): Metadata {
  const options: RoutedOptions = { ...metadata.getOptions(), [ROUTE]: route };
  const copy = metadata.clone();
  copy.setOptions(options);
  return copy;
}

class Config implements experimental.TypedLoadBalancingConfig {
  static createFromJson(): Config {
    return new Config();
  }

  getLoadBalancerName(): string {
    return NAME;
  }

  toJsonObject(): object {
    return { [NAME]: {} };
  }
}

class Policy implements experimental.LoadBalancer {
  private readonly child: experimental.ChildLoadBalancerHandler;
  private state: Parameters<Helper["updateState"]> | undefined;
  /** The subchannels of an address list that is younger than `CONNECT_MS`. */
  private recent: experimental.SubchannelInterface[] | undefined;
  private timer: NodeJS.Timeout | undefined;
  private isRepicking = false;

  constructor(
    private readonly channel: Helper,
    ...others: []
  ) {
    const helper = experimental.createChildChannelControlHelper(channel, {
      createSubchannel: (...values) => {
        const subchannel = channel.createSubchannel(...values);
        this.recent?.push(subchannel);
        return subchannel;
      },
      updateState: (state, picker, ...rest) => {
        this.state = [state, state === connectivityState.READY ? new Picker(picker, this) : picker, ...rest];
        channel.updateState(...this.state);
      },
    });
    this.child = new experimental.ChildLoadBalancerHandler(helper, ...others);
  }

  updateAddressList(...[endpoints, , ...others]: Parameters<experimental.LoadBalancer["updateAddressList"]>): boolean {
    this.recent = [];
    clearTimeout(this.timer);
    this.timer = setTimeout(() => {
      this.recent = undefined;
      this.repick();
    }, CONNECT_MS).unref();
    const config = experimental.parseLoadBalancingConfig({ round_robin: {} });
    return this.child.updateAddressList(endpoints, config, ...others);
  }

  mayGrow(): boolean {
    return this.recent?.some((each) => each.getConnectivityState() === connectivityState.CONNECTING) ?? false;
  }

  /** Makes gRPC repeat all picks that it has queued, at most once in a turn of the event loop. */
  repick(): void {
    if (this.isRepicking) return;
    this.isRepicking = true;
    setImmediate(() => {
      this.isRepicking = false;
      if (this.state?.[0] === connectivityState.READY) this.channel.updateState(...this.state);
    });
  }

  exitIdle(): void {
    this.child.exitIdle();
  }

  resetBackoff(): void {
    this.child.resetBackoff();
  }

  destroy(): void {
    clearTimeout(this.timer);
    this.child.destroy();
    this.state = undefined;
  }

  getTypeName(): string {
    return NAME;
  }
}

class Picker implements experimental.Picker {
  private readonly byAddress = new Map<string, experimental.PickResult>();
  private ready: ReadyInstances | undefined;

  constructor(
    private readonly roundRobin: experimental.Picker,
    private readonly policy: Policy,
  ) {}

  pick(call: experimental.PickArgs): experimental.PickResult {
    const { [ROUTE]: route }: RoutedOptions = call.metadata.getOptions();
    if (!route || route.hasEnded) return this.roundRobin.pick(call);
    const attempt = route.pick((this.ready ??= this.listReady(call)));
    const result = attempt && this.byAddress.get(attempt.entry);
    if (!result) return QUEUED;
    return {
      ...result,
      onCallStarted: () => {
        attempt.isSent = true;
        result.onCallStarted?.();
      },
      onCallEnded: (code, details, metadata) => {
        attempt.end(outcomeOf(code, details));
        result.onCallEnded?.(code, details, metadata);
      },
    };
  }

  /** One round of picks yields each ready subchannel. */
  private listReady(call: experimental.PickArgs): ReadyInstances {
    const { byAddress, policy, roundRobin } = this;
    const seen = new Set<experimental.SubchannelInterface>();
    for (
      let next = roundRobin.pick(call);
      next.subchannel && !seen.has(next.subchannel);
      next = roundRobin.pick(call)
    ) {
      seen.add(next.subchannel);
      byAddress.set(next.subchannel.getAddress(), next);
    }
    return { entries: [...byAddress.keys()], mayGrow: policy.mayGrow.bind(policy), repick: policy.repick.bind(policy) };
  }
}
