apiVersion: v1
kind: ConfigMap
metadata: {{- include "breakerd.metadata" . | nindent 2 }}
data:
  breakerd.yaml: | {{- include "breakerd.config" . | nindent 4 }}
