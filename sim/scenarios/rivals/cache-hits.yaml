# An outage of a service whose cache answers a quarter of the calls.
name: rivals-cache-hits
duration: 64s
hosts: 6
services:
  payments: {workers: 1000, latency: 150ms, spread: 0.4, cache_hits: 25%}
callers:
  - {service: payments, rate: 40/s, timeout: 2s, declares_timeout: off}
faults:
  - {at: 14s, for: 5s, service_down: payments}
