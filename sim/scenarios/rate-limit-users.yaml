# Jobs on all hosts and users on one share a rate limit. The users' demand triples for a while.
name: rate-limit-users
duration: 45s
hosts: 3
agent: {services: {api: {circuit_breaker: {rate_limit: {calls: 200, per: 10s}}}}}
services:
  api: {capacity: 1000%, latency: 20ms}
callers:
  - {service: api, rate: 15/s, workers: 4, wait: 60s, timeout: 1s}
  - {service: api, rate: 4/s, timeout: 1s, hosts: [h0]}
faults:
  - {at: 15s, for: 15s, demand: 300%}
expect: {rate_limit_peak: 1.1, rate_limit_trough: 85%, rate_limit_users: 95%, rate_limit_job_gap: 3s}
