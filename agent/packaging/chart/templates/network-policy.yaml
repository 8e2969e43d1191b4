{{- if include "breakerd.isOn" . }}
{{- $settings := .Values.networkPolicy }}
{{- if include "breakerd.enabled" (list $settings.enabled (eq .Values.mode "daemonset")) }}
{{- $agents := dict "matchLabels" (include "breakerd.selector" . | fromYaml) }}
{{- $peers := prepend $settings.gossipPeers (dict "podSelector" $agents) }}
{{- $isolated := deepCopy $agents }}
{{- if eq .Values.mode "daemonset" }}
  {{- /* An upgrade that omits `mode: sidecar` must not isolate the applications, which have the agents' label. */}}
  {{- $_ := set $isolated.matchLabels "app.kubernetes.io/name" "breakerd" }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "breakerd.metadata" . | nindent 2 }}
spec:
  podSelector: {{ toJson $isolated }}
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
{{- end }}
