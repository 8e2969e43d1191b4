{{/* The agent's configuration: the user's, with the settings that the chart relies on. */}}
{{- define "breakerd.config" -}}
{{- $config := .Values.config | default dict | deepCopy }}
{{- if kindIs "string" $config }}
  {{- $config = fromYaml $config | default dict }}
  {{- with $config.Error }}{{ fail (printf "config: %s" .) }}{{ end }}
{{- end }}
{{- range $section := list "gossip" "http" }}
  {{- if not (hasKey $config $section) }}{{ $_ := set $config $section dict }}{{ end }}
  {{- if not (kindIs "map" (get $config $section)) }}{{ fail (printf "config.%s must be a map" $section) }}{{ end }}
{{- end }}
{{- /* The volume decides who reaches the socket, so applications need no particular user or group. */}}
{{- $_ := set $config "socket" (dict "mode" "0666" "trust_other_containers" false) }}
{{- $seed := printf "%s.%s.svc:7373" (include "breakerd.name" .) .Release.Namespace }}
{{- $_ = set $config.gossip "seeds" (prepend ($config.gossip.seeds | default list) $seed | uniq) }}
{{- $_ = set $config.gossip "keyring" "/etc/breakerd/secrets/keyring" }}
{{- $_ = unset $config.gossip "listen" }}
{{- $_ = unset $config.gossip "advertise" }}
{{- /* Probes and Prometheus connect to the pod's address, and `kubectl port-forward` to loopback. */}}
{{- $_ = set $config.http "listen" "[::]:7374" }}
{{- if .Values.tokenSecret }}{{ $_ = set $config.http "token_file" "/etc/breakerd/secrets/token" }}{{ end }}
{{- if kindIs "string" .Values.config }}
  {{- include "breakerd.splice" (dict "text" .Values.config "merged" $config) }}
{{- else }}
  {{- toYaml $config }}
{{- end }}
{{- end }}

{{/*
Replaces the chart's sections in the user's text, and keeps the rest as written. Helm's parser would turn NO into false,
and round large integers.
*/}}
{{- define "breakerd.splice" -}}
{{- $section := `(?m)^["']?(gossip|http|socket)["']? *:.*\n(([ \t\r#}].*)?\n)*` }}
{{- $kept := regexReplaceAll $section (print (trimPrefix "\ufeff" .text) "\n") "" | trimSuffix "\n" }}
{{- $spliced := print "# The chart sets gossip, http and socket.\n" (trimSuffix "\n" $kept) "\n" (pick .merged "gossip" "http" "socket" | toYaml) }}
{{- if ne (fromYaml $spliced | toJson) (toJson .merged) }}
  {{- fail "config: write one YAML document, with each top-level key at the start of a line" }}
{{- end }}
{{- $spliced }}
{{- end }}

{{/* A pod annotation that changes with the settings that a reload cannot apply. */}}
{{- define "breakerd.restartChecksum" -}}
{{- $config := include "breakerd.config" . | fromYaml -}}
breakerd/settings: {{ pick $config "node" "socket" "http" "proxies" "gossip" "fleet" | toJson | sha256sum | quote }}
{{- end }}

{{- define "breakerd.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* The security context of the agent's container. The user's fields replace the defaults, and null removes one. */}}
{{- define "breakerd.securityContext" -}}
{{- $isSidecar := eq .Values.mode "sidecar" }}
{{- /* Without an fsGroup, which is the application's to choose, a sidecar's keyring belongs to group 0. */}}
{{- $context := dict
  "runAsNonRoot" true "runAsUser" 65525 "runAsGroup" ($isSidecar | ternary 0 65525)
  "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true
  "capabilities" (dict "drop" (list "ALL")) "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- /* Kubernetes would prefer the container's defaults to the user's values for the pod. */}}
{{- $ofPod := pick (.Values.podSecurityContext | default dict) "runAsNonRoot" "runAsUser" "runAsGroup" "seccompProfile" }}
{{- range list $ofPod .Values.securityContext }}
  {{- range $field, $value := . }}
    {{- $_ := set $context $field $value }}
    {{- if kindIs "invalid" $value }}{{ $_ = unset $context $field }}{{ end }}
  {{- end }}
{{- end }}
{{- toYaml $context }}
{{- end }}

{{/* The agent's container, in both modes. */}}
{{- define "breakerd.container" -}}
{{- $isSidecar := eq .Values.mode "sidecar" -}}
name: breakerd
{{ include "breakerd.image" . }}
args: [--watch-config]
env:
  - name: POD_IP
    valueFrom: {fieldRef: {fieldPath: status.podIP}}
  - name: BREAKERD_NODE_ID
    valueFrom: {fieldRef: {fieldPath: {{ $isSidecar | ternary "metadata.name" "spec.nodeName" }}}}
  {{- if $isSidecar }}
  - name: BREAKERD_NAMESPACE
    valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
  {{- /* A sidecar that exits takes its pod out of service. An older image ignores these variables, but not a flag. */}}
  - {name: BREAKERD_TOLERATE_INVALID_CONFIG, value: "true"}
  - {name: BREAKERD_HTTP_LISTEN, value: "[::]:7374"}
  {{- end }}
  - {name: BREAKERD_CONFIG, value: /etc/breakerd/config/breakerd.yaml}
  - {name: BREAKERD_GOSSIP_LISTEN, value: "$(POD_IP):7373"}
  - {name: BREAKERD_LOG_FORMAT, value: {{ .Values.logFormat }}}
ports:
  - {name: breakerd-gossip, containerPort: 7373, protocol: UDP}
  - {name: breakerd-http, containerPort: 7374}
{{- if or (not $isSidecar) .Values.sidecar.startupProbe }}
startupProbe:
  httpGet: {path: /-/ready, port: 7374}
  periodSeconds: 1
  failureThreshold: 60
{{- end }}
{{- if or (not $isSidecar) .Values.sidecar.livenessProbe }}
livenessProbe:
  httpGet: {path: /-/healthy, port: 7374}
  timeoutSeconds: 5
{{- end }}
{{- if $isSidecar }}
{{- /* It has no readiness probe, because a slow agent must not take the application out of service. */}}
restartPolicy: Always
{{- else }}
readinessProbe:
  httpGet: {path: /-/ready, port: 7374}
  timeoutSeconds: 5
{{- end }}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext: {{- include "breakerd.securityContext" . | nindent 2 }}
volumeMounts:
  - {name: breakerd, mountPath: /run/breakerd}
  - {name: breakerd-state, mountPath: /var/lib/breakerd}
  {{- /* With subPath, Kubernetes would not update the files. */}}
  - {name: breakerd-config, mountPath: /etc/breakerd/config, readOnly: true}
  - {name: breakerd-secrets, mountPath: /etc/breakerd/secrets, readOnly: true}
  {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{/* The volumes that the agent only reads. */}}
{{- define "breakerd.configVolumes" -}}
- name: breakerd-config
  configMap: {name: {{ include "breakerd.name" . }}}
- name: breakerd-secrets
  projected:
    defaultMode: 288 # 0440
    sources:
      - secret:
          name: {{ .Values.keyringSecret | default (include "breakerd.name" .) | quote }}
          items: [{key: keyring, path: keyring}]
      {{- with .Values.tokenSecret }}
      - secret:
          name: {{ quote . }}
          items: [{key: token, path: token}]
      {{- end }}
{{- with .Values.extraVolumes }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}
