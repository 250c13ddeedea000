# The guide is docs/operations/kubernetes.md.

# For `condition: quorate.enabled` in a parent chart.
enabled: true

# The objects are named RELEASE-quorate, or RELEASE-ALIAS. Another name is another cluster, with new volumes.
nameOverride: ""
fullnameOverride: ""

image:
  # Required. Build server/deploy/Dockerfile, and push the image to your registry.
  repository: ""
  # Default: the chart's appVersion. To pin a digest, use TAG@sha256:DIGEST.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# 1, 3, 5 or 7. Surplus members leave the cluster before their pods stop.
replicas: 3

# With OnDelete, an upgrade restarts no member, and you delete the pods in an order that keeps the quorum.
updateStrategy: RollingUpdate

storage:
  # An upgrade alone cannot change these; see "Growing the volumes" in the guide.
  size: 8Gi
  # Default: the default StorageClass.
  className: ""

tls:
  # A Secret with the four files of `quorate cert create-ca`. Default: the chart creates the CAs once.
  # Required with tools that only render the chart, such as Argo CD.
  existingSecret: ""
  # Further names or addresses by which clients reach the cluster, such as that of a load balancer.
  extraHosts: []

backup:
  # s3://bucket/prefix, with the URL parameters of --backup-location, or none for no backups.
  # Default: each member keeps backups on its own volume, and they are lost with it.
  location: ""
  # Instead of S3: a PersistentVolumeClaim that all pods can mount (ReadWriteMany). It is mounted at /backups.
  existingClaim: ""
  # A Secret with variables such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # Default: every hour, and the last 72. On the members' own volumes: every 12 hours, and the last 5.
  interval: ""
  maxBackups: 0

restore:
  # An S3 object or prefix, or a path in /backups. It is restored only if all pods have empty volumes.
  from: ""

console:
  # Serves the web console on port 2390 of each pod's loopback address, for `kubectl port-forward`.
  enabled: false

dns:
  # Serves the service registry over DNS on port 53 of the Service NAME-discovery. DNS has no authentication.
  enabled: false

xds:
  # Serves the service registry over xDS on port 8502 of the Service NAME-discovery, without TLS or authentication.
  enabled: false

# The pods that serve DNS and xDS.
discovery:
  replicas: 2
  # Further flags of `quorate registry serve`, such as --domain=example.internal.
  extraArgs: []
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 512Mi }
  affinity: {}
  service:
    type: ClusterIP
    annotations: {}
    clusterIP: ""
    ipFamilyPolicy: ""
    loadBalancerSourceRanges: []

# The Service for clients. Add the name of a load balancer to tls.extraHosts.
service:
  type: ClusterIP
  port: 2379
  annotations: {}
  clusterIP: ""
  ipFamilyPolicy: ""
  loadBalancerSourceRanges: []

networkPolicy:
  # Admits only members to the peer port. Egress is not restricted.
  enabled: false
  # The `from` lists for the client port, for DNS and xDS, and for the metrics. An empty list admits every source.
  clientFrom: []
  discoveryFrom: []
  metricsFrom: []

podDisruptionBudget:
  # With IfHealthyBudget, a pod that is not ready can block the drain of its node.
  unhealthyPodEvictionPolicy: AlwaysAllow

monitoring:
  # These two need the Prometheus Operator. The rules cover all releases, so enable them for only one.
  podMonitor: false
  rules: false
  # A ConfigMap with the label grafana_dashboard.
  dashboard: false
  # Labels by which your Prometheus selects monitors and rules.
  labels: {}

# Further server flags, such as --quota-backend-bytes=4294967296.
extraArgs: []
# Further variables, volumes and mounts of the members, such as HTTPS_PROXY, or AWS_CA_BUNDLE and its file.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# A member's memory budget is three quarters of its limit.
resources:
  requests: { cpu: 250m, memory: 1Gi }
  limits: { memory: 1Gi }
affinity: {}

# An existing ServiceAccount for the members, such as one with an IAM role for S3. Default: the chart creates one.
serviceAccountName: ""

# The remaining values also apply to the discovery pods.
# A constraint without a labelSelector gets that of its pods. DoNotSchedule makes it a requirement.
topologySpreadConstraints:
  - { topologyKey: kubernetes.io/hostname, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway }
  - { topologyKey: topology.kubernetes.io/zone, maxSkew: 1, whenUnsatisfiable: ScheduleAnyway }
priorityClassName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
# The image's user. On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
