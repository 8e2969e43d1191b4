# After an outage the service is eight times as slow, without a queue.
name: rivals-slower-after
duration: 64s
hosts: 6
services:
  payments: {workers: 1000, latency: 20ms, spread: 0.4}
callers:
  - {service: payments, rate: 40/s, timeout: 500ms, declares_timeout: off}
faults:
  - {at: 14s, for: 5s, service_down: payments}
  - {at: 19s, service_slow: {service: payments, by: 140ms}}
