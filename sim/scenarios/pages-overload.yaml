# Pages of six calls overload a service, which can serve two thirds of them.
#
# About 900 pages arrive during the overload, and 45 % must be served within 3 s.
name: pages-overload
twin: on
batches: on
duration: 80s
hosts: 3
services:
  catalog: {workers: 3, latency: 10ms, queue: 1000}
applications:
  shop:
    workers: 10000
    scope: on
    users: {rate: 5/s, timeout: 3s}
    calls: [{service: catalog, in_turn: 6, timeout: 5s, declares_timeout: off}]
faults:
  - {at: 20s, capacity: {service: catalog, to: 20%}}
expect: {lost_requests: 495}
