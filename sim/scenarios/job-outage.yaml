# The workers of a job wait through outages of 2 and 15 s, and then catch up.
name: job-outage
twin: on
batches: on
duration: 120s
hosts: 3
services:
  api: {capacity: 400%, latency: 200ms}
callers:
  - {service: api, rate: 10/s, workers: 9, wait: 60s, timeout: 10s, retries: 2, backoff: 1s..4s}
faults:
  - {at: 20s, for: 2s, service_errors: {service: api, rate: 100%}}
  - {at: 50s, for: 15s, service_down: api}
expect: {lost_requests: 40}
