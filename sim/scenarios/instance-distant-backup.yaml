# The primary of an ordered list fails all calls, and its backup in another region takes ten times as long.
name: instance-distant-backup
twin: choice
duration: 70s
hosts: 4
services:
  api: {workers: 100, latency: 10ms, instances: {primary: {}, backup: {distance: 90ms}}}
callers:
  - {service: api, rate: 6/s, timeout: 2s, choose: in_order}
faults:
  - {at: 10s, for: 35s, service_errors: {service: api/primary, rate: 100%}}
