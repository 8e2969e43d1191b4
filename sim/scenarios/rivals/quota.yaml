# A rate limit allows 90 of 240 calls a second.
name: rivals-quota
duration: 64s
hosts: 6
services:
  payments: {workers: 1000, latency: 20ms, spread: 0.4}
callers:
  - {service: payments, rate: 40/s, timeout: 500ms, declares_timeout: off}
faults:
  - {at: 14s, for: 25s, rate_limit: {service: payments, to: 90/s}}
