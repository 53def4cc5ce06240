bootstrap: { existingSecret: my-bootstrap, create: false }
tls: { existingSecret: my-tls }
backup: { url: "s3://backups/outlast", existingSecret: my-bucket, encryptionSecret: my-keys }
podMonitor: { enabled: true, tokenSecret: my-monitor }
persistence: { storageClass: ssd }
maintenance: true
podLabels: { team: shop }
podAnnotations: { owner: shop }
extraEnv: [{ name: AWS_REGION, value: eu-west-1 }]
extraVolumes: [{ name: scratch, emptyDir: {} }]
extraVolumeMounts: [{ name: scratch, mountPath: /scratch }]
