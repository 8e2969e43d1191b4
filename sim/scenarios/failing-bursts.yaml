# A job's writes fail in quick bursts for as long as a cache is full, while the reads of visitors succeed.
#
# The first burst trips the young breaker. Its probes succeed, so the failures must be tolerated from then on.
name: failing-bursts
duration: 60s
hosts: 1
services:
  cache: {workers: 200, latency: 1ms}
callers:
  - {service: cache, rate: 20/s}
  - {service: cache, name: job, rate: 1/s, fan_out: 12}
faults:
  - {at: 2s, service_errors: {service: cache, rate: 100%, caller: job}}
expect: {rejected_calls: 200}
