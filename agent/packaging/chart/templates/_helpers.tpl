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
