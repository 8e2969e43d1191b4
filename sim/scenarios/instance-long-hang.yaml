# Nine of twelve instances hang until a long timeout.
#
# Their calls start the limit on overdue calls, which must end once the callers avoid them.
name: instance-long-hang
twin: choice
duration: 85s
hosts: 1
services:
  api: {instances: 12, capacity: 800%, latency: 40ms}
callers:
  - {service: api, rate: 15/s, timeout: 30s, choose: on}
faults:
  - {at: 10s, for: 50s, service_down: api/1..api/9, mode: hang}
