{{- /*
The new image checks the new configuration before Helm changes anything. The pod mounts no Secret, because a parent chart
may create those later.
*/}}
{{- if and (include "breakerd.isOn" .) .Values.configCheck.enabled }}
{{- $name := printf "%s-check" (include "breakerd.name" . | trunc 57) }}
{{- $account := include "breakerd.serviceAccount" . }}
{{- $platform := pick (.Values.daemonset.nodeSelector | default dict) "kubernetes.io/os" "kubernetes.io/arch" }}
{{- $tolerations := .Values.tolerations | default list }}
{{- $affinity := pick (.Values.affinity | default dict) "nodeAffinity" | deepCopy }}
{{- if eq .Values.mode "daemonset" }}
  {{- $tolerations = concat (.Values.daemonset.tolerations | default list) $tolerations }}
  {{- /* These also admit a node that is down, so prefer the nodes whose agent is ready. */}}
  {{- $selector := include "breakerd.selector" . | fromYaml }}
  {{- $preferred := dig "nodeAffinity" "preferredDuringSchedulingIgnoredDuringExecution" list $affinity }}
  {{- range $pod := (lookup "v1" "Pod" .Release.Namespace "").items }}
    {{- $podLabels := $pod.metadata.labels | default dict }}
    {{- $isAgent := and $pod.spec.nodeName (deepEqual (merge (dict) $selector $podLabels) $podLabels) }}
    {{- range dig "status" "conditions" list $pod }}
      {{- if and $isAgent (eq .type "Ready") (eq .status "True") (lt (len $preferred) 100) }}
        {{- $node := dict "key" "metadata.name" "operator" "In" "values" (list $pod.spec.nodeName) }}
        {{- $preferred = append $preferred (dict "weight" 100 "preference" (dict "matchFields" (list $node))) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- $affinity = merge (dict "nodeAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" $preferred)) $affinity }}
{{- end }}
{{- /* A service mesh's proxy would keep the Job from ending. */}}
{{- $labels := merge (dict "sidecar.istio.io/inject" "false") (include "breakerd.podLabels" . | fromYaml) }}
{{- $annotations := merge (dict "linkerd.io/inject" "disabled") (.Values.podAnnotations | default dict) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "breakerd.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  breakerd.yaml: | {{- include "breakerd.config" . | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "breakerd.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ .Values.configCheck.deadlineSeconds | int }}
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{ toJson $labels }}
      annotations: {{ toJson $annotations }}
    spec:
      restartPolicy: Never
      {{- /* The release's own account does not exist before its installation. */}}
      {{- if and $account (or (not .Values.serviceAccount.create) (lookup "v1" "ServiceAccount" .Release.Namespace $account)) }}
      serviceAccountName: {{ quote $account }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ merge $platform (.Values.nodeSelector | default dict) | toJson }}
      affinity: {{ toJson $affinity }}
      tolerations: {{ toJson $tolerations }}
      securityContext: {{ .Values.podSecurityContext | default dict | toJson }}
      containers:
        - name: check
          {{- include "breakerd.image" . | nindent 10 }}
          args: [config, check, /etc/breakerd/config/breakerd.yaml]
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "breakerd.securityContext" . | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/breakerd/config, readOnly: true}
      volumes:
        - {name: config, configMap: {name: {{ $name }}}}
{{- end }}
