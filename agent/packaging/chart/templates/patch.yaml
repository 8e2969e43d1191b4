{{- if include "breakerd.isOn" . }}
# A strategic merge patch that connects a workload to breakerd. APPLICATION stands for the name of its container.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "breakerd.name" . }}-patch
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "breakerd.labels" . | nindent 4 }}
data:
  patch: |
    spec:
      template:
        {{- if eq .Values.mode "sidecar" }}
        metadata:
          labels: {{- include "breakerd.selector" . | nindent 12 }}
          annotations: {{- include "breakerd.restartChecksum" . | nindent 12 }}
        {{- end }}
        spec:
          containers:
            - name: APPLICATION
              env:
                - name: BREAKERD_NAMESPACE
                  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
              volumeMounts:
                - {name: breakerd, mountPath: /run/breakerd, readOnly: true}
          {{- if eq .Values.mode "sidecar" }}
          initContainers:
            - {{ include "breakerd.container" . | indent 14 | trim }}
          {{- with .Values.imagePullSecrets }}
          imagePullSecrets: {{ toJson . }}
          {{- end }}
          volumes:
            {{- /* The cluster autoscaler does not drain a node whose pods have an emptyDir on disk. */}}
            - {name: breakerd, emptyDir: {medium: Memory}}
            - {name: breakerd-state, emptyDir: {medium: Memory}}
            {{- include "breakerd.configVolumes" . | nindent 12 }}
          {{- else }}
          volumes:
            - name: breakerd
              persistentVolumeClaim: {claimName: {{ include "breakerd.name" . }}, readOnly: true}
          {{- end }}
{{- end }}
