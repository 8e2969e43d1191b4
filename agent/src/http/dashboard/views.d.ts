// The documents of /v1/cluster and /v1/instances, as far as the dashboard reads them. /v1/openapi.json describes the fields.

export interface Coverage {
  node: string;
  hosts: number;
  answered: number;
  missing: string[];
  truncated: number;
  age_ms: number;
  at_ms: number;
}

export type Verdict = "down" | "degraded" | "recovering" | "overridden" | "healthy";

export interface Calls<T> {
  succeeded: T;
  failed: T;
  rejected: T;
}

export interface Traffic extends Calls<number[]> {
  step_ms: number;
  until_ms: number;
}

export interface BadCalls {
  failed_ppm: number;
  slow_ppm: number;
}

export interface ReducedInstance {
  service: string;
  instance: string;
  weight_ppm: number;
  share_ppm: number;
  hosts: number;
  is_applied: boolean;
  is_needed: boolean;
  is_failing: boolean;
  calls: BadCalls;
  siblings: BadCalls | null;
  evidence_hosts: number;
}

export interface CalledInstance {
  instance: string;
  is_outlier: boolean;
  is_forced_open: boolean;
  failures_in_a_row: number;
  failed_ago_ms: number | null;
  overtaken_ago_ms: number | null;
  share_ppm: number;
  weight_ppm: number;
  calls: BadCalls;
  mean_latency_us: number | null;
}

export interface CalledInstances {
  listed: CalledInstance[];
  omitted: number;
}

export interface RateLimit {
  service: string;
  limit: string;
  is_per_host: boolean;
  is_enforced: boolean;
  used: number;
  hosts: number;
  share?: { calls: number; used: number };
}

export interface Summary {
  rate_limits?: RateLimit[];
  reduced_instances?: ReducedInstance[];
  service: string;
  verdict: Verdict;
  since: string | null;
  lasted_ms: number | null;
  is_since_estimated: boolean;
  cause: string | null;
  progress: string | null;
  is_shadow: boolean;
  mean_latency_us: number | null;
  hosts: number;
  affected: number;
  affected_hosts: string[];
  rates: Calls<number>;
  traffic: Traffic;
}

export interface Pool {
  pool: string;
  is_own: boolean;
  unreachable_ms: number | null;
  hosts: number;
  services: { service: string; verdict: Verdict; hosts: number; affected: number; lasted_ms: number | null }[];
  omitted: number;
}

export interface ServicesView {
  pools: Pool[];
  coverage: Coverage;
  notices: string[];
  counts: Record<Verdict, number>;
  matching: number;
  services: Summary[];
}

export interface Lane {
  workers?: {
    caller: string | null;
    workers: number;
    held: number;
    waiting?: number;
    source: "assumed" | "default" | "server" | "option";
    is_service_pool?: boolean;
  }[];
  node: string;
  zone: string | null;
  state: string;
  enforced_ppm: number | null;
  rates: Calls<number> | null;
  states: { ago_ms: number; state: string }[];
  rejections?: RejectionPeriod[];
  rate_limits?: RateLimit[];
}

export interface RejectionPeriod {
  service: string;
  code: string;
  first_ms: number;
  last_ms: number;
  calls: number;
  is_ongoing: boolean;
  is_limit: boolean;
  cause: {
    text: string;
    measured: string | null;
    limit: string | null;
    settings: { key: string; value: string; source: string; layer: string | null }[];
  } | null;
}

export interface ServiceView {
  pools: Pool[];
  coverage: Coverage;
  summary: Summary;
  trip_reason: string | null;
  would_reject: number[];
  mean_latency_us: (number | null)[];
  totals: Calls<number> & { would_reject: number };
  latency: { p50_us: number; p95_us: number; p99_us: number } | null;
  hosts: Lane[];
  instances: Summary[];
  callers: { service: string; hosts: number; last_call_ms: number }[];
  events: { ago_ms: number; text: string; hosts: number; nodes: string[] }[];
}

export interface Host {
  node: string;
  zone: string | null;
  presence: string;
  last_contact: { address: string; ago_ms: number } | null;
  version: string | null;
  up_ms: number | null;
  services: number | null;
  rates: Calls<number> | null;
  affected: number;
  affected_services: string[];
  notices: string[];
  proxies: { proxy: string; state: string }[];
}

export interface HostsView {
  coverage: Coverage;
  hosts: Host[];
}

export interface Incident {
  incident: { service: string; ago_ms: number; lasted_ms: number | null; hosts: number };
  cost: { failed: number; refused: number };
  cause: string | null;
  would_reject: number;
  shadow?: { would_avoid: number; would_save_ms: number; pool_full: number };
  is_overload: boolean;
  is_end_unknown: boolean;
}

export interface HistoryView {
  departed: number;
  coverage: Coverage;
  steps: { figures: Record<string, number>; impact: Record<string, number>; estimated: number }[];
  incidents: Incident[];
}

/** Reads a page's view and draws it. */
export type Refresh = () => Promise<Coverage>;
