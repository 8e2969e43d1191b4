# A job overloads its service from its first call. The ramp must drop a baseline that includes that queue.
name: job-overload
twin: on
batches: on
duration: 100s
hosts: 1
services:
  api: {capacity: 100/s, latency: 200ms, queue: 10s}
callers:
  - {service: api, rate: 60/s, workers: 60, wait: 60s, timeout: 1s, retries: 2, backoff: 1s..4s}
faults:
  - {at: 0s, capacity: {service: api, to: 30%}}
expect: {lost_requests: 3950}
