# Eight hosts with jobs share a rate limit of five calls, and one of them leaves.
name: rate-limit-many-hosts
duration: 60s
hosts: 8
agent: {services: {api: {circuit_breaker: {rate_limit: {calls: 5, per: 10s}}}}}
services:
  api: {capacity: 1000%, latency: 20ms}
callers:
  - {service: api, rate: 1/s, workers: 2, wait: 60s, timeout: 1s}
faults:
  - {at: 30s, leave: 1}
expect: {rate_limit_peak: 1.4, rate_limit_trough: 80%, rate_limit_job_gap: 25s}
