# The manual is agent/docs/kubernetes.md.

# For a parent chart: `condition: breakerd.enabled`.
enabled: true

# daemonset: one agent on each node. sidecar: one in each application pod of the release's namespace.
mode: daemonset

image:
  # Where you pushed the image that agent/packaging/release builds.
  repository: breakerd
  # Default: the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The agent's configuration, as a map or as text (--set-file config=breakerd.yaml). Agents reload it after an upgrade.
# The chart sets the node id, the socket, the listen addresses and the keyring, and adds its own seed.
# Helm reads a map as YAML 1.1, so quote words such as NO. It reads only gossip, http and socket of a text that way.
config:
# A Job checks the configuration before each installation, upgrade and rollback, and fails the release if it is invalid.
# Helm 3.18 and newer print the errors. The failed Job keeps its log for an hour.
# It runs before the release's other objects exist, so disable it if it needs a pull secret or an account among them.
configCheck:
  enabled: true
  # The check fails after this time, as when its image cannot be pulled.
  deadlineSeconds: 240

# A Secret with the entry `keyring`, from `breakerd keygen`. By default a hook generates one, once.
# Set it if you render the chart without a cluster, as `helm template` and Argo CD do: each run would make a new key.
keyringSecret: ""
# A Secret with the entry `token`, which allows changes through the dashboard and over TCP.
tokenSecret: ""

# text or json.
logFormat: text

# There is no CPU limit, because a throttled agent delays decisions. A sidecar's files count as its memory.
resources:
  requests: {cpu: 50m, memory: 32Mi}
  limits: {memory: 256Mi}

# For the agent's container, such as the CA file of a health check.
extraVolumes: []
extraVolumeMounts: []

# For all objects of the chart.
commonLabels: {}

# For the chart's own pods: the agents of the DaemonSet, and the check. Those under `daemonset` apply in addition.
podLabels: {}
podAnnotations: {}
nodeSelector: {}
affinity: {}
tolerations: []
podSecurityContext: {}
# The agent does not use the Kubernetes API, and gets no token.
serviceAccount:
  create: false
  # Default: the name of the release's objects with `create`, and the namespace's default account without.
  name: ""
  annotations: {}

# For the agent's container, in both modes. Each field replaces that of the default, which passes the Pod Security level
# `restricted` as user 65525. null removes a field.
securityContext: {}

sidecar:
  # Delays the application until the agent is ready, so that its first calls are guarded. Do not use it with Kubernetes
  # 1.35.0 to 1.35.3, which then do not restart a crashed application after a kubelet restart.
  startupProbe: false
  # Restarts an agent that hangs. The pod is not ready until the new one runs.
  livenessProbe: true

# The namespaces whose pods may use the DaemonSet. They must exist. Each gets a claim on the socket's directory, which
# stays until you delete it.
applicationNamespaces: []

daemonset:
  # Directories on the node. A second release on the same nodes needs other ones. Before you change
  # socketDirectory, remove each namespace's claim, volume and admission policy, as the manual describes.
  socketDirectory: /run/breakerd
  stateDirectory: /var/lib/breakerd
  # An existing PriorityClass. By default the chart creates one with the value below.
  priorityClassName: ""
  priority: 1000000
  # Calls on a node are unguarded while its agent is replaced. A number, a percentage, or auto: one more than the agents
  # that are unavailable at the upgrade, and at least 2.
  maxUnavailable: auto
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: [{operator: Exists}]
  podAnnotations: {}

networkPolicy:
  # true, false or auto, which is true for the DaemonSet only. A policy for sidecars isolates the application's pods, so
  # enable it only where other policies admit their traffic.
  enabled: auto
  # Who may read metrics, the dashboard and the API. `kubectl port-forward` needs no entry.
  httpFrom:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
  # Agents outside this release, in the same format. To join two releases into one cluster, give them the same keyring,
  # and name each other here and in config.gossip.seeds.
  gossipPeers: []
  # Limits outgoing traffic to gossip, DNS and `extraEgress`, which must then cover the targets of health checks.
  restrictEgress: false
  extraEgress: []

monitoring:
  # Resources of the Prometheus Operator: true, false or auto, which is true if the cluster has their definitions.
  # Without a PodMonitor, the Service gets prometheus.io annotations.
  podMonitor: auto
  rules: auto
  # The labels by which your Prometheus selects them.
  labels: {}
  interval: 30s
  # Your copy of runbooks.md, for the links in alerts.
  runbookUrl: ""
  # A ConfigMap with the label grafana_dashboard, for Grafana's sidecar.
  grafanaDashboard: true
