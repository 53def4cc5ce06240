{{- /*
The servers never create a cluster by themselves, because empty volumes look the same after an installation and after
a disaster. This Job permits it once, and records that in a ConfigMap that is not part of the release, so it may run
any number of times. It is not a hook, which `helm install --wait` would run too late.
*/}}
{{- define "outlast.bootstrapPod" -}}
metadata:
  labels: {{ toJson (merge (dict "app.kubernetes.io/name" "outlast-bootstrap" "app.kubernetes.io/instance" .Release.Name) .Values.podLabels) }}
spec:
  serviceAccountName: {{ include "outlast.name" . }}-init
  {{- include "outlast.podSpec" . | nindent 2 }}
  restartPolicy: OnFailure
  containers:
    - name: bootstrap
      {{- include "outlast.container" . | nindent 6 }}
      command:
        - outlast
        - cluster
        - bootstrap
        - --record=https://kubernetes.default.svc/api/v1/namespaces/{{ .Release.Namespace }}/configmaps/{{ include "outlast.name" . }}-created
        - --ca=/var/run/secrets/kubernetes.io/serviceaccount/ca.crt
        - --token-file=/var/run/secrets/kubernetes.io/serviceaccount/token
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
{{- $name := printf "%s-init" (include "outlast.name" .) }}
{{- $pod := include "outlast.bootstrapPod" . }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  {{- include "outlast.metadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  {{- include "outlast.metadata" . | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ include "outlast.name" . }}-created]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  {{- include "outlast.metadata" . | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }
---
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be changed, so a change makes a new one.
  name: {{ $name }}-{{ print $pod (include (print .Template.BasePath "/configmap.yaml") .) | sha256sum | trunc 5 }}
  {{- include "outlast.metadata" . | nindent 2 }}
spec:
  # It must not give up before it has written the record.
  backoffLimit: 2147483647
  template:
    {{- $pod | nindent 4 }}
{{- end }}
