# Each request makes eight calls, and the first error cancels the others.
#
# After an outage, a single probe proves nothing: a rejected sibling cancels it.
name: fan-out
duration: 35s
hosts: 3
services:
  payments: {workers: 1000, latency: 20ms}
callers:
  - {service: payments, rate: 5/s, fan_out: 8, cancel_siblings: on}
faults:
  - {at: 6s, for: 3s, service_down: payments}
expect: {false_opens: 0, recovered: 10s}
