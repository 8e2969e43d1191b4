# One of three busy instances hangs. The others cannot carry all calls, and callers wait for 30 s.
name: instance-full-hang
twin: choice
duration: 100s
hosts: 4
services:
  api: {instances: 3, workers: 12, latency: 200ms, spread: 0.3, queue: 3000}
callers:
  - {service: api, rate: 12/s, timeout: 30s, choose: on}
faults:
  - {at: 15s, for: 45s, service_down: api/1, mode: hang}
