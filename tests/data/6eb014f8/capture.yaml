# Captured at 2027-01-04T21:20:22Z from 2 of 2 hosts, over at most five minutes.
# The agents cannot know the values marked "assumed". Enter yours, and remove the
# marks.
# Left out, with few or no calls: search, ledger, trial and 7 more.
# The other regions of the fleet are left out.
name: captured
duration: 120s
faults: []                          # breaker-sim what-if supplies its own

hosts: 2
  # h0: web-07
  # h1: web-08
link: {latency: 1ms}                # assumed

services:
  catalog:                          # 5.09 calls/s, measured over 55 s, without 5 s of trouble in the cluster
    latency: 22ms
    spread: 0.23
    workers: 4                      # assumed: up to 175 calls/s
  stock:                            # 2.55 calls/s, measured over 55 s, without 5 s of trouble in the cluster
    latency: 6ms
    spread: 0.55
    workers: 4                      # assumed: up to 539 calls/s
    instances: ["10.0.0.1:80", "10.0.0.2:80"]  # assumed: evenly balanced
  images:                           # 2.55 calls/s, measured over 55 s, without 5 s of trouble in the cluster
    latency: 5ms
    spread: 0.00
    workers: 4                      # assumed: up to 800 calls/s
    errors: 3.57%

# These callers have no name, or their calls close a cycle or do not follow their
# requests. They never run out of threads. A program that names itself becomes an
# application.
callers:
  - {service: catalog, rate: 2.55/s, hosts: [h0..h1],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed
  - {service: stock, rate: 2.55/s, hosts: [h0],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed
  - {service: images, rate: 2.55/s, hosts: [h0],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed

# The policy of web-07, without fallbacks and the targets of health checks.
# Left out, because they match no service above: search and trial.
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
