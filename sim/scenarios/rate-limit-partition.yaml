# A partition splits the hosts that share a rate limit.
#
# After 30 s, the majority takes the whole limit, and the minority keeps its third.
name: rate-limit-partition
duration: 70s
hosts: 3
agent: {services: {api: {circuit_breaker: {rate_limit: {calls: 200, per: 10s}}}}}
services:
  api: {capacity: 1000%, latency: 20ms}
callers:
  - {service: api, rate: 15/s, workers: 4, wait: 60s, timeout: 1s}
faults:
  - {at: 10s, for: 45s, partition: [rest, 34%], only: gossip}
expect: {rate_limit_peak: 1.4, rate_limit_trough: 85%, rate_limit_job_gap: 2s}
