{{- if include "paddock.archives" . }}
{{- $name := include "paddock.name" . }}
{{- $archive := .Values.archive }}
{{- $ports := .Values.containerPorts }}
{{- $target := required "archive.target must be s3://BUCKET/PREFIX, or a folder in /archive" $archive.target }}
{{- if not (or (hasPrefix "s3://" $target) (and $archive.existingClaim (hasPrefix "/archive/" (printf "%s/" $target)))) }}
{{- fail "archive.target must be s3://BUCKET/PREFIX, or a folder in /archive with archive.existingClaim" }}
{{- end }}
{{- $members := list }}
{{- range until (int .Values.replicaCount) }}
{{- $members = append $members (printf "%s-%d.%s:%d" $name . (include "paddock.domain" $) (int $ports.adminServer)) }}
{{- end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-archive
  labels: {{- include "paddock.labels" . | nindent 4 }}
spec:
  replicas: {{ min 1 (len $members) }}
  # A volume may be mounted by one node only.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "paddock.archiveSelector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "paddock.archiveSelector" . | fromYaml) .Values.commonLabels | toYaml | nindent 8 }}
      {{- if .Values.metrics.enabled }}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: {{ quote $ports.metrics }}}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- if .Values.podSecurityContext.enabled }}
      securityContext: {{- omit .Values.podSecurityContext "enabled" | toYaml | nindent 8 }}
      {{- end }}
      {{- range $key := list "nodeSelector" "tolerations" "priorityClassName" }}
      {{- with get $.Values $key }}
      {{- dict $key . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      containers:
        - name: archive
          image: {{ include "paddock.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - paddock
            - archive
            - {{ printf "--admin-server=%s" (join "," $members) | quote }}
            - {{ printf "--interval=%s" (default "10s" $archive.interval) | quote }}
            - {{ printf "--keep=%s" (default "7d" $archive.keep) | quote }}
            {{- if .Values.metrics.enabled }}
            - --metrics=0.0.0.0:{{ $ports.metrics }}
            {{- end }}
            - {{ quote $target }}
          envFrom:
            - secretRef: {name: {{ include "paddock.archiveSecret" . }}}
          {{- with $archive.extraEnvVars }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- if .Values.metrics.enabled }}
          ports:
            - {name: metrics, containerPort: {{ $ports.metrics }}}
          {{- end }}
          resources: {{- toYaml (default dict $archive.resources) | nindent 12 }}
          {{- if .Values.containerSecurityContext.enabled }}
          securityContext: {{- omit .Values.containerSecurityContext "enabled" | toYaml | nindent 12 }}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- if $archive.existingClaim }}
            - {name: archive, mountPath: /archive}
            {{- end }}
            {{- with $archive.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- with $archive.existingClaim }}
        - {name: archive, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
        {{- with $archive.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- if .Values.metrics.enabled }}
---
# By its labels and the name of its port, the ServiceMonitor of the members finds the archiver too.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-archive
  labels: {{- include "paddock.labels" . | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- include "paddock.archiveSelector" . | nindent 4 }}
  ports:
    - {name: metrics, port: {{ $ports.metrics }}, targetPort: metrics}
{{- end }}
{{- end }}
