# A database below two more guards is down for 12 s; does traffic return as fast as behind one?
name: tier-recovery
duration: 55s
hosts: 1
services:
  cart: {capacity: 5000/s, latency: 2ms}
  prices: {capacity: 5000/s, latency: 2ms}
  database: {workers: 200, latency: 10ms}
applications:
  shop: {workers: 24, users: {rate: 20/s}, calls: [{service: cart, timeout: 30s}]}
  cart: {workers: 24, calls: [{service: prices, timeout: 30s}]}
  prices: {workers: 24, calls: [{service: database, timeout: 30s}]}
faults:
  - {at: 15s, for: 12s, service_down: database}
expect: {recovered: 4s}
