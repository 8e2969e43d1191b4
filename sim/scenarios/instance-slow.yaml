# One of 12 instances takes a second longer.
name: instance-slow
twin: on
duration: 60s
hosts: 6
services:
  api: {instances: 12, capacity: 300%, latency: 20ms}
callers:
  - {service: api, rate: 20/s, timeout: 2s, choose: on}
faults:
  - {at: 10s, for: 30s, service_slow: {service: api/1, by: 1s}}
expect: {lost_requests: 0, latency_p99: 200ms, rejected_calls: 0}
