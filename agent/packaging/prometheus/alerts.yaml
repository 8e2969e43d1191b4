# Prometheus rules for breakerd. Scrape the agents at least once a minute.
#
# A service raises one alert, however many hosts are affected, and a chain of services raises that of its root. Services
# in shadow mode (`enforce: 0%`) or with `monitoring: {alerts_enabled: false}` raise no Service* alerts.
#
# Keep the rules in one group and in this order: each reads the results of those above it, and some their own last one.
#
# The runbook links point to the page that the Debian package installs. To use a copy that you publish, run:
#   sed -i '/^ *runbook:/s|"file:[^#]*|"https://YOUR-WIKI/runbooks|' alerts.yaml
#
# If a target has its own `service` label, Prometheus renames the agent's to `exported_service`. The rules undo
# that.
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

      # The breakers that count, one for each host and name. Those of an unhealthy host say nothing about the services,
      # and HostSick covers them. `path` is the whole name, such as pay/10.0.0.5:80, and `top` its first part.
      - record: breakerd:breaker
        expr: |
          label_replace(label_replace(label_replace(
            group without (state, reason, outcome, to, first_cause) (
              breakerd_state or breakerd_calls_total or breakerd_limited or breakerd_recoveries_total or breakerd_warning
            )
              unless breakerd:service_silenced
              unless on (job, instance) breakerd_sick == 1,
            "path", "$1", "service", "(.+)"), "path", "$1", "exported_service", "(.+)"), "top", "$1", "path", "([^/]+).*"
          )
      # Calls a second over all hosts and instances. An operator's rejections are intended, so they are left out.
      - record: breakerd:calls:rate2m
        expr: |
          sum by (top) (
            sum without (outcome, evidence) (
              rate(breakerd_calls_total[2m]) or rate(breakerd_not_permitted_calls_total{evidence!="operator"}[2m])
            )
            * ignoring (path, top) group_right () breakerd:breaker
          )
      # The failed and rejected ones, except those of instances that have an alert of their own.
      - record: breakerd:lost_calls:rate2m
        expr: |
          sum by (top) (
            sum without (outcome, evidence) (
              rate(breakerd_calls_total{outcome=~"failure|timeout|throttled"}[2m])
              or rate(breakerd_not_permitted_calls_total{evidence!="operator"}[2m])
            )
            * ignoring (path, top) group_right () breakerd:breaker
            unless on (path) breakerd:page{path=~".+/.+"}
          )
      - record: breakerd:lost_calls:ratio2m
        expr: breakerd:lost_calls:rate2m / (breakerd:calls:rate2m > 0)
      - record: breakerd:overdue_calls
        expr: sum by (top) (breakerd_calls_overdue * ignoring (path, top) group_right () breakerd:breaker)
      - record: breakerd:caused_by
        expr: |
          group by (top, first_cause) (
            breakerd_caused_by * ignoring (path, top, first_cause) group_left (top) breakerd:breaker
          )

      # What is wrong with each service now. A root is unused while its callers are rejected, but it is not retired.
      - record: breakerd:symptom
        labels: {symptom: refused}
        expr: |
          count by (path, top) (
            breakerd:breaker and ignoring (path, top, state) breakerd_state{state=~"open|half_open"} == 1
            unless (
              breakerd:breaker and ignoring (path, top) breakerd:service_retired
              unless on (path) label_replace(
                breakerd:caused_by and on (top) breakerd:symptom, "path", "$1", "first_cause", "(.+)"
              )
            )
          )
      # A limit can lift for a moment, so this bridges gaps of a minute.
      - record: breakerd:symptom
        labels: {symptom: limited}
        expr: |
          count by (path, top) (breakerd:breaker and ignoring (path, top, reason) max_over_time(breakerd_limited[1m]))
      # Each failed probe can reopen a breaker, so this counts recoveries, including those that fail during the ramp.
      # A service whose calls have ended no longer flaps.
      - record: breakerd:symptom
        labels: {symptom: flaps}
        expr: |
          round(avg by (path, top) (
            (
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
            )
            * ignoring (path, top) group_right () breakerd:breaker
          ))
      - record: breakerd:symptom
        labels: {symptom: losing}
        expr: |
          label_replace(
            # A tenth of the calls, and at least four. Once it alerts, half of it is enough.
            (breakerd:lost_calls:ratio2m >= 0.1 and breakerd:lost_calls:rate2m * 120 >= 4)
            or (breakerd:lost_calls:ratio2m >= 0.05 and on (top) breakerd:page{symptom="losing"})
            # With under 15 calls a minute: a fifth of the calls of ten minutes, at least three, and not in one burst.
            or (
              sum_over_time(breakerd:lost_calls:rate2m[10m]) / sum_over_time(breakerd:calls:rate2m[10m]) >= 0.2
              and avg_over_time(breakerd:calls:rate2m[10m]) < 0.25
              and avg_over_time(breakerd:lost_calls:rate2m[10m]) * 600 >= 3
              and max_over_time(breakerd:lost_calls:rate2m[5m] offset 5m) > 0
              and max_over_time(breakerd:lost_calls:rate2m[3m]) > 0
            )
            # All calls hang, with neither a timeout nor a limit. Long polls were also overdue before.
            or (
              sgn(breakerd:overdue_calls >= 3) and breakerd:calls:rate2m == 0
              and on (top) (
                min_over_time(breakerd:overdue_calls[10m]) == 0 and max_over_time(breakerd:calls:rate2m[10m]) > 0.1
                or breakerd:symptom{symptom="losing"}
              )
            ),
            "path", "$1", "top", "(.+)"
          )

      # When each symptom has lasted long enough. This replaces the alerts' `for`, so that a root can alert as soon as
      # one of its callers would. The wait starts again while a stronger symptom stands for the service.
      - record: breakerd:symptom_due_at
        expr: |
          (
            breakerd:symptom_due_at and breakerd:symptom
            unless (breakerd:symptom{symptom="limited"} and on (path) breakerd:trouble{symptom="refused"})
            unless (breakerd:symptom{symptom="losing"} and on (path) breakerd:trouble{symptom!="losing"})
          )
          or 0 * breakerd:symptom{symptom="flaps"} + time()
          or 0 * breakerd:symptom{symptom="refused"} + time() + 60
          or 0 * breakerd:symptom{symptom="limited"} + time() + 120
          or 0 * breakerd:symptom{symptom="losing"} + time() + 180
      - record: breakerd:symptom_due
        expr: |
          breakerd:symptom and breakerd:symptom_due_at <= time()
          # The losses have ended, and are only leaving the window.
          unless (
            breakerd:symptom{symptom="losing"} and on (top) (
              breakerd:lost_calls:rate2m < 0.7 * breakerd:lost_calls:rate2m offset 1m or breakerd:lost_calls:ratio2m == 0
            )
          )
          # A service stands for its instances.
          unless (breakerd:symptom{path=~".+/.+"} and on (top, symptom) breakerd:symptom{path!~".+/.+"})

      # The causes that are roots. One that has a cause itself is none, so no two services can silence each other.
      - record: breakerd:root
        expr: |
          last_over_time(breakerd:caused_by[2m])
          unless on (first_cause) label_replace(
            group by (top) (last_over_time(breakerd:caused_by[2m])), "first_cause", "$1", "top", "(.+)"
          )
      # For each root that may alert, the number of services that would alert because of it.
      - record: breakerd:harmed_callers
        labels: {symptom: harms}
        expr: |
          sum by (path, top) (label_replace(label_replace(
            count by (first_cause) (breakerd:caused_by and breakerd:root and on (top) breakerd:symptom_due),
            "path", "$1", "first_cause", "(.+)"), "top", "$1", "first_cause", "(.+)"
          ))
          and on (top) (breakerd:breaker unless ignoring (path, top, state) breakerd_state{state="forced_open"} == 1)
      # The symptoms that are due or already alert. A root without one gets its strongest symptom early.
      - record: breakerd:trouble
        expr: |
          breakerd:symptom_due
          or ((breakerd:symptom or breakerd:harmed_callers) and breakerd:page)
          or on (top) (
            (
              breakerd:symptom{symptom="refused", path!~".+/.+"}
              or on (top) breakerd:symptom{symptom="refused"}
              or on (top) breakerd:symptom{symptom="limited"}
              or on (top) breakerd:symptom{symptom="losing"}
              or on (top) breakerd:harmed_callers
            )
            and on (top) breakerd:harmed_callers
            unless on (top) last_over_time(breakerd:page[2m])
          )
      # The services whose root alerts. They get two minutes to recover after it.
      - record: breakerd:covered
        expr: |
          group by (top) (
            breakerd:root and on (first_cause) label_replace(
              group by (top) (breakerd:trouble or last_over_time(breakerd:page[2m])), "first_cause", "$1", "top", "(.+)"
            )
          )
      - record: breakerd:page
        expr: |
          breakerd:trouble
          unless on (top) breakerd:covered
          unless (breakerd:trouble{symptom="flaps"} and on (top) last_over_time(breakerd:covered[30m]))
          unless (breakerd:trouble{symptom="limited"} and on (path) breakerd:trouble{symptom="refused"})
          unless (breakerd:trouble{symptom="losing"} and on (path) breakerd:trouble{symptom!~"losing|harms"})
          unless (breakerd:trouble{symptom="harms"} and on (top) breakerd:trouble{symptom!="harms"})
      - record: breakerd:service_alert
        expr: |
          label_replace(
            label_replace(breakerd:page, "service", "$1", "path", "(.+)"), "service_namespace", "$1", "path", "(.+)[*].+"
          )

      # When any host has last named each outlier. One that fails only some calls comes and goes, so gaps of 90 s are bridged.
      - record: breakerd:sick_instance_seen_at
        expr: |
          time() * group by (service, service_namespace, service_instance) (label_replace(
            breakerd_instance_weight
              unless ignoring (service_instance, reason) breakerd:service_silenced
              unless on (job, instance) breakerd_sick == 1,
            "service", "$1", "exported_service", "(.+)"
          ))
      - record: breakerd:sick_instance_due_at
        expr: |
          breakerd:sick_instance_due_at and max_over_time(breakerd:sick_instance_seen_at[90s])
          or breakerd:sick_instance_seen_at + 300

      - alert: ServiceRefused
        expr: max by (service, service_namespace) (breakerd:service_alert{symptom="refused"})
        labels: {severity: warning}
        annotations:
          summary: "Calls to {{ $labels.service }} are rejected on {{ $value }} host{{ if ne $value 1.0 }}s{{ end }}"
          description: "The service is failing. `breakerctl explain {{ $labels.service }}` shows since when and why."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#servicerefused"
      - alert: ServiceLimited
        expr: max by (service, service_namespace) (breakerd:service_alert{symptom="limited"})
        labels: {severity: warning}
        annotations:
          summary: "Calls to {{ $labels.service }} are limited on {{ $value }} host{{ if ne $value 1.0 }}s{{ end }}"
          description: "The service hangs or is overloaded. `breakerctl explain {{ $labels.service }}` shows which."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#servicelimited"
      - alert: ServiceLosesCalls
        expr: max by (service, service_namespace) (breakerd:service_alert{symptom="losing"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls to {{ $labels.service }} fail, hang or are rejected"
          description: "`breakerctl explain {{ $labels.service }}` shows since when and why."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#servicelosescalls"
      - alert: ServiceHarmsCallers
        expr: max by (service, service_namespace) (breakerd:service_alert{symptom="harms"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} makes {{ $value }} other service{{ if ne $value 1.0 }}s{{ end }} fail"
          description: "It is too slow for its callers, or fails their calls. `breakerctl status --cluster` lists them."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#serviceharmscallers"
      - alert: ServiceFlaps
        expr: max by (service, service_namespace) (breakerd:service_alert{symptom="flaps"})
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} began to recover about {{ $value }} times in 30 minutes, and keeps failing again"
          description: "`breakerctl events {{ $labels.service }}` shows how much traffic it had when it failed."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#serviceflaps"
      # One alert for each service. A removed pod is named for three minutes, so a rolling deploy raises none.
      - alert: ServiceHasSickInstances
        expr: |
          count by (service, service_namespace) (
            breakerd:sick_instance_due_at <= max_over_time(breakerd:sick_instance_seen_at[90s])
          )
          unless on (service) last_over_time(breakerd:service_alert{symptom!="flaps"}[2m])
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} has had {{ $value }} sick instance{{ if ne $value 1.0 }}s{{ end }} for over five minutes"
          description: "It needs a repair, even if callers avoid it. `breakerctl explain {{ $labels.service }}` names it."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#servicehassickinstances"
      # It waits longer than ServiceRefused, which replaces it, and longer than a warning outlasts the last call.
      - alert: ServiceUnusual
        expr: |
          count by (service, service_namespace, first_cause) (label_replace(
            breakerd_warning
              unless ignoring (first_cause) breakerd:service_silenced
              unless on (job, instance) breakerd_sick == 1,
            "service", "$1", "exported_service", "(.+)"
          ))
          unless on (service) last_over_time(breakerd:service_alert{symptom!="flaps"}[2m])
        for: 2m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.service }} is slow or failing more than its baseline; root cause: {{ $labels.first_cause }}"
          description: "`breakerctl status {{ $labels.first_cause }}` shows its latency and failures."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#serviceunusual"
      - alert: OperatorsWordForgotten
        expr: |
          max by (service, service_namespace, instance) (label_replace(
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
      # Killed hosts and retired seeds raise these notices too, so the alert needs running agents that are out of reach.
      - alert: ClusterSplit
        expr: |
          max without (code) (
            breakerd_notice{code="gossip_unanswered"}
            or breakerd_notice{code=~"hosts_missing|seeds_unreached"}
            and on (job, instance) (breakerd_peers{presence="live"} + 1 < on (job) group_left () breakerd:agents_up)
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not reach all running agents"
          description: "Overrides and trips reach only a part of the cluster. `breakerctl status` there shows the cause."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#clustersplit"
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
          summary: "The agent on {{ $labels.instance }} has a problem with the links between regions: {{ $labels.code }}"
          description: "Fleet-wide overrides and trips may not reach all regions. `breakerctl status` there shows the cause."
          runbook: "file:///usr/share/doc/breakerd/runbooks.md#fleetlinkfailing"
