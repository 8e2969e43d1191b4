# Errors climb to 39 % in three minutes; do the views say so?
name: climbing-errors
duration: 250s
hosts: 10
services:
  payments: {capacity: 400%, latency: 20ms}
callers:
  - {service: payments, rate: 5/s}
faults:
  - {at: 20s, for: 14s, service_errors: {service: payments, rate: 3%}}
  - {at: 34s, for: 14s, service_errors: {service: payments, rate: 6%}}
  - {at: 48s, for: 14s, service_errors: {service: payments, rate: 9%}}
  - {at: 62s, for: 14s, service_errors: {service: payments, rate: 12%}}
  - {at: 76s, for: 14s, service_errors: {service: payments, rate: 15%}}
  - {at: 90s, for: 14s, service_errors: {service: payments, rate: 18%}}
  - {at: 104s, for: 14s, service_errors: {service: payments, rate: 21%}}
  - {at: 118s, for: 14s, service_errors: {service: payments, rate: 24%}}
  - {at: 132s, for: 14s, service_errors: {service: payments, rate: 27%}}
  - {at: 146s, for: 14s, service_errors: {service: payments, rate: 30%}}
  - {at: 160s, for: 14s, service_errors: {service: payments, rate: 33%}}
  - {at: 174s, for: 14s, service_errors: {service: payments, rate: 36%}}
  - {at: 188s, for: 14s, service_errors: {service: payments, rate: 39%}}
expect: {right_verdicts: 95%}
