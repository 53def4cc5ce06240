# At least three. Decommission the last node before you lower it.
replicas: 3

# No image is published. Build deploy/docker/Dockerfile and push it to your registry.
image:
  repository: outlast
  tag: "" # defaults to the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: []

bootstrap:
  # A Secret whose key `secret` has at least 32 random characters. If empty, one is generated.
  existingSecret: ""
  # Set to false once the cluster exists, so that pods wait if all volumes are missing.
  create: true

# TLS and authentication for clients. Traffic between nodes is always encrypted.
tls:
  # If false, anything that can reach a pod has full access.
  enabled: true
  # A kubernetes.io/tls Secret, for example from cert-manager. If empty, a certificate for the Service is generated.
  existingSecret: ""

backup:
  # s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX. It becomes the default for all task hubs, unless
  # the cluster already has one.
  url: ""
  keepDays: 7
  # A Secret with AWS_*, AZURE_* or GOOGLE_* variables. Not needed with workload identity.
  existingSecret: ""

tracing:
  endpoint: "" # such as http://collector:4318
  protocol: http/protobuf

# Any other settings, by dotted key, such as `hubs.retention: ["*=30d"]`. They override the chart's.
settings: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

persistence:
  size: 20Gi
  storageClass: ""

resources:
  requests:
    cpu: "1"
    memory: 2Gi

# Set both to false on a one-machine test cluster.
spread:
  requireHosts: true # at most one pod per Kubernetes node
  requireZones: true # spread evenly over zones; nodes without a zone label are not used

# For the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}
  # With TLS: a Secret whose key `token` holds the token of a viewer credential. The TLS Secret must have `ca.crt`.
  tokenSecret: ""

# With OnDelete you restart pods yourself, when `outlast upgrade next` allows it.
updateStrategy: RollingUpdate

# Run idle pods instead of servers, for offline commands such as `outlast cluster recover`.
maintenance: false

clusterDomain: cluster.local
serviceAccountAnnotations: {}
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  # Otherwise every mount makes the private keys group-readable.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
