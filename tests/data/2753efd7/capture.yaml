# Captured at 2026-12-29T23:03:58Z from 2 of 2 hosts, over at most five minutes.
# The agents cannot know the values marked "assumed". Replace them with yours.
# The other pools of the fleet are left out.
name: captured
duration: 120s
faults: []                          # breaker-sim what-if supplies its own

hosts: 2
  # h0: web-01
  # h1: web-02
link: {latency: 1ms}                # assumed

services:
  catalog:                          # 3.47 calls/s, measured over 55 s
    latency: 11ms
    spread: 0.17
    workers: 4                      # assumed: up to 364 calls/s

# These callers have no name, or their calls close a cycle or do not follow their
# requests. They never run out of threads. A program that names itself becomes an
# application.
callers:
  - {service: catalog, rate: 1.74/s, hosts: [h0..h1],
     timeout: 30s, retries: 0, declares_timeout: off}  # assumed

# The policy of web-01, without fallbacks and the targets of health checks.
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
