# A host joins two minutes after a cluster-wide force-open has expired.
#
# The short outage of another service leaves deleted values in gossip, which are collected before the host joins.
name: override-late-joiner
duration: 190s
hosts: 3
services:
  payments: {capacity: 400%, latency: 20ms, queue: 1s}
  search: {capacity: 400%, latency: 20ms, queue: 1s}
callers:
  - {service: payments, rate: 2/s, timeout: 500ms}
  - {service: search, rate: 2/s, timeout: 500ms}
faults:
  - {at: 3s, for: 2s, service_down: search}
  - {at: 6s, for: 30s, operator: {run: force-open, service: payments}}
  - {at: 165s, join: 1}
