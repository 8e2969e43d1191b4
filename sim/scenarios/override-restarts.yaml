# A host with a wrong clock is down while a force-open is revoked, and returns after its peers forgot it.
#
# The host that revoked it has left by then, and all others have restarted.
name: override-restarts
duration: 740s
hosts: 5
services:
  payments: {capacity: 400%, latency: 20ms, queue: 1s}
callers:
  - {service: payments, rate: 1/s, timeout: 500ms}
faults:
  - {at: 0s, clock_skew: {hosts: h3, ahead: 1h}}
  - {at: 10s, operator: {run: force-open, service: payments, host: h3}}
  - {at: 15s, crash: h3, restart_after: 680s}
  - {at: 20s, operator: {run: force-close, service: payments, host: h4}}
  - {at: 45s, leave: h4}
  - {at: 60s, rolling_restart: {every: 2s}}
