{{- /*
Apple clients reject a server certificate that is valid for more than 825 days. An upgrade reissues it from the same CA
if its names have changed or it is a year old. A certificate whose CA key was not kept stays as it is.
*/}}
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) }}
{{- include "outlast.requireCluster" (list . "tls.existingSecret") }}
{{- $name := include "outlast.name" . }}
{{- $hosts := printf "%s,localhost" (include "outlast.hosts" .) }}
{{- $current := lookup "v1" "Secret" .Release.Namespace (include "outlast.tlsSecret" .) }}
{{- $data := $current.data }}
{{- $issued := dig "metadata" "annotations" "outlast/issued" "0" $current }}
{{- $storedCa := (lookup "v1" "Secret" .Release.Namespace (printf "%s-ca" $name)).data }}
{{- if or $storedCa (not $current) }}
  {{- $ca := "" }}
  {{- if $storedCa }}
    {{- $ca = buildCustomCert (get $storedCa "ca.crt") (get $storedCa "ca.key") }}
  {{- else }}
    {{- $ca = genCA (printf "%s-ca" $name) 3650 }}
  {{- end }}
  {{- $isOld := gt (sub (unixEpoch now) $issued) (mul 365 86400) }}
  {{- if or $isOld (ne $hosts (dig "metadata" "annotations" "outlast/hosts" "" $current)) }}
    {{- $new := genSignedCert $name (list "127.0.0.1") (splitList "," $hosts | uniq) 820 $ca }}
    {{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) }}
    {{- $issued = unixEpoch now }}
  {{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-ca
  {{- include "outlast.metadata" . | nindent 2 }}
data:
  ca.crt: {{ b64enc $ca.Cert }}
  ca.key: {{ b64enc $ca.Key }}
{{- end }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ include "outlast.tlsSecret" . }}
  {{- include "outlast.metadata" . | nindent 2 }}
  annotations:
    outlast/hosts: {{ quote $hosts }}
    outlast/issued: {{ quote $issued }}
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
