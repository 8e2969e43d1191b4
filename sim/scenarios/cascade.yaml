# A database hangs, and fills the worker pools of checkout and web, unless a breaker stops it.
#
# One request in six needs the database. `--mode unguarded` shows what happens to the other five. With
# `declares_workers: off`, the agents assume the size of the pools.
name: cascade
duration: 100s
zones: {front: 4, back: 4}
services:
  checkout: {capacity: 1000%, latency: 1ms}
  database: {capacity: 1000%, latency: 20ms}
applications:
  web:
    hosts: front
    workers: 32
    declares_workers: on
    users: {rate: 60/s, timeout: 2s}
    calls:
      - {service: checkout, share: 50%, timeout: 30s, declares_timeout: off}
  checkout:
    hosts: back
    workers: 32
    declares_workers: on
    calls:
      - {service: database, share: 33%, timeout: 30s, declares_timeout: off}
faults:
  - {at: 15s, for: 40s, service_down: database, mode: hang}
expect: {unrelated_served: 95%, false_opens: 0, recovered: 30s}
