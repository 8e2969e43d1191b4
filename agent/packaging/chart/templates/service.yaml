{{- if include "breakerd.isOn" . }}
# Its name resolves to all agents, and is their seed.
apiVersion: v1
kind: Service
metadata: {{- include "breakerd.metadata" . | nindent 2 }}
  {{- /* With both, Prometheus could scrape an agent twice. */}}
  {{- if not (include "breakerd.hasPodMonitor" .) }}
  annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7374"}
  {{- end }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "breakerd.selector" . | nindent 4 }}
  ports:
    - {name: gossip, port: 7373, protocol: UDP}
    - {name: http, port: 7374}
{{- end }}
