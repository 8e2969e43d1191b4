{{- /*
A hook creates the Secret once, so it is in no revision: a rollback cannot restore a key, and an uninstall leaves it to
the sidecars that mount it.
*/}}
{{- if and (include "breakerd.isOn" .) (not .Values.keyringSecret) }}
{{- if not (lookup "v1" "Secret" .Release.Namespace (include "breakerd.name" .)) }}
apiVersion: v1
kind: Secret
metadata: {{- include "breakerd.metadata" . | nindent 2 }}
  annotations: {{- include "breakerd.keep" . | nindent 4 }}
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "1"
data:
  keyring: {{ printf "%s %s\n" (randBytes 16 | sha256sum | trunc 8) (randBytes 32) | b64enc | quote }}
{{- end }}
{{- end }}
