# All 12 instances fail 30 % of their calls, so moving calls would only overload some.
name: instance-all-bad
twin: on
duration: 60s
hosts: 6
services:
  api: {instances: 12, capacity: 300%, latency: 20ms}
callers:
  - {service: api, rate: 20/s, timeout: 2s, choose: on}
faults:
  - {at: 10s, for: 30s, service_errors: {service: api, rate: 30%}}
expect: {queue_delay_max: 300ms, rejected_calls: 0}
