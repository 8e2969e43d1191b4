# A third of the calls fail, spread over many hosts that rarely call.
name: thin-errors
duration: 190s
hosts: 30
services:
  payments: {capacity: 100/s, latency: 20ms}
callers:
  - {service: payments, rate: 12/m}
faults:
  - {at: 30s, for: 120s, service_errors: {service: payments, rate: 33%}}
expect: {right_verdicts: 95%}
