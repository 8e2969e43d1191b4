# Half of the hosts lose the other half, and each half reaches only six of 12 instances.
name: instance-partition
twin: on
duration: 60s
hosts: 6
services:
  api: {instances: 12, capacity: 300%, latency: 20ms}
callers:
  - {service: api, rate: 20/s, timeout: 2s, choose: on}
faults:
  - {at: 10s, for: 30s, partition: [rest, [50%, api/1, api/2, api/3, api/4, api/5, api/6]]}
expect: {lost_requests: 400, rejected_calls: 0}
