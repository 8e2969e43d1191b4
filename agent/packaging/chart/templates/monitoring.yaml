{{- if include "breakerd.isOn" . }}
{{- $settings := .Values.monitoring }}
{{- $served := .Capabilities.APIVersions }}
{{- $metadata := include "breakerd.metadata" . | fromYaml }}
{{- $_ := mergeOverwrite $metadata.labels ($settings.labels | default dict) }}
{{- if include "breakerd.hasPodMonitor" . }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "breakerd.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - {port: breakerd-http, interval: {{ quote $settings.interval }}, honorLabels: true}
{{- end }}
{{- if include "breakerd.enabled" (list $settings.rules ($served.Has "monitoring.coreos.com/v1/PrometheusRule")) }}
{{- $rules := .Files.Get "files/alerts.yaml" }}
{{- with $settings.runbookUrl }}{{ $rules = replace "file:///usr/share/doc/breakerd/runbooks.md" . $rules }}{{ end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- toYaml $metadata | nindent 2 }}
spec: {{- fromYaml $rules | toYaml | nindent 2 }}
{{- end }}
{{- if $settings.grafanaDashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "breakerd.name" . }}-grafana
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "breakerd.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  breakerd.json: | {{- .Files.Get "files/dashboard.json" | trim | nindent 4 }}
{{- end }}
{{- end }}
