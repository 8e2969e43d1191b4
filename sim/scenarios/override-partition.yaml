# One side of a partition forces a service open, and the other side closes it later.
name: override-partition
duration: 60s
hosts: 4
services:
  payments: {capacity: 400%, latency: 20ms, queue: 1s}
callers:
  - {service: payments, rate: 2/s, timeout: 500ms}
faults:
  - {at: 5s, for: 20s, partition: [[h0, payments], rest]}
  - {at: 10s, operator: {run: force-open, service: payments, host: h2}}
  - {at: 15s, operator: {run: force-close, service: payments, host: h0}}
