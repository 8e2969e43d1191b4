# A global service dies for three pools and returns cold, at 30 % of their demand.
#
# Each pool probes and ramps by itself. Together they must not overload it.
name: global-outage
duration: 180s
pools:
  eu: {hosts: 20, services: [payments]}
  us: {hosts: 20}
  ap: {hosts: 20}
link: {between_pools: 40ms}
agent:
  services:
    payments: {circuit_breaker: {global: true}}
services:
  payments: {capacity: 120%, latency: 20ms, queue: 800ms, warmup: {from: 30%, work: 60s}}
callers:
  - {service: payments, rate: 4/s, timeout: 500ms, retries: 2}
faults:
  - {at: 10s, for: 10s..40s, service_down: payments}
expect: {collapse_seconds: 4, relapses: 0}
