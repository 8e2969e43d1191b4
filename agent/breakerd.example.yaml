# The configuration of breakerd: every setting, with its meaning, its unit and
# its default. As it stands this file says what an agent without a file does.
# Lines that begin with "#   " and a key are settings without a default.
#
#   breakerd config check FILE   says everything that is wrong with a file
#   breakerd config show         says what holds, and where each value is from
#
# Durations need a unit (250ms, 30s, 5m, 1h30m), percentages their sign (12.5%).
# A condition is turned off with the word off. Unknown keys are errors. Every
# key left out keeps its default, also when its neighbours are written.

# Who this agent is. A change needs a restart.
node:
  # Its name among the agents, 1 to 253 of A-Z a-z 0-9 . _ - and different on
  # every host; default: the host's name. Short ones keep gossip small.
  #   id: web-07
  # The failure domain it is in, such as a rack or an availability zone.
  #   zone: eu-1a

# Where applications ask. Also just a path: "socket: /run/breakerd/agent.sock".
socket:
  # Default: $BREAKERD_SOCKET, else /run/breakerd/agent.sock where that can be
  # written, else below $XDG_RUNTIME_DIR, else below the temporary directory. At
  # most 107 bytes.
  #   path: /run/breakerd/agent.sock
  # For a container, mount the directory and not the file: the file is a new one
  # after each start of the agent.
  #
  # Who may connect, always octal. 0660: the owner and the group; 0666: every
  # user of the host. What one user reports never has the calls of another
  # refused that go well.
  mode: "0660"
  # Whose it is: user, user:group or numbers; default: the agent's own. An agent
  # of root lets in the users of a group by the line below, after
  # "groupadd breaker && usermod --append --groups breaker alice".
  #   owner: root:breaker
  # The group whose users may override breakers, as root and the agent's own
  # user may. It is read when the agent starts.
  #   operators: breaker-admins

# Where browsers, Prometheus and programs without a library ask, by HTTP and
# JSON. "http: off" leaves only the socket above.
http:
  # Default: http.sock beside the agent's socket, with the same mode and owner.
  #   socket: /run/breakerd/http.sock
  # An address such as 10.0.0.7:7374, a port of loopback such as 7374, or off.
  # Whoever reaches it may read.
  listen: off
  # The file with a token of 16 characters or more. Who sends it may do over the
  # address what the agent's user may. Without it there is only reading.
  #   token_file: /etc/breakerd/token
  # Names that a reverse proxy may forward in the Host header to a loopback
  # address. IP addresses and localhost are always allowed.
  allowed_hosts: []

# What proxies of this host are told, and where they tell how calls went.
proxies:
  agent_check:
    # Where HAProxy asks (agent-check): an address, a port of loopback, or off.
    listen: off
  haproxy:
    # Where HAProxy serves its statistics: the path of its "stats socket", an
    # address, or off.
    stats: off
  nginx:
    # The socket that the agent creates for nginx to log to: a path, or off.
    # nginx reads the decisions from the directory PATH.d.
    log: off

# How agents hear each other. "gossip: off" leaves this agent alone: a full
# circuit breaker, for this host only.
gossip:
  # Where this agent hears datagrams (UDP). Beyond loopback a keyring is needed.
  listen: "127.0.0.1:7373"
  # Where others reach it; default: where it listens. Needed with 0.0.0.0.
  #   advertise: 10.0.0.7:7373
  # Whom it calls first, as host:port, at most 100. One that answers is enough;
  # name three, so that one may be down.
  seeds: []
  # Agents of other clusters are not heard. 1 to 64 of A-Z a-z 0-9 . _ -
  cluster: breakerd
  # How often state is exchanged, 50ms to 1m. Half of it costs twice the
  # traffic; news does not wait for it.
  interval: 500ms
  # The file with the keys; "breakerd keygen" makes one.
  #   keyring: /etc/breakerd/keyring

# How agents judge together: what many hosts see failing is opened on all of
# them, and comes back by one probe at a time. Without gossip none of it holds.
# Write the same on all hosts of a cluster, but for authority.
cluster:
  # What the word of other hosts may do here: authoritative (it opens services),
  # accelerate (the own breaker trips sooner), advisory (this host tells what it
  # sees and shows what it hears, and never follows).
  authority: authoritative
  # The shortest time that is judged: 16ms, 64ms, 256ms, 1024ms, 4096ms, 16384ms
  # or 65536ms. Shorter opens sooner, after fewer failed calls, but a blip as
  # long as half of it can open a service too.
  sustained: 64ms
  # How long the cluster refuses a service before it probes: 100ms to 1h. Not
  # the recovery_timeout of a policy, which is for what this host finds out by
  # itself.
  # Longer keeps a recovered service waiting. The whole cluster sends two or
  # three probes a second, however long a service is down.
  recovery_timeout: 100ms

