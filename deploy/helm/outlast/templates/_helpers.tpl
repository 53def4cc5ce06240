{{/* Short enough for the suffixes of pods and controller revisions. */}}
{{- define "outlast.name" -}}
{{- ternary .Release.Name (printf "%s-outlast" .Release.Name) (contains "outlast" .Release.Name) | replace "." "-" | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "outlast.selector" -}}
app.kubernetes.io/name: outlast
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "outlast.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "outlast.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The DNS names of the client Service, separated by commas. */}}
{{- define "outlast.hosts" -}}
{{- $host := printf "%s.%s" (include "outlast.name" .) .Release.Namespace -}}
{{ include "outlast.name" . }},{{ $host }},{{ $host }}.svc,{{ $host }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "outlast.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "outlast.name" .)) }}
{{- end }}

{{/* With TLS, port 4002 stays on loopback for `kubectl exec`. */}}
{{- define "outlast.httpPort" -}}
{{ ternary 4443 4002 .Values.tls.enabled }}
{{- end }}
