# All calls of two busy hosts fail, as after a bad deploy; those of the quiet hosts would succeed.
#
# The busy hosts open the service for all, and would take nearly every probe.
name: busy-hosts-fail
duration: 60s
hosts: 5
services:
  payments: {workers: 1000, latency: 20ms}
callers:
  - {service: payments, rate: 0.5/s}
  - {service: payments, rate: 20/s, hosts: h0..h1}
faults:
  - {at: 15s, service_errors: {service: payments, rate: 100%, hosts: h0..h1}}
expect: {needless_rejections: 15}
