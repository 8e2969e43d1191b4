# A host without peers sends a worker pool twice its capacity.
name: rivals-lone-brownout
duration: 64s
hosts: 1
services:
  payments: {workers: 8, latency: 20ms, spread: 0.4, queue: 250}
callers:
  - {service: payments, rate: 240/s, timeout: 500ms, declares_timeout: off}
faults:
  - {at: 14s, for: 25s, capacity: {service: payments, to: 33.3%}}
