# One of three pools loses a global service; the others keep calling it.
#
# They learn of the trip, but their own calls succeed. One of them is far from the service, which is no failure either.
name: regional-outage
duration: 60s
pools:
  eu: {hosts: 20}
  us: {hosts: 20, services: [payments]}
  ap: {hosts: 20}
link: {between_pools: 40ms}
agent:
  services:
    payments: {circuit_breaker: {global: true}}
services:
  payments: {capacity: 400%, latency: 20ms}
callers:
  - {service: payments, rate: 10/s, timeout: 500ms}
faults:
  - {at: 10s, for: 15s, one_way: {from: [eu], to: [payments]}}
expect: {false_opens: 0, converged_within: 30s}
