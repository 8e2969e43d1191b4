# All hosts that share a rate limit crash together. Later, their agents restart one after another.
name: rate-limit-restart
duration: 50s
hosts: 3
agent: {services: {api: {circuit_breaker: {rate_limit: {calls: 200, per: 10s}}}}}
services:
  api: {capacity: 1000%, latency: 20ms}
callers:
  - {service: api, rate: 15/s, workers: 4, wait: 60s, timeout: 1s}
  - {service: api, rate: 2/s, timeout: 1s}
faults:
  - {at: 12s, crash: 100%, restart_after: 1s}
  - {at: 28s, rolling_restart: {every: 200ms}}
expect: {rate_limit_peak: 1.1, rate_limit_final: 85%, rate_limit_users: 90%, rate_limit_job_gap: 5s}
