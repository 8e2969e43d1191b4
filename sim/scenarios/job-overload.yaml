# A job overloads its service from its first call, so the first baseline includes a queue. The ramp must not keep that one.
name: job-overload
twin: on
batches: on
duration: 100s
hosts: 1
services:
  api: {capacity: 30/s, latency: 200ms, queue: 10s}
callers:
  - {service: api, rate: 60/s, workers: 60, wait: 60s, timeout: 1s, retries: 2, backoff: 1s..4s}
expect: {lost_requests: 3950}
