# Requests of four parallel calls need twice the capacity. At most half of them can be served.
name: fan-out-overload
twin: on
batches: on
duration: 80s
hosts: 3
services:
  search: {workers: 12, latency: 30ms, spread: 0.4, queue: 300}
callers:
  - {service: search, rate: 20/s, fan_out: 4, timeout: 1s, declares_timeout: off}
faults:
  - {at: 20s, capacity: {service: search, to: 33%}}
expect: {lost_requests: 2100}
