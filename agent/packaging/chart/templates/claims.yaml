{{- /*
Pod Security forbids a hostPath volume in an application's pod, but allows a claim. The volume behind it has no node
affinity, so each pod gets the directory of its own node.
*/}}
{{- if .Values.applicationNamespaces }}
{{- if eq .Values.mode "sidecar" }}
{{- fail "applicationNamespaces is for the DaemonSet; install sidecars in the application's own namespace" }}
{{- end }}
{{- $claim := include "breakerd.name" . }}
{{- $global := include "breakerd.globalName" . }}
{{- range .Values.applicationNamespaces }}
apiVersion: v1
kind: PersistentVolume
metadata:
  name: {{ $global }}.{{ . }}
  labels: {{- include "breakerd.labels" $ | nindent 4 }}
spec:
  accessModes: [ReadOnlyMany]
  capacity: {storage: 1Mi}
  persistentVolumeReclaimPolicy: Retain
  claimRef: {namespace: {{ quote . }}, name: {{ $claim }}}
  # An application can start before its node's agent.
  hostPath: {path: {{ quote $.Values.daemonset.socketDirectory }}, type: DirectoryOrCreate}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  namespace: {{ quote . }}
  labels: {{- include "breakerd.labels" $ | nindent 4 }}
spec:
  accessModes: [ReadOnlyMany]
  resources: {requests: {storage: 1Mi}}
  storageClassName: ""
  volumeName: {{ $global }}.{{ . }}
---
{{- end }}
# Kubernetes does not enforce ReadOnlyMany. With write access, a pod could replace the socket of its whole node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $global }}
  labels: {{- include "breakerd.labels" . | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector:
      matchExpressions:
        - {key: kubernetes.io/metadata.name, operator: In, values: {{ toJson .Values.applicationNamespaces }}}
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
  name: {{ $global }}
  labels: {{- include "breakerd.labels" . | nindent 4 }}
spec:
  policyName: {{ $global }}
  validationActions: [Deny]
{{- end }}
