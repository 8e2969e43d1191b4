drills: on
circuit_breaker: {failure_threshold: 5, recovery_timeout: 10m, backoff: {jitter: none}}
services:
  search: {circuit_breaker: {recovery_timeout: 200ms, ramp: off}}
  catalog: {circuit_breaker: {detection: adaptive}}
  trial: {circuit_breaker: {enforce: 0%}}
  quota: {circuit_breaker: {rate_limit: {calls: 2, per: 1m}}}
