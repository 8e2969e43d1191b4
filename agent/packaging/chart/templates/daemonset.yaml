{{- if eq .Values.mode "daemonset" }}
{{- $settings := .Values.daemonset }}
{{- /* A class's value is immutable, so a new value needs a new name. */}}
{{- $ownClass := printf "%s.p%d" (include "breakerd.globalName" .) (int $settings.priority) }}
{{- if not $settings.priorityClassName }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ $ownClass }}
  labels: {{- include "breakerd.labels" . | nindent 4 }}
value: {{ int $settings.priority }}
description: Schedules a node's breakerd agent before its applications, and evicts it after them.
---
{{- end }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "breakerd.metadata" . | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "breakerd.selector" . | nindent 6 }}
  # Gives a new agent time to join before the next one stops.
  minReadySeconds: 10
  updateStrategy:
    # Two agents cannot share a node's socket.
    rollingUpdate: {maxSurge: 0, maxUnavailable: {{ toJson $settings.maxUnavailable }}}
  template:
    metadata:
      labels: {{- include "breakerd.labels" . | nindent 8 }}
        {{- include "breakerd.selector" . | nindent 8 }}
      annotations: {{- include "breakerd.restartChecksum" . | nindent 8 }}
        kubectl.kubernetes.io/default-container: breakerd
        {{- with $settings.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      priorityClassName: {{ $settings.priorityClassName | default $ownClass | quote }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson $settings.nodeSelector }}
      tolerations: {{ toJson $settings.tolerations }}
      securityContext: {fsGroup: 65525}
      initContainers:
        # A new directory on the node belongs to root.
        - name: prepare
          {{- include "breakerd.image" . | nindent 10 }}
          args: [prepare, --owner, "65525", /run/breakerd, /var/lib/breakerd]
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            runAsUser: 0
            runAsGroup: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN, DAC_OVERRIDE]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: breakerd, mountPath: /run/breakerd}
            - {name: breakerd-state, mountPath: /var/lib/breakerd}
      containers:
        - {{ include "breakerd.container" . | indent 10 | trim }}
      volumes:
        - name: breakerd
          hostPath: {path: {{ quote $settings.socketDirectory }}, type: DirectoryOrCreate}
        - name: breakerd-state
          hostPath: {path: {{ quote $settings.stateDirectory }}, type: DirectoryOrCreate}
        {{- include "breakerd.configVolumes" . | nindent 8 }}
{{- end }}
