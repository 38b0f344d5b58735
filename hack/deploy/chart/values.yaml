# The number of nodes. Pod NAME-0 is node1, NAME-1 is node2, and so on.
replicas: 3

image:
  repository: headroom
  # Empty means the chart's appVersion. Quote a tag such as 1.0 or 0123, which YAML would change.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Headroom namespaces by name, with the keys of the node's configuration file. A namespace with a
# device-size keeps its records in the file /data/NAME.dev; one without keeps them in memory
# and in a log in /data.
namespaces:
  default:
    replication-factor: 2
    device-size: 8GiB

# Further top-level keys of the node's configuration file, such as migrate-fill-delay.
config: {}

# Serves Redis clients at the Service NAME-redis. Set redis-cluster, redis-multi and
# redis-namespace in config.
redis:
  enabled: false
  port: 6379
  # Without TLS, passwords and records cross the network unencrypted.
  tls: true
  # Required: a Secret whose key `users` has NAME:PASSWORD lines. `headroom-node reload --all` applies changes.
  usersSecret: ""

# Each node's volume. It must hold the devices and logs of all namespaces, and the index that a
# stopping node saves: up to three quarters of limits.memory. To change it after the
# installation, follow the steps that `helm upgrade` prints.
persistence:
  size: 10Gi
  # Empty means the default storage class.
  storageClass: ""

# Further volumes of each node, such as local flash. Each is the raw block device /devices/NAME, or
# with `volumeMode: Filesystem` a directory there. A namespace lists them under its key device:
#   devices: {nvme0: {size: 1700Gi, storageClass: local-nvme}}
#   namespaces: {default: {device: [/devices/nvme0], device-size: null}}
# An encrypted or reused volume also needs `claim-devices: true` in that namespace.
devices: {}

# The node derives its memory-limit from limits.memory.
resources:
  requests: {cpu: 250m}
  limits: {memory: 2Gi}

# Values of the label topology.kubernetes.io/zone. Each zone is a rack, so the replicas of a
# record are in different zones. Add new zones at the end. This creates a ClusterRole that
# allows the pods to read the machines' labels.
zones: []

# required gives each node a machine of its own, and leaves pods Pending if there are too few. With
# preferred, nodes may share a machine, whose loss can then take all replicas of a record.
antiAffinity: required
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# How long a deleted pod waits until the cluster can spare it, for example while the other nodes
# restore the replicas of a dead pod.
recoverySeconds: 3600
# How long the pod may then take to hand its partitions over. If all namespaces are on devices
# and none states `consistency: strong`, this replaces config.drain-timeout.
handoverSeconds: 120
# How long the node may take to respond to its first probe.
startupSeconds: 600

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

# A Secret with the files of `headroom-node certs init`: ca.crt, ca.key and secret. Empty means
# that the chart creates one, which needs `helm install`: `helm template` creates another each time.
existingCASecret: ""

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# Installs the alert rules for the Prometheus Operator. They cover all clusters, so enable them in one release.
prometheusRule:
  enabled: false
  labels: {}
