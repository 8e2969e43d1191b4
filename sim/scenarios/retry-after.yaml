# A service throttles nearly every call for 4 s and asks callers to wait; do all hosts?
name: retry-after
duration: 40s
hosts: 20
services:
  payments: {capacity: 400%, latency: 20ms}
callers:
  - {service: payments, rate: 10/s, timeout: 500ms}
faults:
  - {at: 10s, for: 4s, rate_limit: {service: payments, to: 0.1/s}, retry_after: 4s}
expect: {false_opens: 0, failed_calls: 100, recovered: 4s}
