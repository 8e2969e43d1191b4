# A service with ample capacity freezes for 12 s; do pages without scopes return at once?
name: pages-freeze
twin: on
batches: on
duration: 60s
hosts: 3
services:
  catalog: {workers: 1000, latency: 10ms, queue: 1000}
callers:
  - {service: catalog, rate: 5/s, in_turn: 6, scope: off, timeout: 5s, declares_timeout: off}
faults:
  - {at: 15s, for: 12s, capacity: {service: catalog, to: 0%}}
expect: {recovered: 1s, relapses: 0}
