# See docs/guides/kubernetes.md. Required: image.repository, shards and shardAccount.passwordSecret.

image:
  # Where you pushed the result of `make image`.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The primaries of the shards. The chart runs no database servers.
shards: []
#  - {name: s1, host: db1.example.com}
#  - {name: s2, host: db2.example.com, port: 3307}

# The management account, the same on all servers.
shardAccount:
  user: shardwright_manager
  # Secret with the key `password`.
  passwordSecret: ""
  # Secret with the key `ca.crt`, the CA of the servers' certificates. Without it, connections to the shards
  # are not encrypted.
  caSecret: ""

# Secret with the keys `cluster.token` and `admin.token`. Default: generated once.
tokenSecret: ""

# Validity of generated certificates. Their CA is valid for 20 years.
certificateDays: 825

# Part of the metadata nodes' addresses, so it cannot change after the installation.
clusterDomain: cluster.local

proxy:
  # Worker threads per pod. Keep resources.requests.cpu in step.
  workers: 2
  resources:
    requests: {cpu: "2", memory: 1Gi}
    limits: {memory: 2Gi}
  autoscaling:
    enabled: true
    minReplicas: 2
    maxReplicas: 6
    # Percent of resources.requests.cpu.
    targetCPUUtilization: 60
  # Used only without autoscaling.
  replicas: 2
  # Storage for the statement history that the dashboard shows, and for the audit log.
  persistence:
    # true: a StatefulSet with a volume per proxy. false: a Deployment, whose pods lose their history when they
    # are replaced.
    enabled: false
    # Per proxy, in Mi, Gi or Ti. The history uses at most half. While persistence is enabled, neither this nor
    # storageClass can change.
    size: 2Gi
    # Default: the cluster's default StorageClass.
    storageClass: ""
  # The Service for MySQL clients.
  service:
    type: ClusterIP
    port: 3306
    annotations: {}
    loadBalancerSourceRanges: []
  # DNS names under which clients or browsers reach the proxies, besides those of the Services.
  hosts: []
  # Secret with `tls.crt`, `tls.key` and `ca.crt`, valid for `localhost` and the Services. Default: generated.
  tlsSecret: ""
  # A terminating pod accepts clients for this long, until it has been removed from all load balancers.
  shutdownDelaySeconds: 10
  # It then waits this long for open transactions.
  shutdownTimeoutSeconds: 60
  # Sections and keys of the configuration file (docs/reference/configuration.md). They override the chart's.
  config: {}
  #  proxy: {require_tls: false}
  #  alerts: {webhook: "http://alerts.example.com/hook"}
  serviceAccountName: ""
  # For example, credentials or a volume for backups.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}
  # Default: spread over zones and nodes where possible.
  topologySpreadConstraints: []

meta:
  # 3 tolerates the loss of one node, 5 of two.
  replicas: 3
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 1Gi}
  # Cannot change after the installation.
  storage:
    size: 2Gi
    # Default: the cluster's default StorageClass.
    className: ""
  # Secret with `tls.crt`, `tls.key` and `ca.crt`, valid for all names under the headless Service.
  # Default: generated.
  tlsSecret: ""
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  affinity: {}
  # Default: spread over zones and nodes where possible.
  topologySpreadConstraints: []

# These need the Prometheus Operator.
monitoring:
  serviceMonitor: false
  # Most rules cover all releases that a Prometheus scrapes, so enable them in only one.
  rules: false
  interval: 15s
  # Labels by which your Prometheus selects ServiceMonitors and PrometheusRules.
  labels: {}

# Meets the restricted Pod Security Standard. Secrets are readable only through fsGroup.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
