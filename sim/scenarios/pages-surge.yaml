# A surge of pages fills the workers, which stops a service's queue from growing; is it relieved?
#
# About 900 pages arrive in the surge. The service could serve 500, and 350 must be served within 3 s.
name: pages-surge
twin: on
batches: on
duration: 75s
hosts: 3
services:
  catalog: {workers: 10, latency: 300ms, spread: 0.1, queue: 1000}
applications:
  shop:
    workers: 16
    scope: on
    users: {rate: 1.25/s, timeout: 3s}
    calls: [{service: catalog, in_turn: 4, timeout: 30s, declares_timeout: off}]
faults:
  - {at: 15s, demand: 400%}
expect: {lost_requests: 550}
