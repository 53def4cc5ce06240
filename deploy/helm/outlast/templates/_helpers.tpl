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

{{/* The DNS names that clients use, separated by commas. */}}
{{- define "outlast.hosts" -}}
{{- $host := printf "%s.%s" (include "outlast.name" .) .Release.Namespace -}}
{{ include "outlast.name" . }},{{ $host }},{{ $host }}.svc,{{ $host }}.svc.{{ .Values.clusterDomain }}
{{- range (.Values.service).hosts }},{{ . }}{{ end }}
{{- range .Values.ingress }}{{ with .host }},{{ . }}{{ end }}{{ end }}
{{- end }}

{{- define "outlast.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "outlast.name" .)) }}
{{- end }}

{{/* With TLS, port 4002 stays on loopback for `kubectl exec`. */}}
{{- define "outlast.httpPort" -}}
{{ ternary 4443 4002 .Values.tls.enabled }}
{{- end }}

{{/* Helm reads an unquoted tag such as 20270102 as a float, and would print it with an exponent. */}}
{{- define "outlast.image" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{ printf "%s:%v" .Values.image.repository (ternary (int64 $tag) $tag (kindIs "float64" $tag)) | quote }}
{{- end }}

{{- define "outlast.bootstrapSecret" -}}
{{ .Values.bootstrap.existingSecret | default (printf "%s-bootstrap" (include "outlast.name" .)) }}
{{- end }}

{{/* Not empty if Kubernetes replaces the pods. That is safe only with the policy in rolloutpolicy.yaml. */}}
{{- define "outlast.rolls" -}}
{{- if and (eq .Values.updateStrategy "RollingUpdate") (semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version) }}true{{ end -}}
{{- end }}

{{/* Common to the servers and the bootstrap Job. */}}
{{- define "outlast.podSpec" -}}
# Service links would define OUTLAST_* variables.
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
priorityClassName: {{ quote .Values.priorityClassName }}
{{- end }}

{{- define "outlast.container" -}}
image: {{ include "outlast.image" . }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/*
Stops a render that cannot read the cluster, where each would generate other secrets. It takes the root and the name of
the value to set. With a cluster, even an empty list of Secrets is an object.
*/}}
{{- define "outlast.requireCluster" -}}
{{- if not (lookup "v1" "Secret" (first .).Release.Namespace "") }}
{{- fail (printf "set %s: without access to the cluster, as in `helm template`, every render would generate a new one" (last .)) }}
{{- end }}
{{- end }}
