# One agent on each node. They find each other by the headless service; the keyring is a secret:
#   breakerd keygen > keyring && kubectl create secret generic breakerd --from-file=keyring
# An application's pod mounts the node's /run/breakerd, as the volume `socket` below does, and sets
# `supplementalGroups: [65525]`. It must mount the directory, because a restart replaces the socket in it.
# The namespace must allow hostPath volumes. 65525 is the image's user and group; no account on a node may have that id.
apiVersion: v1
kind: Service
metadata:
  name: breakerd
  labels: {app: breakerd}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: breakerd}
  ports:
    - {name: gossip, port: 7373, protocol: UDP}
    - {name: http, port: 7374}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: breakerd
data:
  breakerd.yaml: |
    gossip:
      keyring: /etc/breakerd/secret/keyring
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: breakerd
  labels: {app: breakerd}
spec:
  selector:
    matchLabels: {app: breakerd}
  template:
    metadata:
      labels: {app: breakerd}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7374"}
    spec:
      terminationGracePeriodSeconds: 10
      automountServiceAccountToken: false
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{operator: Exists}]
      securityContext:
        runAsUser: 65525
        runAsGroup: 65525
        runAsNonRoot: true
        fsGroup: 65525
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # A new directory on the node belongs to root, and an old one may hold files of another user.
        - name: directories
          image: breakerd:0.1.0
          command: ["chown", "--recursive", "--no-dereference", "65525:65525", "/run/breakerd", "/var/lib/breakerd"]
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 128Mi}
          securityContext:
            runAsUser: 0
            runAsNonRoot: false
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN, DAC_OVERRIDE]}
          volumeMounts:
            - {name: socket, mountPath: /run/breakerd}
            - {name: state, mountPath: /var/lib/breakerd}
      containers:
        - name: breakerd
          image: breakerd:0.1.0
          args: ["--config", "/etc/breakerd/breakerd.yaml", "--watch-config", "--seed", "breakerd:7373"]
          env:
            - name: ADDRESS
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: BREAKERD_NODE_ID
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - {name: BREAKERD_GOSSIP_LISTEN, value: "$(ADDRESS):7373"}
            - {name: BREAKERD_HTTP_LISTEN, value: "$(ADDRESS):7374"}
          ports:
            - {name: gossip, containerPort: 7373, protocol: UDP}
            - {name: http, containerPort: 7374}
          readinessProbe:
            httpGet: {path: /-/ready, port: http}
          livenessProbe:
            httpGet: {path: /-/healthy, port: http}
            periodSeconds: 10
            timeoutSeconds: 2
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: socket, mountPath: /run/breakerd}
            - {name: state, mountPath: /var/lib/breakerd}
            # With subPath, Kubernetes would not update the file.
            - {name: config, mountPath: /etc/breakerd}
            - {name: keyring, mountPath: /etc/breakerd/secret}
      volumes:
        - name: socket
          hostPath: {path: /run/breakerd, type: DirectoryOrCreate}
        - name: state
          hostPath: {path: /var/lib/breakerd, type: DirectoryOrCreate}
        - name: config
          configMap: {name: breakerd}
        - name: keyring
          secret: {secretName: breakerd, defaultMode: 0440}
