# Five of six instances hang, and the last one has room for all calls.
name: instance-most-hang
twin: on
duration: 85s
hosts: 8
services:
  api: {instances: 6, capacity: 800%, latency: 40ms}
callers:
  - {service: api, rate: 10/s, timeout: 2s, choose: on}
faults:
  - {at: 15s, for: 30s, service_down: api/1..api/5, mode: hang}
expect: {lost_requests: 500}
