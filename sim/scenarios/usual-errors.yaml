# Twelve services always fail 3 % of their calls, and are healthy.
name: usual-errors
duration: 150s
hosts: 10
services:
  backend-1..backend-12: {capacity: 100/s, latency: 20ms}
callers:
  - {service: backend-1..backend-12, rate: 2/s}
faults:
  - {at: 0s, service_errors: {service: backend-1..backend-12, rate: 3%}}
expect: {false_alarms: 1%, false_opens: 0}
