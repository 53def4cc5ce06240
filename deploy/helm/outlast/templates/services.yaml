{{- $service := .Values.service | default dict }}
{{- $type := $service.type | default "ClusterIP" }}
{{- if and (or $service.loadBalancerClass $service.loadBalancerSourceRanges) (ne $type "LoadBalancer") }}
{{- fail "service.loadBalancerClass and service.loadBalancerSourceRanges need service.type=LoadBalancer" }}
{{- else if and $service.externalTrafficPolicy (eq $type "ClusterIP") }}
{{- fail "service.externalTrafficPolicy needs service.type=LoadBalancer or NodePort" }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "outlast.name" . }}
  {{- include "outlast.metadata" . | nindent 2 }}
  {{- with $service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- range $key, $value := omit $service "annotations" "hosts" }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "outlast.selector" . | nindent 4 }}
  ports:
    - name: {{ ternary "tls-grpc" "grpc" .Values.tls.enabled }}
      port: 4001
      targetPort: grpc
    - name: {{ ternary "https" "http" .Values.tls.enabled }}
      port: {{ include "outlast.httpPort" . }}
      targetPort: http
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "outlast.name" . }}-peers
  {{- include "outlast.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Pods become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector:
    {{- include "outlast.selector" . | nindent 4 }}
  ports:
    - name: peers
      port: 4003
      targetPort: peers
