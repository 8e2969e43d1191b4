# The only caller in a cluster sees half a second of failures.
name: rivals-one-caller-blip
duration: 64s
hosts: 6
services:
  payments: {workers: 1000, latency: 20ms, spread: 0.4}
callers:
  - {service: payments, rate: 40/s, timeout: 500ms, declares_timeout: off, hosts: h0}
faults:
  - {at: 14s, for: 500ms, service_down: payments}
