# A service comes back cold; do pages with scopes let it get warm?
name: pages-cold
duration: 180s
hosts: 20
services:
  payments: {capacity: 120%, latency: 20ms, queue: 800ms, warmup: {from: 30%, work: 60s}}
callers:
  - {service: payments, rate: 2/s, in_turn: 5, scope: on, timeout: 500ms, retries: 2}
faults:
  - {at: 10s, for: 10s..40s, service_down: payments}
expect: {collapse_seconds: 4, relapses: 0}
