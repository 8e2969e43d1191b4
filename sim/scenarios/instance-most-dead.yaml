# Three of four busy instances are dead.
#
# The survivor still has a queue when they return, which must not keep calls rejected.
name: instance-most-dead
twin: choice
duration: 90s
hosts: 4
services:
  api: {instances: 4, workers: 8, latency: 260ms, spread: 0.3, queue: 4000}
callers:
  - {service: api, rate: 6.25/s, timeout: 30s, choose: on}
faults:
  - {at: 15s, for: 45s, service_down: api/1..api/3}
