# A zone is cut off while a cold service recovers, and returns when the service is half warm.
#
# The other zones warm the service up. After the heal, the zone must not overload it.
name: zone-cut-cold
duration: 180s
zones: {east: 4, west: 4, north: 4}
services:
  payments: {capacity: 120%, latency: 20ms, queue: 800ms, warmup: {from: 30%, work: 60s}}
callers:
  - {service: payments, rate: 10/s, timeout: 500ms, retries: 2}
faults:
  - {at: 10s, for: 15s, service_down: payments}
  - {at: 27s, for: 30s, partition: [[rest, payments], [east]]}
expect: {relapses: 0}
