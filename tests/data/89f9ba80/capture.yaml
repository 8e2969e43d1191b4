# Captured at 2027-01-02T07:33:10Z from 2 of 2 hosts, over at most five minutes.
# The agents cannot know the values marked "assumed". Enter yours, and remove the
# marks.
# Left out, with few or no calls: ledger, trial, billing and 6 more.
# The other regions of the fleet are left out.
name: captured
duration: 120s
faults: []                          # breaker-sim what-if supplies its own

hosts: 2
  # h0: web-07
  # h1: web-08
link: {latency: 1ms}                # assumed

services:
  catalog:                          # 4.86 calls/s, measured over 65 s
    latency: 24ms
    spread: 0.22
    workers: 4                      # assumed: up to 164 calls/s
  stock:                            # 2.43 calls/s, measured over 65 s, without 5 s of trouble in the cluster
    latency: 8ms
    spread: 0.54
    workers: 4                      # assumed: up to 441 calls/s
    instances: ["10.0.0.1:80", "10.0.0.2:80"]  # assumed: evenly balanced
  search:                           # 0.0714 calls/s, measured over 70 s
    latency: 11ms
    spread: 0.69
    workers: 4                      # assumed: up to 290 calls/s
    errors: 40%

# These callers have no name, or their calls close a cycle or do not follow their
# requests. They never run out of threads. A program that names itself becomes an
# application.
callers:
  - {service: catalog, rate: 2.43/s, hosts: [h0..h1],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed
  - {service: stock, rate: 2.43/s, hosts: [h0],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed
  - {service: search, rate: 0.0714/s, hosts: [h0],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed

# The policy of web-07, without fallbacks and the targets of health checks.
# Left out, because they match no service above: trial.
agent:
  defaults:
    circuit_breaker:
      backoff:
        jitter: none
      failure_threshold: 5
      recovery_timeout: 10m
  services:
    catalog:
      circuit_breaker:
        detection: adaptive
    search:
      circuit_breaker:
        ramp: off
        recovery_timeout: 200ms
