# An outage of a service whose calls take 1.5 s.
name: rivals-long-calls
duration: 64s
hosts: 6
services:
  payments: {workers: 1000, latency: 1500ms, spread: 0.8}
callers:
  - {service: payments, rate: 8/s, timeout: 15s, declares_timeout: off}
faults:
  - {at: 14s, for: 5s, service_down: payments}
