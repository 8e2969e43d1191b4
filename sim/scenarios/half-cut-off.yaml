# Half of the hosts lose their route to a service, which the others still reach.
#
# They are a quorum, and their gossip works. The others must trust their own successful calls.
name: half-cut-off
duration: 20s
hosts: 4
services:
  payments: {workers: 1000, latency: 300ms}
callers:
  - {service: payments, rate: 50/s, timeout: 1s}
faults:
  - {at: 8s, one_way: {from: 50%, to: payments}}
expect: {needless_rejections: 20}
