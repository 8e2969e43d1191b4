# One of 12 instances refuses all calls.
name: instance-dead
twin: on
duration: 60s
hosts: 6
services:
  api: {instances: 12, capacity: 300%, latency: 20ms}
callers:
  - {service: api, rate: 20/s, timeout: 2s, choose: on}
faults:
  - {at: 10s, for: 30s, service_down: api/1}
expect: {lost_requests: 40, rejected_calls: 0}
