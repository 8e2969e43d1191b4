# A cache answers 40 % of the calls. After a short outage, the service must get all of its traffic back.
name: two-speeds
twin: on
duration: 80s
hosts: 3
services:
  catalog: {workers: 2000, latency: 200ms, spread: 0.3, cache_hits: 40%}
callers:
  - {service: catalog, rate: 30/s, timeout: 30s, declares_timeout: off}
faults:
  - {at: 20s, for: 5s, service_down: catalog}
