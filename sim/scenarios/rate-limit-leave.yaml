# A host shuts down, and returns its share of a rate limit at once.
name: rate-limit-leave
duration: 30s
hosts: 3
agent: {services: {api: {circuit_breaker: {rate_limit: {calls: 200, per: 10s}}}}}
services:
  api: {capacity: 1000%, latency: 20ms}
callers:
  - {service: api, rate: 15/s, workers: 4, wait: 60s, timeout: 1s}
faults:
  - {at: 15s, leave: 1}
expect: {rate_limit_peak: 1.05, rate_limit_trough: 85%, rate_limit_job_gap: 2s}
