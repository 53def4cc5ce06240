{{- /* An upgrade keeps generated values. `helm template` cannot look them up, so GitOps tools need existingSecret. */}}
{{- $name := include "outlast.name" . }}
{{- if not .Values.bootstrap.existingSecret }}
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
