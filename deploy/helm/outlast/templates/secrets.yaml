{{- /* An upgrade keeps the generated secret. */}}
{{- $name := include "outlast.name" . }}
{{- if not .Values.bootstrap.existingSecret }}
{{- include "outlast.requireCluster" (list . "bootstrap.existingSecret") }}
{{- $current := lookup "v1" "Secret" .Release.Namespace (printf "%s-bootstrap" $name) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-bootstrap
  {{- include "outlast.metadata" . | nindent 2 }}
data:
  secret: {{ dig "data" "secret" (randAlphaNum 48 | b64enc) $current | quote }}
{{- end }}
