# A guarded method makes a guarded call on another thread, so each request needs two permits.
#
# After an outage, the outer guard takes the probe, and the inner call is rejected.
name: nested-guards
duration: 35s
hosts: 3
services:
  payments: {workers: 1000, latency: 20ms}
callers:
  - {service: payments, rate: 10/s, nested: 5ms}
faults:
  - {at: 6s, for: 3s, service_down: payments}
expect: {false_opens: 0, recovered: 10s}
