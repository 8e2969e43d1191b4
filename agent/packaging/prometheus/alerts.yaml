# Prometheus rules for breakerd. Scrape the agents at least once a minute.
#
# A service raises one alert, however many hosts are affected. Services in shadow mode (`enforce: 0%`) or with
# `monitoring: {alerts_enabled: false}` raise no Service* alerts.
#
# The runbook links point to the page that the Debian package installs. To use a copy that you publish, run:
#   sed -i '/^ *runbook:/s|"file:[^#]*|"https://YOUR-WIKI/runbooks|' alerts.yaml
#
# If a target has its own `service` label, Prometheus renames the agent's to `exported_service`. Each label_replace
# below undoes that.
groups:
  - name: breakerd
    rules:
      - record: breakerd:service_silenced
        expr: breakerd_alerts_muted or breakerd_shadow_mode
      - record: breakerd:rejections_while_unused
        expr: sum without (evidence) (breakerd_not_permitted_calls_total and ignoring (evidence) breakerd_unused)
      # An unused breaker that has rejected no call since it became unused, such as that of a retired instance.
      # A service with rare calls is unused between them too, but its rejections keep growing.
      - record: breakerd:service_retired
        expr: |
          breakerd_unused
          unless breakerd:rejections_while_unused > min_over_time(breakerd:rejections_while_unused[5m])
      - record: breakerd:agents_up
        expr: count by (job) (breakerd_build_info)
      # A target is an agent if its job is named breakerd, or if it was one before it went down.
      - record: breakerd:agent_down
        expr: |
          up == 0 and on (job, instance) (
            up{job="breakerd"} or last_over_time(breakerd_build_info[1h]) or last_over_time(breakerd:agent_down[1h])
          )

      # The breakers of an unhealthy host say nothing about the services, and HostSick covers them.
      - alert: ServiceRefused
        expr: |
          count by (service) (label_replace(
            max without (state) (breakerd_state{state=~"open|half_open"} == 1)
              unless breakerd:service_silenced
              unless breakerd:service_retired
              unless on (job, instance) breakerd_sick == 1,
            "service", "$1", "exported_service", "(.+)"
          ))
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Calls to {{ $labels.service }} are rejected on {{ $value }} host{{ if ne $value 1.0 }}s{{ end }}"
          description: "The service is failing. `breakerctl explain {{ $labels.service }}` shows since when and why."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#servicerefused"
      # A limit can lift for a moment, so this bridges gaps of a minute.
      - alert: ServiceLimited
        expr: |
          count by (service) (label_replace(
            max without (reason) (max_over_time(breakerd_limited[1m]))
              unless breakerd:service_silenced
              unless on (job, instance) breakerd_sick == 1,
            "service", "$1", "exported_service", "(.+)"
          ))
          unless on (service) last_over_time(ALERTS{alertname="ServiceRefused", alertstate="firing"}[2m])
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Calls to {{ $labels.service }} are limited on {{ $value }} host{{ if ne $value 1.0 }}s{{ end }}"
          description: "The service hangs or is overloaded. `breakerctl explain {{ $labels.service }}` shows which."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#servicelimited"
      # It waits longer than ServiceRefused, which replaces it, and longer than a warning outlasts the last call.
      - alert: ServiceUnusual
        expr: |
          count by (service, first_cause) (label_replace(
            breakerd_warning
              unless ignoring (first_cause) breakerd:service_silenced
              unless on (job, instance) breakerd_sick == 1,
            "service", "$1", "exported_service", "(.+)"
          ))
          unless on (service) last_over_time(ALERTS{alertname=~"ServiceRefused|ServiceLimited", alertstate="firing"}[2m])
        for: 2m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.service }} is slow or failing more than its baseline; first cause: {{ $labels.first_cause }}"
          description: "`breakerctl status {{ $labels.first_cause }}` shows its latency and failures."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#serviceunusual"
      # Each failed probe can reopen a breaker, so this counts recoveries, including those that fail during the ramp.
      # A service whose calls have ended no longer flaps.
      - alert: ServiceFlaps
        expr: |
          round(avg by (service) (label_replace(
            (
              sum without (to) (increase(breakerd_transitions_total{to="ramping"}[30m])) > 5
              or increase(breakerd_recoveries_total[30m]) > 5
            )
              and ignoring (to) increase(breakerd_transitions_total{to="open"}[30m]) > 5
              unless (
                sum without (outcome) (breakerd_calls_total) > 0
                and sum without (outcome) (increase(breakerd_calls_total[5m])) == 0
              )
              unless breakerd:service_retired
              unless breakerd:service_silenced
              unless on (job, instance) breakerd_sick == 1,
            "service", "$1", "exported_service", "(.+)"
          )))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} began to recover about {{ $value }} times in 30 minutes, and keeps failing again"
          description: "`breakerctl events {{ $labels.service }}` shows how much traffic it had when it failed."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#serviceflaps"
      - alert: OperatorsWordForgotten
        expr: |
          max by (service, instance) (label_replace(
            breakerd_state{state=~"forced_open|disabled|metrics_only"} == 1,
            "service", "$1", "exported_service", "(.+)"
          ))
        for: 4h
        labels: {severity: info}
        annotations:
          summary: "An override of {{ $labels.service }} has been active on {{ $labels.instance }} for over four hours"
          description: "`breakerctl explain {{ $labels.service }}` on that host shows who set it and why."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#operatorswordforgotten"

      - alert: AgentDown
        expr: breakerd:agent_down
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} does not respond"
          description: "Prometheus cannot scrape it. If it is down or frozen, no breaker guards the calls of that host."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#agentdown"
      # The window is no longer than `for`, so a single burst does not fire.
      - alert: CallsUnguarded
        expr: increase(breakerd_unguarded_total[2m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Calls on {{ $labels.instance }} get no decision from a breaker (cause: {{ $labels.cause }})"
          description: "By default such calls are allowed, even to a service that is down."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#callsunguarded"
      - alert: ProxyNotEnforcing
        expr: max without (state) (breakerd_proxy_state{state!="obeys"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.proxy }} on {{ $labels.instance }} does not enforce the agent's decisions"
          description: "It gets no decisions, or forwards rejected calls. `breakerctl status` on that host shows which."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#proxynotenforcing"
      - alert: HostSick
        expr: breakerd_sick == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is unhealthy: calls fail there but succeed on other hosts"
          description: "The cluster ignores its failures. Check its network, DNS and clock."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#hostsick"
      # The notice takes over when the agent has forgotten its peers. If agents have died or were retired, a host that
      # reaches all the remaining ones is not at fault.
      - alert: HostCutOff
        expr: |
          max without (code) (breakerd_deaf == 1 or breakerd_notice{code="peers_missing"})
          unless on (job, instance) (
            breakerd_peers{presence="live"} + 1
            >= on (job) group_left () (breakerd:agents_up < max_over_time(breakerd:agents_up[1w]))
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is isolated: it reaches fewer than half of the agents"
          description: "It decides from its own calls and its remaining peers. `breakerctl members` there lists them."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#hostcutoff"
      - alert: KeysDiffer
        expr: |
          max without (code) (
            increase(breakerd_agent_seal_wrong_key_total[2m]) > 0 or breakerd_notice{code="keys_differ"}
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} receives gossip that it cannot decrypt"
          description: "This host or the sender has the wrong keyring, or the sender belongs to another cluster."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#keysdiffer"
      - alert: AgentBehind
        expr: rate(breakerd_agent_server_answers_busy_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} is overloaded"
          description: "It answers some requests with `busy`. The host is short of CPU, or a client floods the agent."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#agentbehind"
      - alert: LimitReached
        expr: breakerd_notice{code=~"limit_.+", code!="limit_services"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} has reached a limit: {{ $labels.code }}"
          description: "`breakerctl status` on that host shows the effect and the remedy."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#limitreached"
      - alert: StateNotSaved
        expr: breakerd_notice{code=~"state_unsaved|state_set_aside"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} cannot save or restore its state: {{ $labels.code }}"
          description: "Overrides, key changes and history are at risk. `breakerctl status` on that host shows the error."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#statenotsaved"
      - alert: HealthCheckCannotStart
        expr: breakerd_notice{code="health_check_cannot_start"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} cannot run a health check"
          description: "Only other hosts can check the service. `breakerctl status` on that host shows the error."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#healthcheckcannotstart"
      - alert: ClockSkew
        expr: breakerd_notice{code="clock_skew"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} has detected clock skew in the cluster"
          description: "Timed cluster-wide overrides can end at the wrong time. `breakerctl status` there names the clock."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#clockskew"
      - alert: FleetLinkFailing
        expr: breakerd_notice{code=~"fleet_gossip|pool_unreachable|pool_misnamed|gateways_unreachable"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent on {{ $labels.instance }} has a problem with the links between pools: {{ $labels.code }}"
          description: "Fleet-wide overrides and trips may not reach all pools. `breakerctl status` there shows the cause."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#fleetlinkfailing"
