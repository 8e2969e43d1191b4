# A host joins a cluster whose jobs already use the whole rate limit.
name: rate-limit-join
duration: 30s
hosts: 3
agent: {services: {api: {circuit_breaker: {rate_limit: {calls: 200, per: 10s}}}}}
services:
  api: {capacity: 1000%, latency: 20ms}
callers:
  - {service: api, rate: 15/s, workers: 4, wait: 60s, timeout: 1s}
  - {service: api, rate: 2/s, timeout: 1s}
faults:
  - {at: 15s, join: 1}
expect: {rate_limit_peak: 1.1, rate_limit_trough: 85%, rate_limit_users: 95%, rate_limit_job_gap: 5s}
