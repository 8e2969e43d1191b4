# Alerts for Prometheus. One for each service, not one for each host: that many hosts refuse it stands in the text.
# Services whose policy says `monitoring: {alerts_enabled: false}` raise none.
groups:
  - name: breakerd
    rules:
      # An open breaker that nothing uses, such as that of a retired instance, refuses no calls.
      - alert: ServiceRefused
        expr: |
          count by (service) (
            max by (service, instance) (breakerd_state{state=~"open|half_open"}) == 1
            unless on (service, instance) breakerd_alerts_muted
            unless on (service, instance) (
              breakerd_unused unless on (service, instance) increase(breakerd_not_permitted_calls_total[5m]) > 0
            )
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} is refused on {{ $value }} hosts"
          description: "`breakerctl explain {{ $labels.service }}` says why, since when and on whose evidence."
          runbook: "agent/docs/runbooks.md#servicerefused"
      - alert: ServiceUnusual
        expr: |
          count by (service, first_cause) (
            breakerd_warning unless on (service, instance) breakerd_alerts_muted
          )
        for: 1m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.service }} is slower than usual, or fails more; {{ $labels.first_cause }} began it"
          description: "Nothing is refused yet. `breakerctl status {{ $labels.first_cause }}` shows how long its calls take."
          runbook: "agent/docs/runbooks.md#serviceunusual"
      - alert: ServiceFlaps
        expr: |
          sum by (service) (
            increase(breakerd_transitions_total{to="open"}[30m]) unless on (service, instance) breakerd_alerts_muted
          ) / count by (service) (breakerd_state{state="open"}) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} was opened {{ $value | humanize }} times in half an hour"
          description: "It comes back and fails again. `breakerctl events {{ $labels.service }}` shows at which share."
          runbook: "agent/docs/runbooks.md#serviceflaps"
      - alert: OperatorsWordForgotten
        expr: max by (service, instance) (breakerd_state{state=~"forced_open|disabled|metrics_only"}) == 1
        for: 4h
        labels: {severity: info}
        annotations:
          summary: "An operator overrides {{ $labels.service }} on {{ $labels.instance }} for four hours"
          description: "`breakerctl force-close {{ $labels.service }}` on that host lets it go on by itself."
          runbook: "agent/docs/runbooks.md#operatorswordforgotten"
      - alert: HostSick
        expr: breakerd_sick == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Calls of {{ $labels.instance }} fail that succeed on other hosts"
          description: "Look at its network, its name servers and its clock. The cluster does not count what it says."
          runbook: "agent/docs/runbooks.md#hostsick"
      - alert: HostCutOff
        expr: breakerd_deaf == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} hears fewer than half of the other agents"
          description: "It judges by its own calls and the peers it still hears. `breakerctl members` there shows whom it hears."
          runbook: "agent/docs/runbooks.md#hostcutoff"
      - alert: KeysDiffer
        expr: increase(breakerd_agent_seal_wrong_key_total[10m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets gossip that is sealed with another key"
          description: "Its keyring lacks a key that others use, or something that is no agent speaks to its port."
          runbook: "agent/docs/runbooks.md#keysdiffer"
      - alert: AgentBehind
        expr: rate(breakerd_agent_server_answers_busy_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent of {{ $labels.instance }} cannot answer all it is asked"
          description: "Calls go ahead without it. The host is short of processor time, or an application asks in a loop."
          runbook: "agent/docs/runbooks.md#agentbehind"
      - alert: LimitReached
        expr: breakerd_notice{code=~"limit_.+", code!="limit_services"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The agent of {{ $labels.instance }} has reached a limit: {{ $labels.code }}"
          description: "`breakerctl status` on that host shows the effect and the remedy."
          runbook: "agent/docs/runbooks.md#limitreached"
      - alert: StateNotSaved
        expr: breakerd_notice{code=~"state_unsaved|state_set_aside"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The agent of {{ $labels.instance }} cannot save or restore its state: {{ $labels.code }}"
          description: "Overrides, key changes and history are at risk. `breakerctl status` on that host shows the error."
          runbook: "agent/docs/runbooks.md#statenotsaved"
      - alert: HealthCheckCannotStart
        expr: breakerd_notice{code="health_check_cannot_start"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The agent of {{ $labels.instance }} cannot run a health check"
          description: "Only other hosts can check the service. `breakerctl status` on that host shows the error."
          runbook: "agent/docs/runbooks.md#healthcheckcannotstart"
      - alert: ClockSkew
        expr: breakerd_notice{code="clock_skew"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from that of a peer"
          description: "Timed cluster overrides can end at the wrong time. `breakerctl status` on that host names the peer."
          runbook: "agent/docs/runbooks.md#clockskew"
