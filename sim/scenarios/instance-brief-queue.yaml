# One of three instances is dead, and calls queue at the others for three seconds.
name: instance-brief-queue
twin: choice
duration: 85s
hosts: 4
services:
  api: {instances: 3, workers: 21, latency: 100ms, spread: 0.3, queue: 3000}
callers:
  - {service: api, rate: 15/s, timeout: 2s, declares_timeout: off, choose: on}
faults:
  - {at: 15s, for: 45s, service_down: api/1}
  - {at: 20s, for: 3s, capacity: {service: api, to: 30%}}
