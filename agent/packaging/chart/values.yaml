# The manual is agent/docs/kubernetes.md.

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
config:

# A Secret with the entry `keyring`, from `breakerd keygen`. By default the chart generates one and keeps it.
# Set it if you render the chart without a cluster, as `helm template` and Argo CD do: each run would make a new key.
keyringSecret: ""
# A Secret with the entry `token`, which allows changes through the dashboard and over TCP.
tokenSecret: ""

# text or json.
logFormat: text

# There is no CPU limit, because a throttled agent delays decisions.
resources:
  requests: {cpu: 50m, memory: 32Mi}
  limits: {memory: 256Mi}

# For the agent's container, such as the CA file of a health check.
extraVolumes: []
extraVolumeMounts: []

# The namespaces whose pods may use the DaemonSet. They must exist. Each gets a claim on the socket's directory.
applicationNamespaces: []

daemonset:
  # Directories on the node. A second release on the same nodes needs other ones.
  socketDirectory: /run/breakerd
  stateDirectory: /var/lib/breakerd
  # An existing PriorityClass. By default the chart creates one with the value below.
  priorityClassName: ""
  priority: 1000000
  # Calls on a node are unguarded while its agent is replaced.
  maxUnavailable: 1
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
  # Agents outside this release, in the same format.
  gossipPeers: []
  # Limits outgoing traffic to gossip, DNS and `extraEgress`, which must then cover the targets of health checks.
  restrictEgress: false
  extraEgress: []

monitoring:
  # Resources of the Prometheus Operator: true, false or auto, which is true if the cluster has their definitions.
  podMonitor: auto
  rules: auto
  # The labels by which your Prometheus selects them.
  labels: {}
  interval: 30s
  # Your copy of runbooks.md, for the links in alerts.
  runbookUrl: ""
  # A ConfigMap with the label grafana_dashboard, for Grafana's sidecar.
  grafanaDashboard: true
