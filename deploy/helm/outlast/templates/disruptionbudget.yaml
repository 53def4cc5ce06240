apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "outlast.name" . }}
  {{- include "outlast.metadata" . | nindent 2 }}
spec:
  # A partition has three replicas by default, however many nodes there are.
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "outlast.selector" . | nindent 6 }}
