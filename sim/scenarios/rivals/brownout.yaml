# A worker pool becomes three times as slow, so demand is twice its capacity.
name: rivals-brownout
duration: 64s
hosts: 6
services:
  payments: {workers: 8, latency: 20ms, spread: 0.4, queue: 250}
callers:
  - {service: payments, rate: 40/s, timeout: 500ms, declares_timeout: off}
faults:
  - {at: 14s, for: 25s, capacity: {service: payments, to: 33.3%}}
