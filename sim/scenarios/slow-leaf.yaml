# A leaf slows beyond the timeout of the tier above, which must still serve its other requests.
name: slow-leaf
twin: on
duration: 150s
hosts: 4
services:
  catalog: {capacity: 10000/s, latency: 1ms}
  stock: {capacity: 10000/s, latency: 15ms}
applications:
  web: {hosts: h0..h1, workers: 200, users: {rate: 6/s}, calls: [{service: catalog, timeout: 1s, declares_timeout: off}]}
  catalog: {hosts: h2..h3, workers: 200, calls: [{service: stock, share: 55%, timeout: 30s, declares_timeout: off}]}
faults:
  - {at: 30s, for: 80s, service_slow: {service: stock, by: 1500ms}}
