# A service hangs, and its callers cancel long before their timeout.
#
# A cancelled probe that has waited this long is evidence, so the service must stay protected.
name: hang-impatient
duration: 40s
hosts: 5
services:
  payments: {workers: 1000, latency: 20ms}
callers:
  - {service: payments, rate: 20/s, timeout: 5s, impatient: {after: 200ms}}
faults:
  - {at: 8s, for: 20s, service_down: payments, mode: hang}
expect: {false_opens: 0, recovered: 10s, probes: 100}
