# Three new hosts start while a service hangs.
#
# The others only probe by then, so they report few failures. The new hosts must follow their open breakers.
name: join-in-hang
duration: 25s
hosts: 6
services:
  payments: {workers: 1000, latency: 20ms}
callers:
  - {service: payments, rate: 30/s, timeout: 2s}
faults:
  - {at: 5s, service_down: payments, mode: hang}
  - {at: 15s, join: h3..h5}
expect: {failed_calls: 220}
