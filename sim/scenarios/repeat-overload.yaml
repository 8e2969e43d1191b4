# All instances are overloaded, so every call is late. Second attempts must add under 1 % of the calls.
name: repeat-overload
twin: choice
duration: 80s
hosts: 3
services:
  api: {instances: 4, workers: 8, latency: 40ms, spread: 0.3, queue: 1000}
callers:
  - {service: api, rate: 30/s, timeout: 2s, choose: on, repeatable: on}
faults:
  - {at: 10s, for: 40s, capacity: {service: api, to: 30%}}
expect: {second_attempts: 70, brownout_goodput: 80%}
