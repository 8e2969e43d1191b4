# Each page makes two calls at once to a service that hangs, and workers stay free for other pages.
#
# The reserve counts them as one request. With `scope: off`, they look like one wide fan-out, and take all workers.
# The stall with which the hang begins costs the other pages about 9 %.
name: parallel-hang
duration: 80s
hosts: 3
services:
  prices: {capacity: 1000%, latency: 20ms}
applications:
  web:
    workers: 16
    scope: on
    users: {rate: 40/s, timeout: 1s}
    calls:
      - {service: prices, share: 50%, fan_out: 2, timeout: 30s, declares_timeout: off}
faults:
  - {at: 15s, for: 25s, service_down: prices, mode: hang}
expect: {unrelated_served: 90%, false_opens: 0, recovered: 30s}
