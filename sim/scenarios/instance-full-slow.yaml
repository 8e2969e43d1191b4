# Two of six busy instances are dead. Calls are slow, so a short queue at the others reaches the timeout.
name: instance-full-slow
twin: choice
duration: 85s
hosts: 1
services:
  api: {instances: 6, workers: 12, latency: 300ms, spread: 0.3, queue: 3000}
callers:
  - {service: api, rate: 30/s, timeout: 2s, declares_timeout: off, choose: on}
faults:
  - {at: 15s, for: 45s, service_down: api/1..api/2}
