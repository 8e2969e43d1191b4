# Two of three busy instances are dead, and the service trips.
#
# The queue of the survivor outgrows the timeout before quiet hosts notice it. The recovery must not overload it again.
name: instance-full-trip
twin: choice
duration: 90s
hosts: 2
services:
  api: {instances: 3, workers: 6, latency: 332ms, spread: 0.1, queue: 150}
callers:
  - {service: api, rate: 7.65/s, timeout: 4.4s, choose: on}
faults:
  - {at: 15s, for: 45s, service_down: api/1..api/2}
