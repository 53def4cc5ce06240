apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "outlast.name" . }}
  {{- include "outlast.metadata" . | nindent 2 }}
  annotations: {{ toJson .Values.serviceAccountAnnotations }}
automountServiceAccountToken: false
