# Most calls are subscriptions that receive no message.
#
# After an outage, they take the probes, and return each without a verdict after a second.
name: quiet-streams
duration: 45s
hosts: 1
services:
  payments: {workers: 1000, latency: 20ms}
callers:
  - {service: payments, rate: 50/s, quiet_streams: 95%}
faults:
  - {at: 6s, for: 3s, service_down: payments}
expect: {false_opens: 0, recovered: 10s}
