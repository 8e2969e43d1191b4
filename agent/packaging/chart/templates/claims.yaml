{{- /*
Pod Security forbids a hostPath volume in an application's pod, but allows a claim. The volume behind it has no node
affinity, so each pod gets the directory of its own node.

Each namespace has its own admission policy, so that no later list of namespaces leaves a claim without one.
*/}}
{{- if include "breakerd.isOn" . }}
{{- if and .Values.applicationNamespaces (eq .Values.mode "sidecar") }}
{{- fail "applicationNamespaces is for the DaemonSet; install sidecars in the application's own namespace" }}
{{- end }}
{{- $claim := include "breakerd.name" . }}
{{- range include "breakerd.applicationNamespaces" . | fromJsonArray }}
{{- $name := printf "%s.%s" (include "breakerd.globalName" $) . }}
{{- $directory := $.Values.daemonset.socketDirectory }}
{{- $existing := lookup "v1" "PersistentVolume" "" $name | dig "spec" "hostPath" "path" $directory }}
{{- if ne $existing $directory }}
{{- fail (printf "daemonset.socketDirectory is %s, but pods in %s mount %s; set it to that, or remove the PersistentVolume %s and its claim" $directory . $existing $name) }}
{{- end }}
---
apiVersion: v1
kind: PersistentVolume
metadata:
  name: {{ $name }}
  labels: {{- include "breakerd.labels" $ | nindent 4 }}
  annotations: {{- include "breakerd.keep" $ | nindent 4 }}
spec:
  accessModes: [ReadOnlyMany]
  capacity: {storage: 1Mi}
  persistentVolumeReclaimPolicy: Retain
  claimRef: {namespace: {{ quote . }}, name: {{ $claim }}}
  # An application can start before its node's agent.
  hostPath: {path: {{ quote $directory }}, type: DirectoryOrCreate}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  namespace: {{ quote . }}
  labels: {{- include "breakerd.labels" $ | nindent 4 }}
  annotations: {{- include "breakerd.keep" $ | nindent 4 }}
spec:
  accessModes: [ReadOnlyMany]
  resources: {requests: {storage: 1Mi}}
  storageClassName: ""
  volumeName: {{ $name }}
---
# Kubernetes does not enforce ReadOnlyMany. With write access, a pod could replace the socket of its whole node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "breakerd.labels" $ | nindent 4 }}
  annotations: {{- include "breakerd.keep" $ | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote . }}}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
  validations:
    - expression: >-
        !has(object.spec.volumes) || object.spec.volumes.all(volume,
        !has(volume.persistentVolumeClaim) || volume.persistentVolumeClaim.claimName != '{{ $claim }}' ||
        (has(volume.persistentVolumeClaim.readOnly) && volume.persistentVolumeClaim.readOnly))
      message: "the claim {{ $claim }} needs persistentVolumeClaim.readOnly: true"
    # A generic ephemeral volume uses the claim POD-VOLUME, and cannot be read-only.
    - expression: >-
        !has(object.spec.volumes) || object.spec.volumes.all(volume,
        !has(volume.ephemeral) || object.metadata.name + '-' + volume.name != '{{ $claim }}')
      message: "the claim {{ $claim }} cannot be an ephemeral volume"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "breakerd.labels" $ | nindent 4 }}
  annotations: {{- include "breakerd.keep" $ | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
{{- end }}
