# Two hosts exceed their own quotas and are told to wait 30 s; then the service fails for 3 s.
#
# The other hosts must not wait with them.
name: host-quota
duration: 45s
hosts: 16
services:
  payments: {workers: 1000, latency: 20ms}
callers:
  - {service: payments, rate: 3/s}
faults:
  - {at: 5s, rate_limit: {service: payments, to: 1/m, hosts: 2}, retry_after: 30s}
  - {at: 15s, for: 3s, service_down: payments}
expect: {false_opens: 0, recovered: 10s}