# Whether calls may be made to fail on purpose, to see what the breakers do:
# off, on (when an operator says `breakerctl drill`), or weekly (also by
# themselves: each service that stands below "services" once a week, in its
# quietest hour, on a tenth of the hosts for half a minute).
drills: off

# What happens to services that stand nowhere below "services": admit (they have
# the defaults), or refuse (but for those that match a pattern, or are below a
# listed one).
unknown_services: admit

# The policy of every service that says nothing else. A top-level
# circuit_breaker means the same; write only one of them.
defaults:
  circuit_breaker:
    # The defaults that are commented out change more than their own value when
    # they are written: see recovery_mode and degraded_mode.

    # So many failures in a row trip. A success begins a new row, and so does a
    # pause as long as the breaker would stay Open. Throttled calls (429) do
    # neither, and do not count. 1 to 1000000000, or off.
    #   failure_threshold: 10  # default

    # adaptive: ten refused calls earn a probe, about once a second at most, and
    # Retry-After sets the wait. fixed: the breaker always waits for
    # recovery_timeout, and degraded_mode defaults to off. A policy that sets
    # recovery_timeout or backoff without this key is fixed.
    #   recovery_mode: adaptive  # default

    # Whether calls are allowed again after a trip if only a part of them fails,
    # and refusing them does not help. It is off in a policy that sets
    # failure_threshold, error_rate, success_threshold, half_open.permits,
    # adaptive detection or tune without this key.
    #   degraded_mode: on  # default

    # How long the breaker stays Open the first time, up to a year. Longer keeps
    # a recovered service waiting, shorter probes a dead one more often. It is
    # also the cap on Retry-After.
    #   recovery_timeout: 30s  # default

    # So many successes in HalfOpen close; one failure opens again. 1 to 10000.
    # half_open.permits, if written, replaces it; only one of them in one
    # policy.
    #   success_threshold: 3  # default

    # The kinds of failure that count, at most 100; a failure of another kind
    # counts as a success, one without a kind is always a failure. []: all
    # count. Kinds are compared by what they mean, not by how they are spelled:
    # connect, ConnectionException, ConnectionRefusedError and ECONNREFUSED are
    # one, and so are timeout, TimeoutException and ReadTimeout; http_503,
    # "HTTP 503" and 503; grpc_14 and UNAVAILABLE. 5xx is every such status.
    # connect also stands for connections that break off; ConnectionResetError
    # stands for those alone.
    exceptions: []

    # The kinds that count nowhere, at most 100, compared in the same way.
    ignore: []

    # How long a call may take at most where the client does not say; or off.
    timeout: off

    # How many calls may be under way at a time on this host, those of all its
    # applications and to everything below the service; or off. One more is
    # refused, and says nothing about the service. Such calls ask the agent.
    max_concurrent: off

    # For which part of the calls a refusal is enforced; the others go ahead and
    # are counted as "would have been refused". 0% tries a policy without its
    # effect, and holds for a path whatever the policy above it says.
    enforce: 100%

    # How many failures are too many: fixed, as many as failure_threshold and
    # error_rate say; or adaptive, more than usual. The agent learns what that
    # is from the service's calls, and keeps the limits for its first 200. It
    # trips for nothing once in 30 days at most, and while the service is being
    # deployed after two failures. Others than those: {false_trip_every: 90d,
    # deploy_failures: 1}, an hour to a year and 1 to 10.
    detection: fixed

    # How long calls may take, as one of p50, p95 and p99 of the last minute or
    # two, such as {p99: 2s}; or off.
    latency:
      # Longer than that brings a warning, and no call is tried again meanwhile.
      warn: off
      # So does this; and as long as it lasts, each longer call is a timeout.
      critical: off

    # How calls come back after HalfOpen: adaptive, as fast as the service bears
    # them; in shares of your own, such as {steps: [10%, 25%, 50%, 100%]}, each
    # kept until its calls go well; or off, all at once, for what cannot be
    # overrun. No share is so small that fewer than five calls a second go.
    ramp: adaptive

    # Over which calls the rates are taken.
    sliding_window:
      # time or count. Also said by the size alone: 10s is a time, 100 a count.
      type: time
      # A time (1ms to a year) or a number of calls (1 to 10000). With "type:
      # count" alone it is 100. Longer is steadier and later.
      size: 10s
      # Into how many slices a window of time is cut (1 to 1000, each at least
      # 1ms, all equal); one leaves at a time. A window under 10ms has one per
      # ms.
      buckets: 10
      # Below so many calls in the window every rate and the average are
      # undefined. In a count window the default is at most its size; written
      # above the size it is an error. Counts and failures in a row do not need
      # it.
      minimum_throughput: 20

    # What trips, beside failure_threshold: any of these that is not off. A rate
    # trips at or above its value, if there is at least one such call.
    failure_criteria:
      # Failed share of the calls.
      #   error_rate: 50%  # default
      # Share of the calls that took longer than slow_call_duration, failed ones
      # too.
      slow_call_rate: off
      slow_call_duration: 5s
      # Share of the calls that timed out.
      timeout_rate: off
      # So many failed calls in the window. At most a count window's size.
      failure_count: off
      # Mean duration of the calls that is too long, such as 800ms.
      average_response_time: off
      # How long a condition must hold before it trips; off: at once.
      sustained: off
      # Conditions for single kinds of failure, at most 16: their share of the
      # calls, or so many in the window.
      #   kinds:
      #     connect: {rate: 20%, count: 5}
      kinds: {}

    # How HalfOpen decides.
    half_open:
      # After so many outcomes the rates above decide, whatever the minimum
      # throughput. Replaces success_threshold. 1 to 10000.
      #   permits: 10
      # For how long a permit is good that nobody holds, such as one of
      # breakerctl check; in HalfOpen it has failed then. Who is connected keeps
      # a permit for as long as the call takes, and only makes room for another
      # probe. Not below the timeout.
      permit_lease: 30s
      # How long HalfOpen may go on without a verdict, from its entry, and where
      # it goes then: open (for as long as the last time) or closed. If there
      # were too few calls for a verdict and all went well, it closes. Longer
      # than a call takes.
      max_wait: 60s
      after_max_wait: open

    # How the time in Open grows while the service keeps failing.
    backoff:
      # Each opening lasts so many times as long as the last: 1 (no growth) to
      # 100, three decimals.
      #   multiplier: 2  # default
      # But never longer than this. Default: four times recovery_timeout; below
      # recovery_timeout it is an error.
      #   max: 2m  # default
      # What chance takes off a time d, so that hosts do not come back together:
      # equal (d/2 to d), full (0 to d) or none.
      #   jitter: equal  # default

    # Whether the agent changes this policy by what it has learned from the last
    # incidents of a service, as `breakerctl advise` shows it: off, auto, or
    # within bounds:
    #   tune: {failure_threshold: 5..20, recovery_timeout: 5s..1m}
    tune: off

    # What an application does instead of a call that is refused or fails, if
    # its client library asks for it (`configured`). off, or one of:
    #   fallback: {strategy: cached_response, max_age: 300s, max_entries: 1000}
    #   fallback: {strategy: default_value, value: {any: value}}
    #   fallback: {strategy: degraded_function}
    #   fallback: {strategy: alternative_services, services: [payments-eu]}
    #   fallback: {strategy: best_service, services: [payments-eu, payments-us]}
    #   fallback: {strategy: feature_off}
    fallback: off

    # How the service is pinged: about twice an interval by the whole cluster.
    # Once unhealthy_after pings have failed in a row, the service is refused,
    # unless real calls find it well. {instance} is the last part of a service's
    # name: one line under "payments/*" checks all instances that stand here.
    # An http check passes on expected_statuses, by default [200-299]. Both http
    # and grpc checks send headers, such as {Host: pay.example}. An https URL or
    # "tls: on" uses TLS with the system's root certificates. Instead of "on",
    # tls takes a map with ca_file and server_name.
    # off, or one of:
    #   health_check: {http: "http://{instance}/health"}
    #   health_check: {http: "https://pay.example/", tls: {ca_file: /ca.pem}}
    #   health_check: {tcp: "10.0.0.5:5432", interval: 30s, timeout: 2s}
    #   health_check: {grpc: "10.0.0.5:9000", unhealthy_after: 3}
    #   health_check: {command: [pg_isready, -q, -h, db.example]}
    health_check: off

    # Whether the breaker's figures are published for Prometheus, and whether
    # they may raise the alerts that come with the agent.
    monitoring:
      metrics_enabled: true
      alerts_enabled: true

# Policies of single services, and of all below a path, at most 10000. Each key
# comes from the first of these that writes it: the service's own entry,
# patterns that match it (the longest first), its ancestors' entries (the
# nearest first), defaults. "payments/*" matches all below payments, "*"
# everything.
#
#   services:
#     payments:
#       circuit_breaker: {failure_threshold: 5}
#     payments/*:
#       circuit_breaker: {recovery_timeout: 10s}
services: {}
