# The breakerd configuration: every setting with its meaning, unit and default.
# Unchanged, this file is equivalent to running without one. A commented-out key
# has no default unless it is marked with one.
#
#   breakerd config check FILE   validates a file and lists all errors
#   breakerd config show         shows the effective values and their sources
#
# Durations need a unit (250ms, 30s, 5m, 1h30m), and percentages a percent sign
# (12.5%). The value off disables a condition. Unknown keys are errors. An
# omitted key keeps its default, except for recovery_mode and degraded_mode.
# Numbers and switches may be quoted. The file is UTF-8, or UTF-16 with a byte
# order mark.

# The agent's identity. Changes require a restart.
node:
  # The agent's name in the cluster: 1 to 253 of A-Z a-z 0-9 . _ - and unique
  # per host. Default: the host name.
  #   id: web-07
  # The host's failure domain, such as a rack or an availability zone.
  #   zone: eu-1a
  # The namespace of callers that state none, such as proxies: 1 to 63 of
  # A-Z a-z 0-9 . _ - for an agent that serves one application. Default: none.
  #   namespace: staging

# The socket that applications connect to. A path alone is also accepted:
# "socket: /run/breakerd/agent.sock".
socket:
  # At most 107 bytes. Default: $BREAKERD_SOCKET, or /run/breakerd/agent.sock if
  # that is writable, or else a path under $XDG_RUNTIME_DIR or the temporary
  # directory. For a container, mount the directory instead of the file, which
  # is recreated each time the agent starts.
  #   path: /run/breakerd/agent.sock
  # The socket's permissions, in octal. 0660: the owner and the group; 0666: all
  # users. One user's reports never cause another user's successful calls to be
  # rejected.
  mode: "0660"
  # The socket's owner: user, user:group or numeric IDs. Default: the agent's
  # user. For an agent that runs as root, the line below admits a group, after
  # "groupadd breaker && usermod --append --groups breaker alice".
  #   owner: root:breaker
  # The group whose members may override breakers, in addition to root and the
  # agent's own user. It is read at startup.
  #   operators: breaker-admins
  # Whether a process outside the agent's container (its PID namespace) can be
  # an operator. Set it to false where applications choose their own user ID.
  trust_other_containers: true

# The HTTP interface for the dashboard, Prometheus and programs without a client
# library. "http: off" leaves only the socket above.
http:
  # Default: http.sock beside the agent's socket, with the same mode and owner.
  #   socket: /run/breakerd/http.sock
  # An address such as 10.0.0.7:7374, a loopback port such as 7374, or off.
  # Anyone who can connect has read access.
  listen: off
  # A file with a token of at least 16 characters. Requests with this token have
  # the rights of the agent's user. Without it, TCP access is read-only.
  #   token_file: /etc/breakerd/token
  # Up to 64 names that a reverse proxy may forward in the Host header to a
  # loopback address. IP addresses and localhost are always allowed.
  allowed_hosts: []

# Integration with proxies on this host.
proxies:
  # How HAProxy asks for the state of its servers.
  agent_check:
    # The listener for HAProxy's agent-check: an address, a loopback port, or
    # off.
    listen: off
  # How the agent learns the outcomes of HAProxy's calls.
  haproxy:
    # Where HAProxy serves its statistics: the path of its "stats socket", an
    # address, or off.
    stats: off
  # How the agent exchanges outcomes and decisions with nginx.
  nginx:
    # The socket that the agent creates for nginx to log to: a path, or off.
    # nginx reads the decisions from the directory PATH.d.
    log: off

