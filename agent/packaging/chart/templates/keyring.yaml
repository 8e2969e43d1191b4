{{- if not .Values.keyringSecret }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace (include "breakerd.name" .) }}
{{- $generated := printf "%s %s\n" (randBytes 16 | sha256sum | trunc 8) (randBytes 32) | b64enc }}
apiVersion: v1
kind: Secret
metadata: {{- include "breakerd.metadata" . | nindent 2 }}
  annotations:
    # Sidecars outlive the release, and must recognize those of a new installation.
    helm.sh/resource-policy: keep
data:
  keyring: {{ dig "data" "keyring" $generated $existing | quote }}
{{- end }}
