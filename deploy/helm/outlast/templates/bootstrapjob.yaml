{{- /*
The servers never create a cluster by themselves, because empty volumes look the same after an installation and after
a disaster. This Job permits it once. It is not a hook, which `helm install --wait` would run too late.
*/}}
{{- define "outlast.bootstrapPod" -}}
metadata:
  labels: {{ toJson (merge (dict "app.kubernetes.io/name" "outlast-bootstrap" "app.kubernetes.io/instance" .Release.Name) .Values.podLabels) }}
spec:
  {{- include "outlast.podSpec" . | nindent 2 }}
  restartPolicy: OnFailure
  containers:
    - name: bootstrap
      {{- include "outlast.container" . | nindent 6 }}
      command: [outlast, cluster, bootstrap]
      env:
        - { name: OUTLAST_CONFIG, value: /etc/outlast/config/outlast.toml }
      resources:
        limits: { cpu: 100m, memory: 128Mi }
      volumeMounts:
        - { name: config, mountPath: /etc/outlast/config, readOnly: true }
        - { name: bootstrap, mountPath: /etc/outlast/bootstrap, readOnly: true }
  volumes:
    - name: config
      configMap: { name: {{ include "outlast.name" . }} }
    - name: bootstrap
      secret: { secretName: {{ include "outlast.bootstrapSecret" . }}, defaultMode: 0440 }
{{- end }}

{{- if .Values.bootstrap.create }}
{{- $prefix := printf "%s-init-" (include "outlast.name" .) }}
{{- $pod := include "outlast.bootstrapPod" . | fromYaml | toJson }}
{{- $name := print $prefix (print $pod (include (print .Template.BasePath "/configmap.yaml") .) | sha256sum | trunc 5) }}
{{- $isWanted := .Release.IsInstall }}
{{- /* An upgrade replaces an unfinished Job. A finished one stays as it is, or `helm rollback` would run it again. */}}
{{- range (lookup "batch/v1" "Job" .Release.Namespace "").items }}
  {{- if regexMatch (printf "^%s[0-9a-f]{5}$" $prefix) .metadata.name }}
    {{- $isWanted = true }}
    {{- if .status.succeeded }}
      {{- $name = .metadata.name }}
      {{- $pod = index .metadata.annotations "outlast/pod" }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $isWanted }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  {{- include "outlast.metadata" . | nindent 2 }}
  annotations:
    outlast/pod: {{ quote $pod }}
spec:
  template: {{ $pod }}
{{- end }}
{{- end }}
