# promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a service that two of three hosts reject raises one alert, and a muted one none
    interval: 1m
    input_series:
      - {series: 'breakerd_state{service="pay", state="open", instance="a"}', values: '0 1x9'}
      - {series: 'breakerd_state{service="pay", state="half_open", instance="a"}', values: '0x10'}
      - {series: 'breakerd_state{service="pay", state="open", instance="b"}', values: '0x10'}
      - {series: 'breakerd_state{service="pay", state="half_open", instance="b"}', values: '0 1x9'}
      - {series: 'breakerd_state{service="pay", state="open", instance="c"}', values: '0x10'}
      - {series: 'breakerd_state{service="test", state="open", instance="a"}', values: '1x10'}
      - {series: 'breakerd_alerts_muted{service="test", instance="a"}', values: '1x10'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
    alert_rule_test:
      - eval_time: 5m
        alertname: ServiceRefused
        exp_alerts:
          - exp_labels: {severity: warning, service: pay}
            exp_annotations:
              summary: "Calls to pay are rejected on 2 hosts"
              description: "The service is failing. `breakerctl explain pay` shows since when and why."
              runbook: "file:///usr/share/doc/breakerd/runbooks.md#servicerefused"
  - name: each namespace has its own alert, whatever the namespace of the target
    interval: 1m
    input_series:
      - {series: 'breakerd_state{service="test*api", service_namespace="test", namespace="ops", state="open"}', values: '1x9'}
      - {series: 'breakerd_state{service="live*api", service_namespace="live", namespace="ops", state="open"}', values: '0x9'}
      - {series: 'breakerd_warning{service="live*api", service_namespace="live", namespace="ops", first_cause="db"}', values: '1x9'}
      - {series: 'breakerd_state{service="api", namespace="ops", state="open"}', values: '1x9'}
    promql_expr_test:
      - expr: max without (alertstate, severity, first_cause) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ServiceRefused", service="test*api", service_namespace="test"}', value: 1}
          - {labels: '{alertname="ServiceUnusual", service="live*api", service_namespace="live"}', value: 1}
          - {labels: '{alertname="ServiceRefused", service="api"}', value: 1}
  - name: a retired instance never raises an alert, but a service whose rare calls are rejected does
    interval: 1m
    input_series:
      # Its last calls were rejected just before it was retired.
      - {series: 'breakerd_state{service="pay/old", state="open", instance="a"}', values: '0 1x19'}
      - {series: 'breakerd_unused{service="pay/old", instance="a"}', values: '_ _ 1x18'}
      - {series: 'breakerd_not_permitted_calls_total{service="pay/old", evidence="own", instance="a"}', values: '0 20 90x18'}
      - {series: 'breakerd_state{service="rare", state="open", instance="a"}', values: '1x20'}
      - {series: 'breakerd_unused{service="rare", instance="a"}', values: '1x20'}
      - {series: 'breakerd_not_permitted_calls_total{service="rare", evidence="own", instance="a"}', values: '0 0 0 1 1 1 2 2 2 3 3 3 4 4 4 5 5 5 6 6 6'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (last_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ServiceRefused", service="rare"}', value: 1}
    alert_rule_test:
      - eval_time: 14m
        alertname: ServiceRefused
        exp_alerts:
          - exp_labels: {severity: warning, service: rare}
            exp_annotations:
              summary: "Calls to rare are rejected on 1 host"
              description: "The service is failing. `breakerctl explain rare` shows since when and why."
              runbook: "file:///usr/share/doc/breakerd/runbooks.md#servicerefused"
  - name: shadow mode raises no alert, and a host that enforces the policy still does
    interval: 1m
    input_series:
      - {series: 'breakerd_shadow_mode{service="trial", instance="a"}', values: '1x40'}
      - {series: 'breakerd_state{service="trial", state="open", instance="a"}', values: '1x40'}
      - {series: 'breakerd_warning{service="trial", first_cause="trial", instance="a"}', values: '1x40'}
      - {series: 'breakerd_transitions_total{service="trial", to="open", instance="a"}', values: '0+1x40'}
      - {series: 'breakerd_recoveries_total{service="trial", instance="a"}', values: '0+1x40'}
      - {series: 'breakerd_state{service="trial", state="open", instance="b"}', values: '0x35 1x4'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (last_over_time(ALERTS{alertstate="firing"}[35m]))
        eval_time: 35m
        exp_samples: []
    alert_rule_test:
      - eval_time: 40m
        alertname: ServiceRefused
        exp_alerts:
          - exp_labels: {severity: warning, service: trial}
            exp_annotations:
              summary: "Calls to trial are rejected on 1 host"
              description: "The service is failing. `breakerctl explain trial` shows since when and why."
              runbook: "file:///usr/share/doc/breakerd/runbooks.md#servicerefused"
  - name: ServiceRefused replaces ServiceUnusual for the same service only
    interval: 1m
    input_series:
      - {series: 'breakerd_state{service="pay", state="open", instance="a"}', values: '1x5 0x4'}
      - {series: 'breakerd_warning{service="pay", first_cause="pay", instance="a"}', values: '1x6 stale'}
      - {series: 'breakerd_warning{service="pay", first_cause="pay", instance="b"}', values: '1x7 stale'}
      - {series: 'breakerd_warning{service="cart", first_cause="pay", instance="a"}', values: '1x10'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (last_over_time(ALERTS{alertstate="firing"}[10m]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ServiceRefused", service="pay"}', value: 1}
          - {labels: '{alertname="ServiceUnusual", service="cart", first_cause="pay"}', value: 1}
    alert_rule_test:
      - eval_time: 5m
        alertname: ServiceUnusual
        exp_alerts:
          - exp_labels: {severity: info, service: cart, first_cause: pay}
            exp_annotations:
              summary: "cart is slow or failing more than its baseline; root cause: pay"
              description: "`breakerctl status pay` shows its latency and failures."
              runbook: "file:///usr/share/doc/breakerd/runbooks.md#serviceunusual"
  - name: instances that stay sick for five minutes raise one alert for a cluster, and a rolling deploy none
    interval: 1m
    input_series:
      - {series: 'breakerd_instance_weight{service="pay", service_instance="p1", reason="failed", instance="a"}', values: '1x9 stale'}
      - {series: 'breakerd_instance_weight{service="pay", service_instance="p1", reason="failed", instance="b"}', values: '0.1x9 stale'}
      - {series: 'breakerd_instance_weight{service="pay", service_instance="p2", reason="failed", instance="b"}', values: '1 1 stale 1x6 stale'}
      - {series: 'breakerd_instance_weight{service="breakerd", service_instance="p1", reason="failed", instance="a", exported_service="renamed"}', values: '1x9 stale'}
      - {series: 'breakerd_instance_weight{service="rolled", service_instance="p1", reason="failed", instance="a"}', values: '1x4 stale'}
      - {series: 'breakerd_instance_weight{service="rolled", service_instance="p2", reason="failed", instance="a"}', values: '_x2 1x4 stale'}
      - {series: 'breakerd_instance_weight{service="rolled", service_instance="p3", reason="failed", instance="a"}', values: '_x4 1x4 stale'}
      - {series: 'breakerd_instance_weight{service="muted", service_instance="p1", reason="failed", instance="a"}', values: '1x9'}
      - {series: 'breakerd_alerts_muted{service="muted", instance="a"}', values: '1x20'}
      - {series: 'breakerd_instance_weight{service="dead", service_instance="p1", reason="failed", instance="a"}', values: '1x9 stale'}
      - {series: 'breakerd_state{service="dead", state="open", instance="a"}', values: '1x9 stale'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (ALERTS{alertstate="firing", service!="dead"})
        eval_time: 4m
        exp_samples: []
      - expr: max without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="ServiceHasSickInstances", service="pay"}', value: 1}
          - {labels: '{alertname="ServiceHasSickInstances", service="renamed"}', value: 1}
          - {labels: '{alertname="ServiceRefused", service="dead"}', value: 1}
      - expr: count_over_time(ALERTS{service=~"rolled|muted"}[20m]) or ALERTS
        eval_time: 12m
        exp_samples: []
    alert_rule_test:
      - eval_time: 9m
        alertname: ServiceHasSickInstances
        exp_alerts:
          - exp_labels: {severity: warning, service: pay}
            exp_annotations:
              summary: "pay has had 2 sick instances for over five minutes"
              description: "It needs a repair, even if callers avoid it. `breakerctl explain pay` names it."
              runbook: "file:///usr/share/doc/breakerd/runbooks.md#servicehassickinstances"
          - exp_labels: {severity: warning, service: renamed}
            exp_annotations:
              summary: "renamed has had 1 sick instance for over five minutes"
              description: "It needs a repair, even if callers avoid it. `breakerctl explain renamed` names it."
              runbook: "file:///usr/share/doc/breakerd/runbooks.md#servicehassickinstances"
  - name: a lasting limit raises one alert, unless the service is silenced or open
    interval: 1m
    input_series:
      - {series: 'breakerd_limited{service="pay", reason="calls_overdue", instance="a"}', values: '1x10'}
      - {series: 'breakerd_limited{service="pay", reason="overloaded", instance="b"}', values: '1x10'}
      - {series: 'breakerd_warning{service="pay", first_cause="pay", instance="b"}', values: '1x10'}
      - {series: 'breakerd_limited{service="brief", reason="calls_overdue", instance="a"}', values: '_x4 1 stale'}
      - {series: 'breakerd_limited{service="trial", reason="overloaded", instance="a"}', values: '1x10'}
      - {series: 'breakerd_shadow_mode{service="trial", instance="a"}', values: '1x10'}
      - {series: 'breakerd_limited{service="dead", reason="calls_overdue", instance="a"}', values: '1x10'}
      - {series: 'breakerd_state{service="dead", state="open", instance="b"}', values: '1x10'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ServiceLimited", service="pay"}', value: 1}
          - {labels: '{alertname="ServiceRefused", service="dead"}', value: 1}
  - name: failed, throttled, rejected and hanging calls raise one alert for all hosts and instances
    interval: 1m
    input_series:
      - {series: 'breakerd_calls_total{service="pay", outcome="success", instance="a"}', values: '0+75x20'}
      - {series: 'breakerd_calls_total{service="pay", outcome="failure", instance="a"}', values: '0+25x10 250x9'}
      - {series: 'breakerd_calls_total{service="pay", outcome="success", instance="b"}', values: '0+75x20'}
      - {series: 'breakerd_calls_total{service="pay", outcome="failure", instance="b"}', values: '0+25x10 250x9'}
      - {series: 'breakerd_calls_total{service="quota", outcome="success", instance="a"}', values: '0+50x20'}
      - {series: 'breakerd_calls_total{service="quota", outcome="throttled", instance="a"}', values: '0+50x20'}
      - {series: 'breakerd_calls_total{service="full", outcome="success", instance="a"}', values: '0+50x20'}
      - {series: 'breakerd_calls_total{service="full", outcome="failure", instance="a"}', values: '0x20'}
      - {series: 'breakerd_not_permitted_calls_total{service="full", evidence="own", instance="a"}', values: '0+50x20'}
      - {series: 'breakerd_calls_total{service="db/1", outcome="success", instance="a"}', values: '0+50x20'}
      - {series: 'breakerd_calls_total{service="db/1", outcome="failure", instance="a"}', values: '0+20x20'}
      - {series: 'breakerd_calls_total{service="db/2", outcome="success", instance="a"}', values: '0+50x20'}
      - {series: 'breakerd_calls_total{service="db/2", outcome="failure", instance="a"}', values: '0+20x20'}
      - {series: 'breakerd_calls_total{service="breakerd", outcome="success", exported_service="renamed", instance="a"}', values: '0+50x20'}
      - {series: 'breakerd_calls_total{service="breakerd", outcome="failure", exported_service="renamed", instance="a"}', values: '0+50x20'}
      - {series: 'breakerd_calls_total{service="stuck", outcome="success", instance="a"}', values: '0 50x19'}
      - {series: 'breakerd_calls_total{service="stuck", outcome="failure", instance="a"}', values: '0x20'}
      - {series: 'breakerd_calls_overdue{service="stuck", instance="a"}', values: '0 0 8x18'}
    promql_expr_test:
      - expr: max by (alertname, service) (last_over_time(ALERTS{alertstate="firing", severity="warning"}[3m]))
        eval_time: 3m
        exp_samples: []
      - expr: max by (alertname, service) (ALERTS{alertstate="firing", severity="warning"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="ServiceLosesCalls", service="pay"}', value: 1}
          - {labels: '{alertname="ServiceLosesCalls", service="quota"}', value: 1}
          - {labels: '{alertname="ServiceLosesCalls", service="full"}', value: 1}
          - {labels: '{alertname="ServiceLosesCalls", service="db"}', value: 1}
          - {labels: '{alertname="ServiceLosesCalls", service="renamed"}', value: 1}
          - {labels: '{alertname="ServiceLosesCalls", service="stuck"}', value: 1}
      - expr: max by (alertname, service) (ALERTS{alertstate="firing", severity="warning"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ServiceLosesCalls", service="quota"}', value: 1}
          - {labels: '{alertname="ServiceLosesCalls", service="full"}', value: 1}
          - {labels: '{alertname="ServiceLosesCalls", service="db"}', value: 1}
          - {labels: '{alertname="ServiceLosesCalls", service="renamed"}', value: 1}
          - {labels: '{alertname="ServiceLosesCalls", service="stuck"}', value: 1}
  - name: a rarely called service raises an alert for lasting losses only
    interval: 1m
    input_series:
      - {series: 'breakerd_calls_total{service="rare", outcome="success", instance="a"}', values: '0+1x20'}
      - {series: 'breakerd_calls_total{service="rare", outcome="failure", instance="a"}', values: '0 0 1 1 2 2 3 3 4 4 5 5 6 6 7 7 8 8 9 9 10'}
      - {series: 'breakerd_calls_total{service="once", outcome="success", instance="a"}', values: '0+1x20'}
      - {series: 'breakerd_calls_total{service="once", outcome="failure", instance="a"}', values: '0x8 1x11'}
      - {series: 'breakerd_calls_total{service="burst", outcome="success", instance="a"}', values: '0+2x20'}
      - {series: 'breakerd_calls_total{service="burst", outcome="failure", instance="a"}', values: '0x8 6x11'}
    promql_expr_test:
      - expr: max by (alertname, service) (ALERTS{alertstate="firing", severity="warning"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="ServiceLosesCalls", service="rare"}', value: 1}
      - expr: max by (alertname, service) (last_over_time(ALERTS{alertstate="firing", severity="warning"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ServiceLosesCalls", service="rare"}', value: 1}
  - name: usual errors, a short outage, an override, long polls and a muted service lose too little
    interval: 1m
    input_series:
      - {series: 'breakerd_calls_total{service="usual", outcome="success", instance="a"}', values: '0+95x20'}
      - {series: 'breakerd_calls_total{service="usual", outcome="failure", instance="a"}', values: '0+5x20'}
      - {series: 'breakerd_calls_total{service="short", outcome="success", instance="a"}', values: '0+100x20'}
      - {series: 'breakerd_calls_total{service="short", outcome="failure", instance="a"}', values: '0x5 100 150x13'}
      - {series: 'breakerd_calls_total{service="off", outcome="success", instance="a"}', values: '0x20'}
      - {series: 'breakerd_calls_total{service="off", outcome="failure", instance="a"}', values: '0x20'}
      - {series: 'breakerd_not_permitted_calls_total{service="off", evidence="operator", instance="a"}', values: '0+100x20'}
      - {series: 'breakerd_calls_total{service="polls", outcome="success", instance="a"}', values: '0 50x19'}
      - {series: 'breakerd_calls_total{service="polls", outcome="failure", instance="a"}', values: '0x20'}
      - {series: 'breakerd_calls_overdue{service="polls", instance="a"}', values: '8x20'}
      - {series: 'breakerd_calls_total{service="muted", outcome="success", instance="a"}', values: '0+50x20'}
      - {series: 'breakerd_calls_total{service="muted", outcome="failure", instance="a"}', values: '0+50x20'}
      - {series: 'breakerd_alerts_muted{service="muted", instance="a"}', values: '1x20'}
    promql_expr_test:
      - expr: max by (alertname, service) (last_over_time(ALERTS{alertstate="firing", severity="warning"}[20m]))
        eval_time: 20m
        exp_samples: []
  - name: an open breaker raises no second alert for its lost calls, its recovery or its instances
    interval: 1m
    input_series:
      - {series: 'breakerd_state{service="pay", state="open", instance="a"}', values: '1x10 0x9'}
      - {series: 'breakerd_calls_total{service="pay", outcome="success", instance="a"}', values: '0x10 50+100x9'}
      - {series: 'breakerd_calls_total{service="pay", outcome="failure", instance="a"}', values: '0+5x10 50x9'}
      - {series: 'breakerd_not_permitted_calls_total{service="pay", evidence="own", instance="a"}', values: '0+100x10 1050x9'}
      - {series: 'breakerd_state{service="pay/1", state="open", instance="a"}', values: '1x10 0x9'}
      - {series: 'breakerd_state{service="db/1", state="open", instance="a"}', values: '1x20'}
      - {series: 'breakerd_not_permitted_calls_total{service="db/1", evidence="own", instance="a"}', values: '0+100x20'}
      - {series: 'breakerd_calls_total{service="db/2", outcome="success", instance="a"}', values: '0+100x20'}
      - {series: 'breakerd_calls_total{service="db/2", outcome="failure", instance="a"}', values: '0x20'}
    promql_expr_test:
      - expr: max by (alertname, service) (last_over_time(ALERTS{alertstate="firing", severity="warning"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ServiceRefused", service="pay"}', value: 1}
          - {labels: '{alertname="ServiceRefused", service="db/1"}', value: 1}
  - name: a chain raises the alert of its root, also while that is unused and after it has recovered
    interval: 1m
    input_series:
      - {series: 'breakerd_state{service="a", state="open", instance="a"}', values: '1x11 0x8'}
      - {series: 'breakerd_caused_by{service="a", first_cause="c", instance="a"}', values: '1x10 stale'}
      - {series: 'breakerd_state{service="b", state="open", instance="b"}', values: '1x11 0x8'}
      - {series: 'breakerd_caused_by{service="b", first_cause="c", instance="b"}', values: '1x10 stale'}
      - {series: 'breakerd_state{service="c", state="open", instance="c"}', values: '0 1x9 0x9'}
      - {series: 'breakerd_unused{service="c", instance="c"}', values: '_ _ 1x8 stale'}
    promql_expr_test:
      - expr: max by (alertname, service) (ALERTS{alertstate="firing", severity="warning"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ServiceRefused", service="c"}', value: 1}
      - expr: max by (alertname, service) (ALERTS{alertstate="firing", severity="warning"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ServiceRefused", service="c"}', value: 1}
      - expr: max by (alertname, service) (last_over_time(ALERTS{alertstate="firing", severity="warning"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="ServiceRefused", service="c"}', value: 1}
  - name: a root alerts as soon as its caller would, even if it is only slow
    interval: 1m
    input_series:
      - {series: 'breakerd_state{service="a", state="open", instance="a"}', values: '1x10'}
      - {series: 'breakerd_caused_by{service="a", first_cause="hangs", instance="a"}', values: '1x10'}
      - {series: 'breakerd_limited{service="hangs", reason="calls_overdue", instance="a"}', values: '1x10'}
      - {series: 'breakerd_state{service="b", state="open", instance="a"}', values: '1x10'}
      - {series: 'breakerd_caused_by{service="b", first_cause="slow", instance="a"}', values: '1x10'}
      - {series: 'breakerd_state{service="slow", state="open", instance="a"}', values: '0x10'}
      - {series: 'breakerd_state{service="healthy", state="open", instance="a"}', values: '0x10'}
      - {series: 'breakerd_caused_by{service="healthy", first_cause="optional", instance="a"}', values: '1x10'}
      - {series: 'breakerd_state{service="optional", state="open", instance="a"}', values: '0x10'}
    promql_expr_test:
      - expr: max by (alertname, service) (ALERTS{alertstate="firing", severity="warning"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ServiceLimited", service="hangs"}', value: 1}
          - {labels: '{alertname="ServiceHarmsCallers", service="slow"}', value: 1}
      - expr: max by (alertname, service) (last_over_time(ALERTS{alertstate="firing", severity="warning"}[10m]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ServiceLimited", service="hangs"}', value: 1}
          - {labels: '{alertname="ServiceHarmsCallers", service="slow"}', value: 1}
  - name: a service alerts itself if its root is muted, unknown, in a cycle or has recovered
    interval: 1m
    input_series:
      - {series: 'breakerd_state{service="a", state="open", instance="a"}', values: '1x10'}
      - {series: 'breakerd_caused_by{service="a", first_cause="muted", instance="a"}', values: '1x10'}
      - {series: 'breakerd_state{service="muted", state="open", instance="a"}', values: '1x10'}
      - {series: 'breakerd_alerts_muted{service="muted", instance="a"}', values: '1x10'}
      - {series: 'breakerd_state{service="b", state="open", instance="a"}', values: '1x10'}
      - {series: 'breakerd_caused_by{service="b", first_cause="unknown", instance="a"}', values: '1x10'}
      - {series: 'breakerd_state{service="x", state="open", instance="a"}', values: '1x10'}
      - {series: 'breakerd_caused_by{service="x", first_cause="y", instance="a"}', values: '1x10'}
      - {series: 'breakerd_state{service="y", state="open", instance="a"}', values: '1x10'}
      - {series: 'breakerd_caused_by{service="y", first_cause="x", instance="a"}', values: '1x10'}
      - {series: 'breakerd_state{service="d", state="open", instance="a"}', values: '1x10'}
      - {series: 'breakerd_caused_by{service="d", first_cause="back", instance="a"}', values: '1x3 stale'}
      - {series: 'breakerd_state{service="back", state="open", instance="a"}', values: '1x3 0x6'}
    promql_expr_test:
      - expr: max by (alertname, service) (ALERTS{alertstate="firing", severity="warning"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ServiceRefused", service="a"}', value: 1}
          - {labels: '{alertname="ServiceRefused", service="b"}', value: 1}
          - {labels: '{alertname="ServiceRefused", service="x"}', value: 1}
          - {labels: '{alertname="ServiceRefused", service="y"}', value: 1}
          - {labels: '{alertname="ServiceRefused", service="back"}', value: 1}
      - expr: max by (alertname, service) (ALERTS{alertstate="firing", severity="warning"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ServiceRefused", service="a"}', value: 1}
          - {labels: '{alertname="ServiceRefused", service="b"}', value: 1}
          - {labels: '{alertname="ServiceRefused", service="x"}', value: 1}
          - {labels: '{alertname="ServiceRefused", service="y"}', value: 1}
          - {labels: '{alertname="ServiceRefused", service="d"}', value: 1}
  - name: a service flaps only if it recovers in between and is still called
    interval: 1m
    input_series:
      - {series: 'breakerd_transitions_total{service="pay", to="open", instance="a"}', values: '0+0.5x40'}
      - {series: 'breakerd_recoveries_total{service="pay", instance="a"}', values: '0+0.5x40'}
      - {series: 'breakerd_calls_total{service="pay", outcome="success", instance="a"}', values: '0+100x40'}
      - {series: 'breakerd_transitions_total{service="pay", to="open", instance="idle"}', values: '0x40'}
      - {series: 'breakerd_recoveries_total{service="pay", instance="idle"}', values: '0x40'}
      # It fails during each ramp. Its calls are counted under its instances.
      - {series: 'breakerd_transitions_total{service="cold", to="open", instance="a"}', values: '0+0.5x40'}
      - {series: 'breakerd_transitions_total{service="cold", to="ramping", instance="a"}', values: '0+0.5x40'}
      - {series: 'breakerd_recoveries_total{service="cold", instance="a"}', values: '0x40'}
      - {series: 'breakerd_calls_total{service="cold", outcome="success", instance="a"}', values: '0x40'}
      # Each failed probe reopens it.
      - {series: 'breakerd_transitions_total{service="dead", to="open", instance="a"}', values: '0+2x40'}
      - {series: 'breakerd_recoveries_total{service="dead", instance="a"}', values: '0x40'}
      - {series: 'breakerd_transitions_total{service="pay/old", to="open", instance="a"}', values: '0+1x25 25x14'}
      - {series: 'breakerd_recoveries_total{service="pay/old", instance="a"}', values: '0+1x25 25x14'}
      - {series: 'breakerd_calls_total{service="pay/old", outcome="success", instance="a"}', values: '0+100x25 2500x14'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="ServiceFlaps", service="pay"}', value: 1}
          - {labels: '{alertname="ServiceFlaps", service="cold"}', value: 1}
  - name: a target label named service does not replace the name of the service
    interval: 1m
    input_series:
      - {series: 'breakerd_state{service="breakerd", exported_service="pay", state="open", instance="a"}', values: '1x260'}
      - {series: 'breakerd_state{service="breakerd", exported_service="trial", state="open", instance="a"}', values: '1x260'}
      - {series: 'breakerd_shadow_mode{service="breakerd", exported_service="trial", instance="a"}', values: '1x260'}
      - {series: 'breakerd_state{service="breakerd", exported_service="old", state="open", instance="a"}', values: '1x260'}
      - {series: 'breakerd_unused{service="breakerd", exported_service="old", instance="a"}', values: '1x260'}
      - {series: 'breakerd_warning{service="breakerd", exported_service="cart", first_cause="pay", instance="a"}', values: '1x260'}
      - {series: 'breakerd_transitions_total{service="breakerd", exported_service="mail", to="open", instance="a"}', values: '0+0.5x260'}
      - {series: 'breakerd_recoveries_total{service="breakerd", exported_service="mail", instance="a"}', values: '0+0.5x260'}
      - {series: 'breakerd_state{service="breakerd", exported_service="ads", state="disabled", instance="a"}', values: '1x260'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 250m
        exp_samples:
          - {labels: '{alertname="ServiceRefused", service="pay"}', value: 1}
          - {labels: '{alertname="ServiceUnusual", service="cart", first_cause="pay"}', value: 1}
          - {labels: '{alertname="ServiceFlaps", service="mail"}', value: 1}
          - {labels: '{alertname="OperatorsWordForgotten", service="ads", instance="a"}', value: 1}
    alert_rule_test:
      - eval_time: 35m
        alertname: ServiceFlaps
        exp_alerts:
          - exp_labels: {severity: warning, service: mail}
            exp_annotations:
              summary: "mail began to recover about 15 times in 30 minutes, and keeps failing again"
              description: "`breakerctl events mail` shows how much traffic it had when it failed."
              runbook: "file:///usr/share/doc/breakerd/runbooks.md#serviceflaps"
  - name: an override raises an alert after four hours
    interval: 1m
    input_series:
      - {series: 'breakerd_state{service="pay", state="forced_open", instance="a"}', values: '1x260'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples: []
    alert_rule_test:
      - eval_time: 4h10m
        alertname: OperatorsWordForgotten
        exp_alerts:
          - exp_labels: {severity: info, service: pay, instance: a}
            exp_annotations:
              summary: "An override of pay has been active on a for over four hours"
              description: "`breakerctl explain pay` on that host shows who set it and why."
              runbook: "file:///usr/share/doc/breakerd/runbooks.md#operatorswordforgotten"
  - name: a dead agent raises an alert under any job name, but a restart, a removed target and other programs do not
    interval: 1m
    input_series:
      - {series: 'up{job="pods", instance="dead"}', values: '1 1 0x198'}
      - {series: 'breakerd_build_info{job="pods", instance="dead"}', values: '1 1 stale'}
      - {series: 'up{job="pods", instance="restarted"}', values: '1 1 0 1x197'}
      - {series: 'breakerd_build_info{job="pods", instance="restarted"}', values: '1 1 stale 1x197'}
      - {series: 'up{job="pods", instance="removed"}', values: '1 1 0 stale'}
      - {series: 'breakerd_build_info{job="pods", instance="removed"}', values: '1 1 stale'}
      - {series: 'up{job="pods", instance="other"}', values: '0x200'}
      - {series: 'up{job="breakerd", instance="never-started"}', values: '0x200'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (last_over_time(ALERTS{alertstate="firing"}[10m]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="AgentDown", job="pods", instance="dead"}', value: 1}
          - {labels: '{alertname="AgentDown", job="breakerd", instance="never-started"}', value: 1}
      - expr: max without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="AgentDown", job="pods", instance="dead"}', value: 1}
          - {labels: '{alertname="AgentDown", job="breakerd", instance="never-started"}', value: 1}
  - name: lasting unguarded calls and a proxy that does not obey raise alerts, but one burst does not
    interval: 1m
    input_series:
      - {series: 'breakerd_unguarded_total{cause="connection", instance="a"}', values: '0+5x10'}
      - {series: 'breakerd_unguarded_total{cause="busy", instance="a"}', values: '0 0 0 900x7'}
      - {series: 'breakerd_proxy_state{proxy="envoy", state="out_of_touch", instance="a"}', values: '1x10'}
      - {series: 'breakerd_proxy_state{proxy="nginx", state="obeys", instance="a"}', values: '1x10'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (last_over_time(ALERTS{alertstate="firing"}[10m]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="CallsUnguarded", cause="connection", instance="a"}', value: 1}
          - {labels: '{alertname="ProxyNotEnforcing", proxy="envoy", instance="a"}', value: 1}
    alert_rule_test:
      - eval_time: 10m
        alertname: CallsUnguarded
        exp_alerts:
          - exp_labels: {severity: warning, cause: connection, instance: a}
            exp_annotations:
              summary: "Calls on a get no decision from a breaker (cause: connection)"
              description: "By default such calls are allowed, even to a service that is down."
              runbook: "file:///usr/share/doc/breakerd/runbooks.md#callsunguarded"
  - name: an unhealthy host raises its own alert, and none for the services that it cannot reach
    interval: 1m
    input_series:
      - {series: 'breakerd_sick{instance="a"}', values: '1x10'}
      - {series: 'breakerd_sick{instance="b"}', values: '0x10'}
      - {series: 'breakerd_state{service="pay", state="open", instance="a"}', values: '1x10'}
      - {series: 'breakerd_warning{service="pay", first_cause="pay", instance="a"}', values: '1x10'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (last_over_time(ALERTS{alertstate="firing"}[10m]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="HostSick", instance="a"}', value: 1}
  - name: an isolated host raises an alert, but not one that reaches all remaining agents
    interval: 1m
    input_series:
      - {series: 'breakerd_build_info{job="split", instance="a"}', values: '1x20'}
      - {series: 'breakerd_build_info{job="split", instance="b"}', values: '1x20'}
      - {series: 'breakerd_peers{job="split", presence="live", instance="a"}', values: '0x20'}
      - {series: 'breakerd_deaf{job="split", instance="a"}', values: '1x10 0x9'}
      - {series: 'breakerd_notice{job="split", code="peers_missing", instance="a"}', values: '_ 1x19'}
      - {series: 'breakerd_deaf{job="split", instance="b"}', values: '0x20'}
      - {series: 'breakerd_build_info{job="shrunk", instance="c"}', values: '1x20'}
      - {series: 'breakerd_build_info{job="shrunk", instance="d"}', values: '1 stale'}
      - {series: 'breakerd_peers{job="shrunk", presence="live", instance="c"}', values: '1 0x19'}
      - {series: 'breakerd_deaf{job="shrunk", instance="c"}', values: '0 1x19'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (last_over_time(ALERTS{alertstate="firing"}[10m]))
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="HostCutOff", job="split", instance="a"}', value: 1}
      - expr: max without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HostCutOff", job="split", instance="a"}', value: 1}
  - name: running agents that are out of reach raise an alert, but killed ones do not
    interval: 1m
    input_series:
      - {series: 'breakerd_build_info{job="split", instance="a"}', values: '1x10'}
      - {series: 'breakerd_peers{job="split", presence="live", instance="a"}', values: '0x10'}
      - {series: 'breakerd_notice{job="split", code="seeds_unreached", instance="a"}', values: '1x10'}
      - {series: 'breakerd_build_info{job="split", instance="b"}', values: '1x10'}
      - {series: 'breakerd_peers{job="split", presence="live", instance="b"}', values: '1x10'}
      - {series: 'breakerd_notice{job="split", code="hosts_missing", instance="b"}', values: '1x10'}
      - {series: 'breakerd_build_info{job="split", instance="c"}', values: '1x10'}
      - {series: 'breakerd_peers{job="split", presence="live", instance="c"}', values: '2x10'}
      - {series: 'breakerd_notice{job="split", code="gossip_unanswered", instance="c"}', values: '1x10'}
      - {series: 'breakerd_build_info{job="shrunk", instance="d"}', values: '1x10'}
      - {series: 'breakerd_peers{job="shrunk", presence="live", instance="d"}', values: '0x10'}
      - {series: 'breakerd_notice{job="shrunk", code="hosts_missing", instance="d"}', values: '1x10'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="ClusterSplit", job="split", instance="a"}', value: 1}
          - {labels: '{alertname="ClusterSplit", job="split", instance="b"}', value: 1}
          - {labels: '{alertname="ClusterSplit", job="split", instance="c"}', value: 1}
  - name: lasting key errors and overload raise alerts, but a short burst does not
    interval: 1m
    input_series:
      - {series: 'breakerd_agent_seal_wrong_key_total{instance="a"}', values: '0+3x20'}
      - {series: 'breakerd_notice{code="keys_differ", instance="a"}', values: '1x20'}
      - {series: 'breakerd_notice{code="keys_differ", instance="b"}', values: '1x20'}
      - {series: 'breakerd_agent_seal_wrong_key_total{instance="c"}', values: '0 3 6x18'}
      - {series: 'breakerd_agent_server_answers_busy_total{instance="a"}', values: '0x20'}
      - {series: 'breakerd_agent_server_answers_busy_total{instance="c"}', values: '0+9x20'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (last_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="KeysDiffer", instance="a"}', value: 1}
          - {labels: '{alertname="KeysDiffer", instance="b"}', value: 1}
          - {labels: '{alertname="AgentBehind", instance="c"}', value: 1}
  - name: lasting notices raise alerts, but a full service table and a brief limit do not
    interval: 1m
    input_series:
      - {series: 'breakerd_notice{code="limit_permits", instance="a"}', values: '1x10'}
      - {series: 'breakerd_notice{code="limit_services", instance="a"}', values: '1x10'}
      - {series: 'breakerd_notice{code="limit_slow_clients", instance="a"}', values: '_x9 1'}
      - {series: 'breakerd_notice{code="state_unsaved", instance="b"}', values: '1x10'}
      - {series: 'breakerd_notice{code="clock_skew", instance="c"}', values: '1x10'}
      - {series: 'breakerd_notice{code="health_check_cannot_start", instance="c"}', values: '1x10'}
      - {series: 'breakerd_notice{code="pool_unreachable", instance="d"}', values: '1x10'}
      - {series: 'breakerd_notice{code="pool_unreachable", instance="e"}', values: '_x8 1 1'}
    promql_expr_test:
      - expr: max without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="FleetLinkFailing", code="pool_unreachable", instance="d"}', value: 1}
          - {labels: '{alertname="LimitReached", code="limit_permits", instance="a"}', value: 1}
          - {labels: '{alertname="StateNotSaved", code="state_unsaved", instance="b"}', value: 1}
          - {labels: '{alertname="ClockSkew", code="clock_skew", instance="c"}', value: 1}
          - {labels: '{alertname="HealthCheckCannotStart", code="health_check_cannot_start", instance="c"}', value: 1}
    alert_rule_test:
      - eval_time: 10m
        alertname: LimitReached
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, code: limit_permits}
            exp_annotations:
              summary: "The agent on a has reached a limit: limit_permits"
              description: "`breakerctl status` on that host shows the effect and the remedy."
              runbook: "file:///usr/share/doc/breakerd/runbooks.md#limitreached"
