# With existing-secrets-values.yaml, covers the template branches that the defaults do not take.
replicas: 5
tls: { enabled: false }
spread: { requireHosts: false, requireZones: false }
podMonitor: { enabled: true, labels: { release: prometheus } }
tracing: { endpoint: "http://collector.example:4318" }
settings:
  hubs.retention: ["*=30d"]
  events.keep: 1000000
