# One host reports false failures of three instances, while a fourth really fails.
name: instance-liar
twin: on
duration: 60s
hosts: 6
services:
  api: {instances: 12, capacity: 300%, latency: 20ms}
callers:
  - {service: api, rate: 20/s, timeout: 2s, choose: on}
faults:
  - {at: 10s, for: 30s, liar: h1, service: api/1}
  - {at: 10s, for: 30s, liar: h1, service: api/2}
  - {at: 10s, for: 30s, liar: h1, service: api/3}
  - {at: 10s, for: 30s, service_errors: {service: api/4, rate: 60%}}
expect: {lost_requests: 45, rejected_calls: 0}
