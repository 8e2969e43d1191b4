# A reload halves a rate limit, first on one host and then on all. A later one raises it.
name: rate-limit-reload
duration: 50s
hosts: 3
agent: {services: {api: {circuit_breaker: {rate_limit: {calls: 200, per: 10s}}}}}
services:
  api: {capacity: 1000%, latency: 20ms}
callers:
  - {service: api, rate: 15/s, workers: 4, wait: 60s, timeout: 1s}
faults:
  - {at: 10s, operator: {run: reload, host: h0, agent: {services: {api: {circuit_breaker: {rate_limit: {calls: 100, per: 10s}}}}}}}
  - {at: 15s, operator: {run: reload, host: 100%, agent: {services: {api: {circuit_breaker: {rate_limit: {calls: 100, per: 10s}}}}}}}
  - {at: 35s, operator: {run: reload, host: 100%, agent: {services: {api: {circuit_breaker: {rate_limit: {calls: 300, per: 10s}}}}}}}
expect: {rate_limit_peak: 1.05, rate_limit_final: 85%, rate_limit_job_gap: 2s}
