{{- if include "breakerd.isOn" . }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "breakerd.metadata" . | nindent 2 }}
  {{- /* Sidecars mount it, also after an upgrade that omits their mode. */}}
  annotations: {{- include "breakerd.keep" . | nindent 4 }}
data:
  breakerd.yaml: | {{- include "breakerd.config" . | nindent 4 }}
{{- end }}
