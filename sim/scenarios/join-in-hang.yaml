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
# The first three hosts tolerate the timeouts for 5 s. Without adoption, each new host adds about forty failures.
expect: {failed_calls: 410}
