{{- $name := include "outlast.name" . }}
{{- $scheme := ternary "HTTPS" "HTTP" .Values.tls.enabled }}
{{- /* After `helm upgrade --reuse-values`, values that the previous chart lacked have no defaults. */}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "outlast.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  # No pod is ready before all have started. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    {{- if and (include "outlast.rolls" .) (not .Values.maintenance) }}
    type: RollingUpdate
    # Without this block, a pod that is deleted during an update returns with the old revision.
    rollingUpdate: { partition: 0 }
    {{- else }}
    type: OnDelete
    {{- end }}
  # Time for a restarted node to catch up before the next one stops.
  minReadySeconds: {{ dig "minReadySeconds" 30 .Values.AsMap | int }}
  selector:
    matchLabels:
      {{- include "outlast.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "outlast.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        checksum/config: {{ include (print .Template.BasePath "/configmap.yaml") . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: true
      {{- include "outlast.podSpec" . | nindent 6 }}
      # Ten years: Kubernetes cannot cancel a deletion, so the preStop hook must be able to outlast any outage.
      terminationGracePeriodSeconds: 315360000
      {{- if .Values.spread.requireHosts }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "outlast.selector" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" .Values.spread.requireZones }}
          labelSelector:
            matchLabels:
              {{- include "outlast.selector" . | nindent 14 }}
      containers:
        - name: outlast
          {{- include "outlast.container" . | nindent 10 }}
          workingDir: /var/lib/outlast
          command:
            - /bin/sh
            - -c
            {{- if .Values.maintenance }}
            - trap exit TERM; sleep infinity & wait
            {{- else }}
            - |
              if [ -n "$ZONE" ]; then exec outlast serve --fault-domain "/${REGION:-default}/$ZONE"; fi
              echo "this pod has no topology.kubernetes.io/zone label, so its zone is unknown" >&2
              exec outlast serve
            {{- end }}
          env:
            - name: OUTLAST_CONFIG
              value: /etc/outlast/config/outlast.toml
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: REGION
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/region']
            - name: ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            {{- if not (or .Values.tls.enabled (hasKey .Values.settings "http.hosts_allowed")) }}
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: OUTLAST_HTTP__HOSTS_ALLOWED
              value: {{ include "outlast.hosts" . }},$(POD_IP)
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.backup.existingSecret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          ports:
            - name: grpc
              containerPort: 4001
            - name: http
              containerPort: {{ include "outlast.httpPort" . }}
            - name: peers
              containerPort: 4003
          {{- if not .Values.maintenance }}
          # /healthz also succeeds while the node waits for its peers or replays its log.
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          lifecycle:
            preStop:
              exec:
                command:
                  - /bin/sh
                  - -c
                  - |
                    {{- .Files.Get "files/pre-stop.sh" | trim | nindent 20 }}
                  - pre-stop
                  - {{ $name }}-peers.{{ .Release.Namespace }}
                  - svc.{{ .Values.clusterDomain }}.
                  - --kubernetes-namespace=https://kubernetes.default.svc/api/v1/namespaces/{{ .Release.Namespace }}
                  - --ca=/var/run/secrets/kubernetes.io/serviceaccount/ca.crt
                  - --token-file=/var/run/secrets/kubernetes.io/serviceaccount/token
                  {{- if (.Values.stop).allowDowntime }}
                  - --allow-downtime
                  {{- end }}
                  {{- if (.Values.stop).eraseVolatile }}
                  - --erase-volatile
                  {{- end }}
          {{- end }}
          readinessProbe:
            httpGet: { path: "/readyz?rebuilt=true", port: http, scheme: {{ $scheme }} }
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/outlast }
            # A subPath is not updated, so the preStop hook never reads settings that are meant for the next image.
            - { name: config, mountPath: /etc/outlast/config/outlast.toml, subPath: outlast.toml, readOnly: true }
            - { name: bootstrap, mountPath: /etc/outlast/bootstrap, readOnly: true }
            {{- if .Values.tls.enabled }}
            - { name: tls, mountPath: /etc/outlast/tls, readOnly: true }
            {{- end }}
            {{- if .Values.backup.encryptionSecret }}
            - { name: backup-keys, mountPath: /etc/outlast/backup-keys, readOnly: true }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        - name: bootstrap
          secret:
            secretName: {{ include "outlast.bootstrapSecret" . }}
            defaultMode: 0440
        {{- if .Values.tls.enabled }}
        - name: tls
          secret:
            secretName: {{ include "outlast.tlsSecret" . }}
            defaultMode: 0440
        {{- end }}
        {{- with .Values.backup.encryptionSecret }}
        - name: backup-keys
          secret:
            secretName: {{ quote . }}
            defaultMode: 0440
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
