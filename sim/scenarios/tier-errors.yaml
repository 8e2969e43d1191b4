# A tier's database is down, and most of its requests fail; are the others still served?
name: tier-errors
duration: 60s
hosts: 3
services:
  catalog: {capacity: 5000/s, latency: 2ms}
  database: {workers: 200, latency: 10ms}
applications:
  shop: {workers: 24, users: {rate: 15/s}, calls: [{service: catalog, timeout: 30s}]}
  catalog: {workers: 24, calls: [{service: database, share: 85%, timeout: 30s}]}
faults:
  - {at: 15s, for: 25s, service_down: database}
expect: {unrelated_served: 98%}
