# Users and a job share a quota for a minute. The job waits, and catches up afterwards.
name: job-quota
twin: on
batches: on
duration: 160s
hosts: 3
services:
  api: {capacity: 1000%, latency: 200ms}
applications:
  web: {workers: 32, users: {rate: 4/s, timeout: 2s}, calls: [{service: api, timeout: 10s}]}
callers:
  - {service: api, rate: 12/s, workers: 18, wait: 60s, timeout: 10s, retries: 2, backoff: 1s..4s}
faults:
  - {at: 20s, for: 60s, rate_limit: {service: api, to: 24/s}}
expect: {lost_requests: 72}   # a tenth of the users' requests under the quota
