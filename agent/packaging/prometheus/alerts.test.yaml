# promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: one alert for a service that two of three hosts refuse, and none for a muted one
    interval: 1m
    input_series:
      - {series: 'breakerd_state{service="pay", state="open", instance="a"}', values: '0 1x9'}
      - {series: 'breakerd_state{service="pay", state="half_open", instance="a"}', values: '0x10'}
      - {series: 'breakerd_state{service="pay", state="open", instance="b"}', values: '0x10'}
      - {series: 'breakerd_state{service="pay", state="half_open", instance="b"}', values: '0 1x9'}
      - {series: 'breakerd_state{service="pay", state="open", instance="c"}', values: '0x10'}
      - {series: 'breakerd_state{service="test", state="open", instance="a"}', values: '1x10'}
      - {series: 'breakerd_alerts_muted{service="test", instance="a"}', values: '1x10'}
    alert_rule_test:
      - {eval_time: 1m, alertname: ServiceRefused, exp_alerts: []}
      - eval_time: 5m
        alertname: ServiceRefused
        exp_alerts:
          - exp_labels: {severity: warning, service: pay}
            exp_annotations:
              summary: pay is refused on 2 hosts
              description: "`breakerctl explain pay` says why, since when and on whose evidence."
              runbook: "agent/docs/runbooks.md#servicerefused"
  - name: a retired instance raises no alert, but a service whose rare calls are refused does
    interval: 1m
    input_series:
      - {series: 'breakerd_state{service="pay/old", state="open", instance="a"}', values: '1x20'}
      - {series: 'breakerd_unused{service="pay/old", instance="a"}', values: '1x20'}
      - {series: 'breakerd_not_permitted_calls_total{service="pay/old", evidence="own", instance="a"}', values: '2x20'}
      - {series: 'breakerd_state{service="rare", state="open", instance="a"}', values: '1x20'}
      - {series: 'breakerd_unused{service="rare", instance="a"}', values: '1x20'}
      - {series: 'breakerd_not_permitted_calls_total{service="rare", evidence="own", instance="a"}', values: '0+1x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: ServiceRefused
        exp_alerts:
          - exp_labels: {severity: warning, service: rare}
            exp_annotations:
              summary: rare is refused on 1 hosts
              description: "`breakerctl explain rare` says why, since when and on whose evidence."
              runbook: "agent/docs/runbooks.md#servicerefused"
  - name: a service that is opened every other minute flaps, on however many hosts
    interval: 1m
    input_series:
      - {series: 'breakerd_transitions_total{service="pay", to="open", instance="a"}', values: '0+0.5x40'}
      - {series: 'breakerd_transitions_total{service="pay", to="open", instance="b"}', values: '0+0.5x40'}
      - {series: 'breakerd_state{service="pay", state="open", instance="a"}', values: '0x40'}
      - {series: 'breakerd_state{service="pay", state="open", instance="b"}', values: '0x40'}
      - {series: 'breakerd_transitions_total{service="once", to="open", instance="a"}', values: '0 1x40'}
      - {series: 'breakerd_state{service="once", state="open", instance="a"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 35m
        alertname: ServiceFlaps
        exp_alerts:
          - exp_labels: {severity: warning, service: pay}
            exp_annotations:
              summary: pay was opened 15 times in half an hour
              description: "It comes back and fails again. `breakerctl events pay` shows at which share."
              runbook: "agent/docs/runbooks.md#serviceflaps"
  - name: what is wrong with a host is said of that host
    interval: 1m
    input_series:
      - {series: 'breakerd_sick{instance="a"}', values: '1x20'}
      - {series: 'breakerd_sick{instance="b"}', values: '0x20'}
      - {series: 'breakerd_deaf{instance="a"}', values: '0x20'}
      - {series: 'breakerd_deaf{instance="b"}', values: '1x20'}
      - {series: 'breakerd_agent_seal_wrong_key_total{instance="b"}', values: '0+3x20'}
      - {series: 'breakerd_agent_server_answers_busy_total{instance="a"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 15m
        alertname: HostSick
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: Calls of a fail that succeed on other hosts
              description: Look at its network, its name servers and its clock. The cluster does not count what it says.
              runbook: "agent/docs/runbooks.md#hostsick"
      - eval_time: 15m
        alertname: HostCutOff
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: b hears fewer than half of the other agents
              description: "It judges by its own calls and the peers it still hears. `breakerctl members` there shows whom it hears."
              runbook: "agent/docs/runbooks.md#hostcutoff"
      - eval_time: 15m
        alertname: KeysDiffer
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations:
              summary: b gets gossip that is sealed with another key
              description: Its keyring lacks a key that others use, or something that is no agent speaks to its port.
              runbook: "agent/docs/runbooks.md#keysdiffer"
      - {eval_time: 15m, alertname: AgentBehind, exp_alerts: []}
  - name: an operator's word is called to mind after four hours
    interval: 1m
    input_series:
      - {series: 'breakerd_state{service="pay", state="forced_open", instance="a"}', values: '1x260'}
    alert_rule_test:
      - {eval_time: 3h, alertname: OperatorsWordForgotten, exp_alerts: []}
      - eval_time: 4h10m
        alertname: OperatorsWordForgotten
        exp_alerts:
          - exp_labels: {severity: info, service: pay, instance: a}
            exp_annotations:
              summary: An operator overrides pay on a for four hours
              description: "`breakerctl force-close pay` on that host lets it go on by itself."
              runbook: "agent/docs/runbooks.md#operatorswordforgotten"
  - name: lasting notices alert, but a full service table and a brief limit do not
    interval: 1m
    input_series:
      - {series: 'breakerd_notice{code="limit_permits", instance="a"}', values: '1x10'}
      - {series: 'breakerd_notice{code="limit_services", instance="a"}', values: '1x10'}
      - {series: 'breakerd_notice{code="limit_slow_clients", instance="a"}', values: '_x9 1'}
      - {series: 'breakerd_notice{code="state_unsaved", instance="b"}', values: '1x10'}
      - {series: 'breakerd_notice{code="clock_skew", instance="c"}', values: '1x10'}
      - {series: 'breakerd_notice{code="health_check_cannot_start", instance="c"}', values: '1x10'}
    alert_rule_test:
      - eval_time: 10m
        alertname: HealthCheckCannotStart
        exp_alerts:
          - exp_labels: {severity: warning, instance: c, code: health_check_cannot_start}
            exp_annotations:
              summary: The agent of c cannot run a health check
              description: "Only other hosts can check the service. `breakerctl status` on that host shows the error."
              runbook: "agent/docs/runbooks.md#healthcheckcannotstart"
      - eval_time: 10m
        alertname: LimitReached
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, code: limit_permits}
            exp_annotations:
              summary: "The agent of a has reached a limit: limit_permits"
              description: "`breakerctl status` on that host shows the effect and the remedy."
              runbook: "agent/docs/runbooks.md#limitreached"
      - eval_time: 10m
        alertname: StateNotSaved
        exp_alerts:
          - exp_labels: {severity: warning, instance: b, code: state_unsaved}
            exp_annotations:
              summary: "The agent of b cannot save or restore its state: state_unsaved"
              description: "Overrides, key changes and history are at risk. `breakerctl status` on that host shows the error."
              runbook: "agent/docs/runbooks.md#statenotsaved"
      - eval_time: 10m
        alertname: ClockSkew
        exp_alerts:
          - exp_labels: {severity: warning, instance: c, code: clock_skew}
            exp_annotations:
              summary: The clock of c differs from that of a peer
              description: "Timed cluster overrides can end at the wrong time. `breakerctl status` on that host names the peer."
              runbook: "agent/docs/runbooks.md#clockskew"
