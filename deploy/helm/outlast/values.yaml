# At least three. Decommission the last node before you lower it.
replicas: 3

# No image is published. Build deploy/docker/Dockerfile and push it to your registry.
image:
  repository: outlast
  tag: "" # defaults to the chart's appVersion. Quote it, or YAML reads 1.0 as 1
  pullPolicy: IfNotPresent
  pullSecrets: []

bootstrap:
  # A Secret whose key `secret` has at least 32 random characters. If empty, `helm install` generates one.
  existingSecret: ""
  # Create the cluster with a Job, but only once: it leaves the ConfigMap NAME-created, which outlives the release.
  create: true

# TLS and authentication for clients. Traffic between nodes is always encrypted.
tls:
  # If false, anything that can reach a pod has full access.
  enabled: true
  # A kubernetes.io/tls Secret, for example from cert-manager. If empty, `helm install` generates a certificate.
  existingSecret: ""

# The Service for clients and workers.
service:
  type: ClusterIP
  annotations: {}
  loadBalancerClass: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""
  # More DNS names that clients use. The generated certificate includes them.
  hosts: []

# A host creates an Ingress. Its annotations must make the controller use TLS to the pods.
ingress:
  http: # the API and the explorer
    host: ""
    className: ""
    annotations: {}
    tlsSecret: "" # defaults to the servers' certificate
  grpc: # workers and clients
    host: ""
    className: ""
    annotations: {}
    tlsSecret: ""

backup:
  # s3://BUCKET/PREFIX, az://CONTAINER/PREFIX or gs://BUCKET/PREFIX. It becomes the default for all task hubs, unless
  # the cluster already has one.
  url: ""
  keepDays: 7
  # A Secret with AWS_*, AZURE_* or GOOGLE_* variables. Not needed with workload identity.
  existingSecret: ""
  # A Secret whose key `keys` holds the encryption keys. A bucket needs it, unless allowUnencrypted is true.
  encryptionSecret: ""
  allowUnencrypted: false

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
  # With TLS: a Secret whose key `token` holds the token of a monitor credential. The TLS Secret must have `ca.crt`.
  tokenSecret: ""

# RollingUpdate installs a ValidatingAdmissionPolicy, which needs cluster-wide permission. With OnDelete, or before
# Kubernetes 1.30, you delete the pods yourself.
updateStrategy: RollingUpdate
# How long an updated pod must be ready before the next one stops.
minReadySeconds: 30

# A deleted pod keeps running until `outlast upgrade next --node` lets it stop, however long that takes.
stop:
  allowDowntime: false # do not wait for hubs and services that have no redundancy
  eraseVolatile: false # do not wait for volatile hubs that the stop would erase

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
