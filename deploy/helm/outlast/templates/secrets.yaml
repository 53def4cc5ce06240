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
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) }}
{{- $current := lookup "v1" "Secret" .Release.Namespace (include "outlast.tlsSecret" .) }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ include "outlast.tlsSecret" . }}
  {{- include "outlast.metadata" . | nindent 2 }}
data:
  {{- if $current }}
  {{- toYaml $current.data | nindent 2 }}
  {{- else }}
  {{- $ca := genCA (printf "%s-ca" $name) 3650 }}
  {{- $hosts := append (include "outlast.hosts" . | splitList ",") "localhost" }}
  {{- $certificate := genSignedCert $name (list "127.0.0.1") $hosts 3650 $ca }}
  ca.crt: {{ $ca.Cert | b64enc }}
  tls.crt: {{ $certificate.Cert | b64enc }}
  tls.key: {{ $certificate.Key | b64enc }}
  {{- end }}
{{- end }}
