{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "outlast.name" . }}
  {{- include "outlast.metadata" . | nindent 2 }}
    {{- with .Values.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "outlast.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      relabelings:
        - sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
      {{- if .Values.tls.enabled }}
      scheme: https
      authorization:
        credentials:
          name: {{ required "with TLS, podMonitor.tokenSecret must name a Secret with a monitor's token" .Values.podMonitor.tokenSecret }}
          key: token
      tlsConfig:
        serverName: {{ include "outlast.name" . }}.{{ .Release.Namespace }}.svc
        ca:
          secret:
            name: {{ include "outlast.tlsSecret" . }}
            key: ca.crt
      {{- end }}
{{- end }}
