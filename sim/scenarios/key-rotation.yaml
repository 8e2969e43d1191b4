# The gossip key is rotated across a partition; then agents restart and a host joins.
name: key-rotation
duration: 145s
hosts: 5
services:
  payments: {capacity: 400%, latency: 20ms, queue: 1s}
callers:
  - {service: payments, rate: 2/s, timeout: 500ms}
faults:
  - {at: 5s, for: 10s, partition: [[h0, h1, payments], rest]}
  - {at: 8s, operator: {run: rotate-keys}}
  - {at: 20s, operator: {run: reload, host: h1}}
  - {at: 40s, rolling_restart: {every: 1s}}
  - {at: 50s, join: 1}
  - {at: 55s, operator: {run: disable, service: payments, host: h2}}
