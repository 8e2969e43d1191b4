# A cluster-wide force-open expires on hosts that never call the service.
name: override-idle-host
duration: 60s
hosts: 3
services:
  payments: {capacity: 400%, latency: 20ms, queue: 1s}
callers:
  - {service: payments, rate: 5/s, timeout: 500ms, hosts: [h0, h1]}
faults:
  - {at: 5s, for: 2s, operator: {run: force-open, service: payments}}
