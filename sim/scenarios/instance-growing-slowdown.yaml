# One of three instances is dead, and the others become slower in steps, without a queue.
name: instance-growing-slowdown
twin: choice
duration: 85s
hosts: 4
services:
  api: {instances: 3, workers: 60, latency: 100ms, spread: 0.3, queue: 3000}
callers:
  - {service: api, rate: 15/s, timeout: 2s, declares_timeout: off, choose: on}
faults:
  - {at: 15s, for: 45s, service_down: api/1}
  - {at: 25s, for: 35s, service_slow: {service: api, by: 120ms}}
  - {at: 30s, for: 30s, service_slow: {service: api, by: 120ms}}
  - {at: 35s, for: 25s, service_slow: {service: api, by: 120ms}}
  - {at: 40s, for: 20s, service_slow: {service: api, by: 120ms}}
  - {at: 45s, for: 15s, service_slow: {service: api, by: 120ms}}
expect: {lost_requests: 100}
