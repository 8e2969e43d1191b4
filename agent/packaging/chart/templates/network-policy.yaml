{{- $settings := .Values.networkPolicy }}
{{- if include "breakerd.enabled" (list $settings.enabled (eq .Values.mode "daemonset")) }}
{{- $agents := dict "matchLabels" (include "breakerd.selector" . | fromYaml) }}
{{- $peers := prepend $settings.gossipPeers (dict "podSelector" $agents) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "breakerd.metadata" . | nindent 2 }}
spec:
  podSelector: {{ toJson $agents }}
  policyTypes: [Ingress{{ if $settings.restrictEgress }}, Egress{{ end }}]
  ingress:
    - from: {{ toJson $peers }}
      ports: [{port: 7373, protocol: UDP}]
    {{- /* A rule with an empty list would admit everyone. */}}
    {{- with $settings.httpFrom }}
    - from: {{ toJson . }}
      ports: [{port: 7374, protocol: TCP}]
    {{- end }}
  {{- if $settings.restrictEgress }}
  egress:
    - to: {{ toJson $peers }}
      ports: [{port: 7373, protocol: UDP}]
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    {{- with $settings.extraEgress }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- end }}
{{- end }}
