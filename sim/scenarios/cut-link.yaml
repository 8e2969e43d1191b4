# A pool is cut off from the others, gets through an outage alone, and catches up on an override.
#
# Another pool loses one of its two gateways meanwhile.
name: cut-link
duration: 90s
pools:
  eu: {hosts: 20}
  us: {hosts: 20}
  ap: {hosts: 20}
link: {between_pools: 40ms}
agent:
  services:
    payments: {circuit_breaker: {global: true}}
services:
  payments: {capacity: 400%, latency: 20ms}
  search: {capacity: 400%, latency: 20ms}
callers:
  - {service: payments, rate: 4/s, timeout: 500ms}
  - {service: search, rate: 1/s, timeout: 500ms}
faults:
  - {at: 5s, for: 40s, partition: [[eu, us], [ap]], only: gossip}
  - {at: 8s, crash: h0}
  - {at: 15s, for: 10s, service_down: payments}
  - {at: 30s, operator: {run: force-open, service: search, host: h2}}
expect: {false_opens: 0}
