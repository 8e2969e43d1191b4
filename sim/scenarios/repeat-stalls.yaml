# All instances hang 3 % of their calls. Weights cannot help, but a second attempt does.
name: repeat-stalls
twin: choice
duration: 60s
hosts: 3
services:
  api: {instances: 4, workers: 40, latency: 20ms, spread: 0.3}
callers:
  - {service: api, rate: 30/s, timeout: 2s, choose: on, repeatable: on}
faults:
  - {at: 10s, for: 30s, service_errors: {service: api, rate: 3%}, mode: hang}
expect: {lost_requests: 10, latency_p99: 100ms, rejected_calls: 0, saved_requests: 60, second_attempts: 160}
