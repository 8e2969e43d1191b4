# An operator closes a recovered service's breakers while gossip is slow.
#
# Each host closes while its peers still seem open. If it followed them, it would wait out the long recovery timeout.
name: override-slow-gossip
duration: 30s
hosts: 6
agent:
  defaults:
    circuit_breaker:
      cluster: {recovery_timeout: 20s}
services:
  payments: {workers: 1000, latency: 20ms}
callers:
  - {service: payments, rate: 10/s, timeout: 500ms}
faults:
  - {at: 5s, for: 3s, service_down: payments}
  - {at: 9s, for: 3s, delay: {by: 500ms}}
  - {at: 10s, operator: {run: force-close, service: payments}}
expect: {needless_rejections: 400}