# Communication between agents. It starts only if you name an address, a seed,
# a keyring or a fleet, and "gossip: off" turns it off. Without it, the agent is
# a complete circuit breaker for this host only.
gossip:
  # The UDP address to listen on. Default: 127.0.0.1:7373. Any address but
  # loopback requires a keyring. Without one, every local user can join the
  # cluster and override breakers.
  #   listen: 10.0.0.7:7373
  # The address at which peers reach this agent. Default: the listen address.
  # Required with 0.0.0.0.
  #   advertise: 10.0.0.7:7373
  # Peers to join through, as host:port, at most 100. One reachable seed is
  # enough; list three, so that one may be down.
  seeds: []
  # The cluster's name: 1 to 64 of A-Z a-z 0-9 . _ -. Agents of other clusters
  # are ignored.
  cluster: breakerd
  # How often state is exchanged, 50ms to 1m. Halving it doubles the traffic.
  # Trips are sent immediately, regardless of this interval.
  interval: 500ms
  # The file with the encryption keys; generate one with "breakerd keygen".
  #   keyring: /etc/breakerd/keyring

# Makes this agent a gateway, which links its cluster with those of other
# regions. Set it on two or three hosts of each region, and leave it out on all
# others. Changes require a restart.
fleet:
  # The name of this region: 1 to 64 of A-Z a-z 0-9 . _ -. It must be the same
  # on the region's gateways, and unique in the fleet.
  #   pool: eu-west
  # The UDP address to listen on for other gateways. Default: 127.0.0.1:7375.
  #   listen: 10.0.0.7:7375
  # The address at which other gateways reach this one. Default: the listen
  # address. Required with 0.0.0.0.
  #   advertise: 203.0.113.7:7375
  # Gateways to join through, as host:port, at most 100. List one per region.
  #   seeds: [gateway.us-east.example.org:7375]
  # The file with the gateways' keys; generate one with "breakerd keygen". Any
  # address but loopback requires it.
  #   keyring: /etc/breakerd/fleet-keyring

# A policy's keys affect a cluster-wide trip as follows. The others, except for
# rate_limit, work on each host as usual. Calls count even in shadow mode.
# - error_rate and sustained apply to the calls of all hosts together. With
#   "error_rate: off", only a quorum of tripped hosts trips the cluster.
# - minimum_throughput, or a count window's size, is the minimum of those calls.
#   With a window above 10s, the cluster judges spans of at least 16s or 65s.
#   With one above 65s, it ignores the combined rate.
# - Adaptive detection puts the threshold halfway between the baseline and 100%.
# - degraded_mode leaves out tolerated failures, and successful probes need not
#   be consecutive.
# - failure_threshold, failure_count, timeout_rate and kinds trip one host,
#   which counts towards the quorum. They do not delay the combined rate.
# - slow_call_rate and average_response_time trip one host, and open no other.
# - recovery_timeout, recovery_mode and backoff set neither the wait nor the
#   pace of probes. Retry-After applies as on one host.
# - success_threshold counts the probes of all hosts. A host also recovers on
#   that many of its own.
# - half_open.permits does the same, but probes must also meet the limits on
#   slow calls. A host also recovers if its own probes meet the rates.
# - half_open.permit_lease fails an expired detached probe. The next probe does
#   not wait for it.
# - half_open.max_wait releases a host whose probes are all cancelled. With
#   "after_max_wait: closed", it also releases one whose probes hang.
# - adaptive_concurrency trips nothing, but a quorum of hosts with hangs or
#   overload limits the others.

# Cluster-wide decisions: a service that fails on many hosts opens on all of
# them, and is probed one call at a time. This requires gossip. Except for
# authority, use the same settings on all hosts. A policy's own cluster section
# replaces authority and recovery_timeout for its services.
cluster:
  # The effect of peers' reports on this host: authoritative (they open
  # services), accelerate (this host trips sooner) or advisory (this
  # host shares and displays reports, but never follows the cluster).
  authority: authoritative
  # The shortest period that is evaluated: 16ms, 64ms, 256ms, 1024ms, 4096ms,
  # 16384ms or 65536ms. A shorter one opens sooner and after fewer failures, but
  # a blip of half that length can open a service.
  sustained: 64ms
  # How long the cluster rejects calls before it probes: 100ms to 1h. A longer
  # time delays recovery. The cluster sends two or three probes per second in
  # total, however long the outage lasts. A policy's recovery_timeout is
  # separate, and applies when only this host has tripped.
  recovery_timeout: 100ms

