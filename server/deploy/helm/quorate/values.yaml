# The guide is docs/operations/kubernetes.md.

image:
  # Required. Build server/deploy/Dockerfile, and push the image to your registry.
  repository: ""
  # Default: the chart's appVersion. To pin a digest, use TAG@sha256:DIGEST.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# 1, 3, 5 or 7. Change it with `helm upgrade`, which removes the surplus members before their pods.
replicas: 3

storage:
  # Kubernetes does not allow an upgrade to change these.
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
  # s3://bucket/prefix, with the URL parameters of --backup-location.
  location: ""
  # Instead of S3: a PersistentVolumeClaim that all pods can mount (ReadWriteMany). It is mounted at /backups.
  existingClaim: ""
  # A Secret with variables such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # Default: every hour, and the last 72.
  interval: ""
  maxBackups: 0

restore:
  # An S3 object or prefix, or a path in /backups. While it is set, a Job restores the first volume and no member runs.
  from: ""

console:
  # Serves the web console on port 2390 of each pod's loopback address, for `kubectl port-forward`.
  enabled: false

dns:
  # Serves the service registry over DNS on port 53 of the Service. DNS has no authentication.
  enabled: false

xds:
  # Serves the service registry over xDS on port 8502 of the Service, without TLS or authentication.
  enabled: false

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

resources:
  requests: { cpu: 250m, memory: 512Mi }

# An existing ServiceAccount, such as one with an IAM role for S3.
serviceAccountName: ""
priorityClassName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
# The image's user. On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
