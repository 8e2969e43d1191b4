# A host without peers sees half a second of failures.
name: rivals-lone-blip
duration: 64s
hosts: 1
services:
  payments: {workers: 1000, latency: 20ms, spread: 0.4}
callers:
  - {service: payments, rate: 40/s, timeout: 500ms, declares_timeout: off}
faults:
  - {at: 14s, for: 500ms, service_down: payments}
