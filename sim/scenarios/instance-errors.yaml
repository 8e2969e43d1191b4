# One of 12 instances fails 30 % of its calls.
name: instance-errors
twin: on
duration: 60s
hosts: 6
services:
  api: {instances: 12, capacity: 300%, latency: 20ms}
callers:
  - {service: api, rate: 20/s, timeout: 2s, choose: on}
faults:
  - {at: 10s, for: 30s, service_errors: {service: api/1, rate: 30%}}
expect: {lost_requests: 35, rejected_calls: 0}
