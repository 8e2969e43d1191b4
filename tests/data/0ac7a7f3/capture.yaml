# Captured at 2026-12-31T09:23:07Z from 2 of 2 hosts, over at most five minutes.
# The agents cannot know the values marked "assumed". Enter yours, and remove the
# marks.
# The other regions of the fleet are left out.
name: captured
duration: 120s
faults: []                          # breaker-sim what-if supplies its own

hosts: 2
  # h0: web-07
  # h1: web-08
link: {latency: 1ms}                # assumed

services:
  catalog:                          # 6.32 calls/s, measured over 25 s
    latency: 13ms
    spread: 0.33
    workers: 4                      # assumed: up to 298 calls/s

# These callers have no name, or their calls close a cycle or do not follow their
# requests. They never run out of threads. A program that names itself becomes an
# application.
callers:
  - {service: catalog, rate: 3.16/s, hosts: [h0..h1],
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
