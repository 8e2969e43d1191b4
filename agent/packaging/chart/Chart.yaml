apiVersion: v2
name: breakerd
description: A circuit breaker that all hosts share, as a DaemonSet or a native sidecar
type: application
version: 0.2.5
appVersion: 0.2.5
# For ValidatingAdmissionPolicy and native sidecars.
kubeVersion: ">=1.30.0-0"
