# One host cannot reach one of 12 instances.
name: instance-bad-link
twin: on
duration: 60s
hosts: 6
services:
  api: {instances: 12, capacity: 300%, latency: 20ms}
callers:
  - {service: api, rate: 20/s, timeout: 2s, choose: on}
faults:
  - {at: 10s, for: 30s, one_way: {from: h1, to: api/1}}
expect: {lost_requests: 20, rejected_calls: 0}
