# A service has half of the capacity that it needs, for three minutes.
name: lasting-overload
duration: 250s
hosts: 10
services:
  payments: {capacity: 200%, latency: 20ms, queue: 800ms}
callers:
  - {service: payments, rate: 10/s, timeout: 500ms}
faults:
  - {at: 20s, for: 180s, capacity: {service: payments, to: 25%}}
expect: {right_verdicts: 95%}
