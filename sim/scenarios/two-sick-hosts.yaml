# All calls of a busy host fail, and later those of a second one.
#
# Together they would be a quorum, and the quiet hosts have too few calls to overrule them.
name: two-sick-hosts
duration: 40s
hosts: 5
services:
  backend-1..backend-4: {workers: 100, latency: 20ms}
callers:
  - {service: backend-1..backend-4, rate: 0.5/s}
  - {service: backend-1..backend-4, rate: 10/s, hosts: h0..h1}
faults:
  - {at: 10s, sick_host: h0}
  - {at: 25s, sick_host: h1}
expect: {needless_rejections: 6}
