# Captured at 2027-01-08T16:01:58Z from 2 of 2 hosts, over at most five minutes.
# The agents cannot know the values marked "assumed". Enter yours, and remove the
# marks.
# Left out, with few or no calls: billing, exports, läger and 4 more.
# In trouble all the time, so without usual figures: ledger and quota.
# The other regions of the fleet are left out.
name: captured
duration: 120s
faults: []                          # breaker-sim what-if supplies its own

hosts: 2
  # h0: web-07
  # h1: web-08
link: {latency: 1ms}                # assumed

services:
  catalog:                          # 5.02 calls/s, measured over 55 s
    latency: 22ms
    spread: 0.09
    workers: 4                      # assumed: up to 178 calls/s
  stock:                            # 2.51 calls/s, measured over 55 s, without 5 s of trouble in the cluster
    latency: 5ms
    spread: 0.46
    workers: 4                      # assumed: up to 727 calls/s
    instances: ["10.0.0.1:80", "10.0.0.2:80"]  # assumed: evenly balanced
  images:                           # 2.51 calls/s, measured over 55 s
    latency: 5ms
    spread: 0.00
    workers: 4                      # assumed: up to 800 calls/s
    errors: 3.62%
  search:                           # 0.123 calls/s, measured over 65 s
    latency: 4ms
    spread: 0.81
    workers: 4                      # assumed: up to 645 calls/s
    errors: 62.5%
  ledger:                           # 0.108 calls/s
    latency: 13ms                   # assumed: none was measured
    workers: 4                      # assumed: up to 200 calls/s
  trial:                            # 0.0615 calls/s, measured over 65 s
    latency: 14ms
    spread: 0.23
    workers: 4                      # assumed: up to 273 calls/s
    errors: 100%
  quota:                            # 0.0769 calls/s
    latency: 20ms                   # assumed: none was measured
    workers: 4                      # assumed: up to 200 calls/s

# These callers have no name, or their calls close a cycle or do not follow their
# requests. They never run out of threads. A program that names itself becomes an
# application.
callers:
  - {service: catalog, rate: 2.51/s, hosts: [h0..h1],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed
  - {service: stock, rate: 2.51/s, hosts: [h0],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed
  - {service: images, rate: 2.51/s, hosts: [h0],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed
  - {service: search, rate: 0.123/s, hosts: [h0],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed
  - {service: ledger, rate: 0.108/s, hosts: [h0],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed
  - {service: trial, rate: 0.0615/s, hosts: [h0],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed
  - {service: quota, rate: 0.0769/s, hosts: [h0],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed

# The policy of web-07, without fallbacks and the targets of health checks.
agent:
  defaults:
    circuit_breaker:
      backoff:
        jitter: none
      failure_threshold: 5
      recovery_timeout: 10m
  gossip:
    interval: 200ms
  services:
    catalog:
      circuit_breaker:
        detection: adaptive
    quota:
      circuit_breaker:
        rate_limit:
          calls: 2
          per: 1m
          scope: cluster
    search:
      circuit_breaker:
        ramp: off
        recovery_timeout: 200ms
    trial:
      circuit_breaker:
        enforce: 0%
