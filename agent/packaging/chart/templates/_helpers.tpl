{{/* Empty for `enabled: false`, so that it also works in a parent chart that has no `condition`. */}}
{{- define "breakerd.isOn" -}}
{{ if ne (toString .Values.enabled) "false" }}true{{ end }}
{{- end }}

{{/* The name of the release's objects. */}}
{{- define "breakerd.name" -}}
{{ contains "breakerd" .Release.Name | ternary .Release.Name (printf "%s-breakerd" .Release.Name) }}
{{- end }}

{{/* The name of its cluster-scoped objects. */}}
{{- define "breakerd.globalName" -}}
{{ include "breakerd.name" . }}.{{ .Release.Namespace }}
{{- end }}

{{/* Marks the pods that run an agent. An application's pod uses the standard labels for itself. */}}
{{- define "breakerd.selector" -}}
breakerd/agent: {{ include "breakerd.name" . }}
{{- end }}

{{- define "breakerd.labels" -}}
app.kubernetes.io/name: breakerd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- with .Values.commonLabels }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}

{{- define "breakerd.podLabels" -}}
{{ merge (dict) (.Values.podLabels | default dict) (include "breakerd.labels" . | fromYaml) | toYaml }}
{{- end }}

{{/* The annotations of an object that the applications' pods need, and that therefore outlives the release. */}}
{{- define "breakerd.keep" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false,Delete=false
{{- end }}

{{/*
The listed namespaces, and those that still have a claim, as JSON. Pods may mount such a claim, so an upgrade that omits
its namespace must still check its directory and update its admission policy.
*/}}
{{- define "breakerd.applicationNamespaces" -}}
{{- $namespaces := .Values.applicationNamespaces | default list }}
{{- $prefix := printf "%s." (include "breakerd.globalName" .) }}
{{- if eq .Values.mode "daemonset" }}
  {{- range (lookup "v1" "PersistentVolume" "" "").items }}
    {{- if and (hasPrefix $prefix .metadata.name) .spec.claimRef }}
      {{- $claim := lookup "v1" "PersistentVolumeClaim" .spec.claimRef.namespace .spec.claimRef.name }}
      {{- if $claim }}{{ $namespaces = append $namespaces $claim.metadata.namespace }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- uniq $namespaces | toJson }}
{{- end }}

{{/* Empty for the namespace's default account. */}}
{{- define "breakerd.serviceAccount" -}}
{{- with .Values.serviceAccount }}
{{- if .name }}{{ .name }}{{ else if .create }}{{ include "breakerd.name" $ }}{{ end }}
{{- end }}
{{- end }}

{{- define "breakerd.metadata" -}}
name: {{ include "breakerd.name" . }}
namespace: {{ .Release.Namespace | quote }}
labels: {{- include "breakerd.labels" . | nindent 2 }}
{{- end }}

{{/* Takes a switch and the meaning of `auto`. The result is empty for false. */}}
{{- define "breakerd.enabled" -}}
{{ if kindIs "bool" (first .) | ternary (first .) (last .) }}true{{ end }}
{{- end }}

{{- define "breakerd.hasPodMonitor" -}}
{{- $isServed := .Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor" -}}
{{ include "breakerd.enabled" (list .Values.monitoring.podMonitor $isServed) }}
{{- end }}