# Whether drills may inject failures to test the breakers: off, on (started with
# `breakerctl drill`) or weekly (also started automatically: once a week for
# each service under "services", in its quietest hour, on a tenth of the hosts
# for 30 seconds).
drills: off

# How to treat services that are not listed under "services": admit (use the
# defaults) or refuse (unless they match a pattern or have a listed ancestor).
unknown_services: admit

# The default policy of all services. A top-level circuit_breaker is equivalent;
# use only one of the two.
defaults:
  circuit_breaker:
    # Setting a key that is commented out here can change other defaults: see
    # recovery_mode and degraded_mode.

    # The number of consecutive failures that trips the breaker: 1 to
    # 1000000000, or off. A success resets the count, and so does a pause as
    # long as the breaker would stay Open. Throttled calls (429) neither raise
    # nor reset it, but they do count as failures in error_rate.
    #   failure_threshold: 10  # default

    # adaptive: a service with much traffic is probed early, about twice a
    # second, and Retry-After sets the wait. fixed: a local trip waits for
    # recovery_timeout, and degraded_mode defaults to off. A policy that sets
    # recovery_timeout or backoff without this key is fixed.
    #   recovery_mode: adaptive  # default

    # Whether calls are allowed while only some of them fail and rejecting them
    # does not help. It defaults to off in a policy that sets
    # failure_threshold, error_rate, success_threshold, half_open.permits,
    # adaptive detection or tune. If you turn it on beside adaptive detection,
    # failures are tolerated without a first trip, except during an
    # announced deploy.
    #   degraded_mode: on  # default

    # How long the breaker stays Open after the first trip, up to a year. A
    # longer time delays recovery; a shorter one probes a failing service more
    # often. It also caps Retry-After. When the cluster trips, the wait is
    # cluster.recovery_timeout instead.
    #   recovery_timeout: 30s  # default

    # The number of successful probes that closes the breaker, 1 to 10000. One
    # failure reopens it. half_open.permits replaces it; a policy cannot set
    # both.
    #   success_threshold: 3  # default

    # The failure kinds that count, at most 100; [] means all. A failure of
    # another kind counts as a success, and one without a kind always counts.
    # Kinds are compared by meaning: connect, ConnectionException,
    # ConnectionRefusedError and ECONNREFUSED are equivalent, as are timeout,
    # TimeoutException and ReadTimeout; http_503, "HTTP 503" and 503; grpc_14
    # and UNAVAILABLE. 5xx matches every such status. connect includes broken
    # connections, and ConnectionResetError matches only those. In Python, Java
    # and Node, a class also matches its subclasses.
    exceptions: []

    # The failure kinds that are not counted at all, at most 100. They are
    # compared in the same way.
    ignore: []

    # The time limit that libraries get for a call, or off. They cannot
    # interrupt every kind of call, such as a synchronous one in Python or Java.
    timeout: off

    # The maximum number of calls in flight on this host, across all
    # applications and including the service's descendants, or off. Excess calls
    # are rejected, and do not count against the service. With a limit, every
    # call asks the agent.
    max_concurrent: off

    # The calls that all hosts of the cluster may send together, such as
    # {calls: 600, per: 1m}, or off. With scope: host, each host has the whole
    # limit. Endpoints share the limit of their parent. With a limit, every call
    # asks the agent.
    rate_limit: off

    # Limits calls while earlier ones are overdue, and reduces the traffic to an
    # overloaded service, both without a trip. It needs no timeout or pool size.
    adaptive_concurrency: on

    # Sends fewer calls to an instance that fails, hangs or is slower than its
    # siblings. It applies where a library or a proxy chooses the instance.
    instance_weights: on

    # Lets Envoy eject an instance that answers much more slowly than its
    # siblings. Without it, Envoy ejects only one that fails or answers nothing.
    # Leave it off if the cluster balances by a hash or keeps sessions.
    eject_slow_instances: off

    # The share of rejections that is enforced. The other calls are allowed and
    # counted as "would have rejected". 0% is shadow mode: it tests a policy
    # without affecting calls, and applies to a path regardless of its
    # ancestors' policies. It also suspends timeout, max_concurrent and
    # rate_limit.
    enforce: 100%

    # Whether all regions of a fleet call the same service, such as a payment
    # provider. After it trips in one region, the others trip at their first
    # failures, and their ramps allow for each other. Set it on gateways too.
    global: false

    # Whether callers in all namespaces mean the same service by this name, and
    # so use one breaker. Set it alike on all hosts.
    shared: false

    # How failures are detected: fixed (by failure_threshold and error_rate) or
    # adaptive (by a rise above the service's learned baseline; the fixed limits
    # apply to its first 200 calls). Adaptive detection trips falsely at most
    # once in 30 days, and after two failures during a deploy. To change these,
    # use {false_trip_every: 90d, deploy_failures: 1}, with an hour to a year
    # and 1 to 10.
    detection: fixed

    # Latency limits, each as p50, p95 or p99 over the last one to two minutes,
    # such as {p99: 2s}; or off.
    latency:
      # Exceeding it raises a warning, which suspends retries.
      warn: off
      # Like warn, and slower calls count as timeouts while it is exceeded.
      critical: off

    # How traffic resumes after HalfOpen: adaptive (as fast as the service can
    # handle it), fixed steps such as {steps: [10%, 25%, 50%, 100%]} (each lasts
    # until its calls succeed), or off (all at once, for services that cannot be
    # overloaded). A ramp always allows at least five calls per second.
    ramp: adaptive

    # The window over which rates are computed.
    sliding_window:
      # time or count. It can be inferred from size: 10s is a time, 100 a count.
      type: time
      # A duration (1ms to a year) or a number of calls (1 to 10000). With only
      # "type: count" it is 100. A larger window is steadier but reacts later.
      size: 10s
      # The number of equal buckets in a time window: 1 to 1000, each at least
      # 1ms. They expire one at a time. A window under 10ms has one per ms.
      buckets: 10
      # The minimum number of calls in the window before rates and the average
      # are evaluated. In a count window the default is capped at its size, and
      # a larger value is an error. Counts and consecutive failures ignore it.
      minimum_throughput: 20

    # Conditions that trip the breaker, in addition to failure_threshold. Any
    # one is enough. A rate trips at or above its value, given at least one such
    # call.
    failure_criteria:
      # The share of calls that failed, on this host or in the whole cluster.
      #   error_rate: 50%  # default
      # The share of calls, including failed ones, that took longer than
      # slow_call_duration. A call in flight counts once it is that old.
      slow_call_rate: off
      # The duration above which a call is slow. It trips nothing by itself.
      slow_call_duration: 5s
      # The share of calls that timed out.
      timeout_rate: off
      # The number of failed calls in the window; at most a count window's size.
      failure_count: off
      # The limit on the mean call duration, such as 800ms.
      average_response_time: off
      # How long a condition must hold before it trips; off means immediately.
      # It also applies to the cluster's combined error rate.
      sustained: off
      # Conditions for individual failure kinds, at most 16: a share of the
      # calls, or a count in the window.
      #   kinds:
      #     connect: {rate: 20%, count: 5}
      kinds: {}

    # Probing in HalfOpen.
    half_open:
      # The number of outcomes after which the rates above decide, regardless of
      # minimum_throughput. Replaces success_threshold. 1 to 10000.
      #   permits: 10
      # The lifetime of a detached permit, such as one from breakerctl check. In
      # HalfOpen, expiry counts as a failed probe. A connected client keeps its
      # permit until the call ends, but another probe is allowed after this
      # time. It must be at least the timeout.
      permit_lease: 30s
      # The maximum time in HalfOpen without a result, and the state that
      # follows: open (for as long as the last time) or closed. The breaker
      # closes if there were too few calls and all succeeded. Choose a time
      # longer than a call takes.
      max_wait: 60s
      after_max_wait: open

    # How the time in Open grows while the service keeps failing.
    backoff:
      # The factor by which each Open period grows: 1 (no growth) to 100, with
      # up to three decimals.
      #   multiplier: 2  # default
      # The longest Open period. Default: four times recovery_timeout. It must
      # be at least recovery_timeout.
      #   max: 2m  # default
      # Random shortening of a period d, so that hosts do not probe together:
      # equal (d/2 to d), full (0 to d) or none.
      #   jitter: equal  # default

    # Replaces keys of the top-level cluster section for this service.
    cluster:
      # Whether peers' reports open this service (authoritative), make this
      # host trip sooner (accelerate) or have no effect (advisory). Only the
      # top-level key decides whether this host follows cluster-wide overrides.
      #   authority: advisory
      # How long the cluster rejects calls to this service before it probes:
      # 100ms to 1h. Use the same value on all hosts.
      #   recovery_timeout: 5s

    # Whether the agent tunes this policy from the service's recent incidents,
    # as `breakerctl advise` would: off, auto, or within bounds:
    #   tune: {failure_threshold: 5..20, recovery_timeout: 5s..1m}
    tune: off

    # The fallback for a rejected or failed call, for applications that request
    # it from their client library. off, or one of:
    #   fallback: {strategy: cached_response, max_age: 300s, max_entries: 1000}
    #   fallback: {strategy: default_value, value: {any: value}}
    #   fallback: {strategy: degraded_function}
    #   fallback: {strategy: alternative_services, services: [payments-eu]}
    #   fallback: {strategy: best_service, services: [payments-eu, payments-us]}
    #   fallback: {strategy: feature_off}
    fallback: off

    # The service's health check. The whole cluster runs it about twice per
    # interval. After unhealthy_after consecutive failures, calls are rejected
    # unless real calls succeed. {instance} is the last segment of the service
    # name, so one line under "payments/*" checks all listed instances. An http
    # check passes on expected_statuses, by default [200-299]. Both http and
    # grpc checks send headers, such as {Host: pay.example}. An https URL or
    # "tls: on" uses TLS with the system's root certificates. Instead of "on",
    # tls takes a map with ca_file and server_name. The certificate needs the
    # name or IP address as a subject alternative name. SSL_CERT_FILE and
    # SSL_CERT_DIR replace the system's roots, and changed certificates need no
    # reload.
    # A check that cannot start opens no breaker, and is retried each interval.
    # That covers a command that is missing, crashes, or exits with 126 or 127;
    # an unreadable CA file; an unsupported TLS algorithm; and a lack of
    # resources, of a route or of a name server.
    # off, or one of:
    #   health_check: {http: "http://{instance}/health"}
    #   health_check: {http: "https://pay.example/", tls: {ca_file: /ca.pem}}
    #   health_check: {tcp: "10.0.0.5:5432", interval: 30s, timeout: 2s}
    #   health_check: {grpc: "10.0.0.5:9000", unhealthy_after: 3}
    #   health_check: {command: [pg_isready, -q, -h, db.example]}
    health_check: off

    # Whether the service's metrics are exported to Prometheus, and whether they
    # may fire the bundled alerts.
    monitoring:
      metrics_enabled: true
      alerts_enabled: true

# Policies for individual services and their descendants, at most 10000. Each
# key comes from the first of these that sets it: the service's own entry,
# matching patterns (longest first), its ancestors' entries (nearest first), and
# defaults. "payments/*" matches all descendants of payments, and "*" matches
# everything.
#
#   services:
#     payments:
#       circuit_breaker: {failure_threshold: 5}
#     payments/*:
#       circuit_breaker: {recovery_timeout: 10s}
services: {}
