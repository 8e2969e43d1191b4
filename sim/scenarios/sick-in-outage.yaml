# A service fails and comes back while one host is sick; the sick one must not hold the others back.
#
# The sick host calls more than all the others together, so that it would be the one to probe wherever it may. It goes on
# failing on three more services, which is how it knows that it is sick.
name: sick-in-outage
duration: 60s
hosts: 4
services:
  payments: {capacity: 400%, latency: 20ms}
  search: {capacity: 400%, latency: 20ms}
  mail: {capacity: 400%, latency: 20ms}
  stock: {capacity: 400%, latency: 20ms}
callers:
  - {service: payments, rate: 2/s, timeout: 500ms}
  - {service: payments, rate: 20/s, timeout: 500ms, hosts: [h0]}
  - {service: search, rate: 5/s, timeout: 500ms}
  - {service: mail, rate: 5/s, timeout: 500ms}
  - {service: stock, rate: 5/s, timeout: 500ms}
faults:
  - {at: 10s, sick_host: h0}
  - {at: 20s, for: 8s, service_down: payments}
expect: {false_opens: 0, lost_demand_seconds: 3}
