# Demand is a sixth above the capacity of a worker pool.
name: rivals-mild-overload
duration: 64s
hosts: 6
services:
  payments: {workers: 8, latency: 20ms, spread: 0.4, queue: 400}
callers:
  - {service: payments, rate: 40/s, timeout: 500ms, declares_timeout: off}
faults:
  - {at: 14s, for: 25s, capacity: {service: payments, to: 55.6%}}
