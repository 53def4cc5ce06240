{{- /* One Ingress for each protocol, because controllers choose the backend protocol by annotation. */}}
{{- range $protocol, $ingress := .Values.ingress }}
{{- if .host }}
{{- if not $.Values.tls.enabled }}
{{- fail "an Ingress needs tls.enabled=true: without it, every caller has full access" }}
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "outlast.name" $ }}-{{ $protocol }}
  {{- include "outlast.metadata" $ | nindent 2 }}
  annotations: {{ toJson (.annotations | default dict) }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: [{{ quote .host }}]
      secretName: {{ .tlsSecret | default (include "outlast.tlsSecret" $) | quote }}
  rules:
    - host: {{ quote .host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "outlast.name" $ }}
                port: { name: {{ ternary "tls-grpc" "https" (eq $protocol "grpc") }} }
{{- end }}
{{- end }}
