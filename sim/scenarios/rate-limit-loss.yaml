# Gossip loses a third of its messages while shares of a rate limit follow the users' demand.
name: rate-limit-loss
duration: 45s
hosts: 4
agent: {services: {api: {circuit_breaker: {rate_limit: {calls: 200, per: 10s}}}}}
services:
  api: {capacity: 1000%, latency: 20ms}
callers:
  - {service: api, rate: 15/s, workers: 4, wait: 60s, timeout: 1s}
  - {service: api, rate: 4/s, timeout: 1s, hosts: [h0]}
faults:
  - {at: 8s, for: 25s, loss: 33%}
  - {at: 15s, for: 10s, demand: 300%}
expect: {rate_limit_peak: 1.1, rate_limit_final: 85%, rate_limit_users: 90%, rate_limit_job_gap: 3s}
