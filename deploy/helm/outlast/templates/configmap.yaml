{{- $name := include "outlast.name" . }}
{{- $peers := list }}
{{- range until (int .Values.replicas) }}
  {{- $peers = append $peers (printf "%s-%d.%s-peers.%s.svc.%s:4003" $name . $name $.Release.Namespace $.Values.clusterDomain) }}
{{- end }}
{{- $settings := dict
  "node.data_dir" "/var/lib/outlast/data"
  "grpc.listen" (list "0.0.0.0:4001")
  "peers.listen" (list "0.0.0.0:4003")
  "bootstrap.peers" $peers
  "bootstrap.secret_file" "/etc/outlast/bootstrap/secret"
  "bootstrap.create" false
}}
{{- if .Values.tls.enabled }}
  {{- $_ := set $settings "http.listen" (list "127.0.0.1:4002" "0.0.0.0:4443") }}
  {{- $_ := set $settings "tls.certificate" "/etc/outlast/tls/tls.crt" }}
  {{- $_ := set $settings "tls.key" "/etc/outlast/tls/tls.key" }}
{{- else }}
  {{- $_ := set $settings "http.listen" (list "0.0.0.0:4002") }}
  {{- $_ := set $settings "security.insecure" true }}
{{- end }}
{{- if .Values.backup.url }}
  {{- $_ := set $settings "bootstrap.backup" .Values.backup.url }}
  {{- $_ := set $settings "bootstrap.backup_keep_days" .Values.backup.keepDays }}
{{- end }}
{{- if .Values.backup.encryptionSecret }}
  {{- $_ := set $settings "backup.encryption_key_file" "/etc/outlast/backup-keys/keys" }}
{{- end }}
{{- if .Values.backup.allowUnencrypted }}
  {{- $_ := set $settings "backup.allow_unencrypted" true }}
{{- end }}
{{- if .Values.tracing.endpoint }}
  {{- $_ := set $settings "tracing.endpoint" .Values.tracing.endpoint }}
  {{- $_ := set $settings "tracing.protocol" .Values.tracing.protocol }}
{{- end }}
{{- range $key, $value := .Values.settings }}
  {{- $_ := set $settings $key $value }}
{{- end }}
{{- $isChosen := or (get $settings "backup.encryption_key_file") (get $settings "backup.allow_unencrypted") }}
{{- if and (regexMatch "^(s3|az|gs):" .Values.backup.url) (not $isChosen) }}
  {{- fail "the bucket in backup.url would hold all payloads in plaintext: set backup.encryptionSecret, or backup.allowUnencrypted=true" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "outlast.metadata" . | nindent 2 }}
data:
  outlast.toml: |
    {{- range $key, $value := $settings }}
    {{ $key }} = {{ toRawJson $value }}
    {{- end }}
