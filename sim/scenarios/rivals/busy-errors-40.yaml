# 40 % errors at 400 calls a second, where ten in a row happen by chance.
name: rivals-busy-errors-40
duration: 64s
hosts: 3
services:
  payments: {workers: 1000, latency: 20ms, spread: 0.4}
callers:
  - {service: payments, rate: 400/s, timeout: 500ms, declares_timeout: off}
faults:
  - {at: 14s, for: 25s, service_errors: {service: payments, rate: 40%}}
