# A worker pool restarts with a quarter of its speed.
name: rivals-cold
duration: 64s
hosts: 6
services:
  payments: {workers: 8, latency: 20ms, spread: 0.4, queue: 200, warmup: {from: 92/s, work: 6000}}
callers:
  - {service: payments, rate: 40/s, timeout: 500ms, declares_timeout: off}
faults:
  - {at: 14s, for: 10s, service_down: payments}
