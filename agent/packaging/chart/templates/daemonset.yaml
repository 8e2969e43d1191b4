{{- if and (include "breakerd.isOn" .) (eq .Values.mode "daemonset") }}
{{- $settings := .Values.daemonset }}
{{- $security := include "breakerd.securityContext" . | fromYaml }}

{{- /* An agent that cannot run counts against maxUnavailable for ever, so allow for those, or for one that fails later. */}}
{{- $maxUnavailable := $settings.maxUnavailable }}
{{- if eq (toString $maxUnavailable) "auto" }}
  {{- $status := (lookup "apps/v1" "DaemonSet" .Release.Namespace (include "breakerd.name" .)).status | default dict }}
  {{- $maxUnavailable = add $status.numberUnavailable $status.numberMisscheduled | max 1 | add1 }}
{{- end }}

{{- /* Virtual nodes run no DaemonSet. Terms are alternatives, so each needs the exclusions. */}}
{{- $exclusions := list
  (dict "key" "eks.amazonaws.com/compute-type" "operator" "NotIn" "values" (list "fargate"))
  (dict "key" "type" "operator" "NotIn" "values" (list "virtual-kubelet"))
  (dict "key" "breakerd/exclude" "operator" "NotIn" "values" (list "true")) }}
{{- $anyNode := dict "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" (list dict)) }}
{{- $affinity := merge (.Values.affinity | default dict | deepCopy) (dict "nodeAffinity" $anyNode) }}
{{- range $affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms }}
  {{- $_ := set . "matchExpressions" (concat (.matchExpressions | default list) $exclusions) }}
{{- end }}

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
    rollingUpdate: {maxSurge: 0, maxUnavailable: {{ toJson $maxUnavailable }}}
  template:
    metadata:
      labels: {{- include "breakerd.podLabels" . | nindent 8 }}
        {{- include "breakerd.selector" . | nindent 8 }}
      annotations: {{- include "breakerd.restartChecksum" . | nindent 8 }}
        kubectl.kubernetes.io/default-container: breakerd
        {{- with merge (dict) ($settings.podAnnotations | default dict) (.Values.podAnnotations | default dict) }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      priorityClassName: {{ $settings.priorityClassName | default $ownClass | quote }}
      {{- with include "breakerd.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ merge (dict) ($settings.nodeSelector | default dict) (.Values.nodeSelector | default dict) | toJson }}
      affinity: {{ toJson $affinity }}
      tolerations: {{ concat ($settings.tolerations | default list) (.Values.tolerations | default list) | toJson }}
      securityContext: {{ mergeOverwrite (dict "fsGroup" 65525) (.Values.podSecurityContext | default dict) | toJson }}
      initContainers:
        # A new directory on the node belongs to root.
        - name: prepare
          {{- include "breakerd.image" . | nindent 10 }}
          args: [prepare, --owner, {{ dig "runAsUser" 65525 $security | int64 | quote }}, /run/breakerd, /var/lib/breakerd]
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            runAsGroup: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN, DAC_OVERRIDE]}
            {{- with pick $security "seccompProfile" "seLinuxOptions" "appArmorProfile" }}{{ toYaml . | nindent 12 }}{{ end }}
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
