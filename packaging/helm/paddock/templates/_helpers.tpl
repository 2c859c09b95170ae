{{/* 52 characters leave room for the suffixes of services, and for the revision in the labels of a pod. */}}
{{- define "paddock.name" -}}
{{- $chart := default .Chart.Name .Values.nameOverride -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name) -}}
{{- default $name .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "paddock.selector" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- if .Values.fromBitnami }}
app.kubernetes.io/component: zookeeper
{{- end }}
{{- end }}

{{- define "paddock.labels" -}}
{{ include "paddock.selector" . }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* Not empty if the archiver runs. `helm upgrade --reuse-values` from an earlier chart has no such value. */}}
{{- define "paddock.archives" -}}
{{- if dig "archive" "enabled" false .Values.AsMap }}true{{ end }}
{{- end }}

{{/* The archiver has another name than the members, so that their services and their budget do not select it. */}}
{{- define "paddock.archiveSelector" -}}
app.kubernetes.io/name: {{ printf "%s-archive" (default .Chart.Name .Values.nameOverride | trunc 55) | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "paddock.archivePort" -}}
{{- dig "archive" 8081 .Values.containerPorts | int }}
{{- end }}

{{- define "paddock.archiveSecret" -}}
{{- required "archive.existingSecret must name a secret with PADDOCK_ADMIN_AUTHORIZATION, and READER_DIGEST (archive.readOnly) or SUPER_DIGEST" .Values.archive.existingSecret | quote }}
{{- end }}

{{- define "paddock.serviceAccount" -}}
{{- with .Values.serviceAccount }}{{ if .create }}{{ default (include "paddock.name" $) .name }}{{ else }}{{ default "" .name }}{{ end }}{{ end }}
{{- end }}

{{- define "paddock.image" -}}
{{- with .Values.image -}}
{{- with .registry }}{{ . }}/{{ end }}{{ .repository }}
{{- if .digest }}@{{ .digest }}{{ else }}:{{ default $.Chart.AppVersion .tag }}{{ end }}
{{- end }}
{{- end }}

{{- define "paddock.domain" -}}
{{ include "paddock.name" . }}-headless{{ with .Values.clusterDomain }}.{{ $.Release.Namespace }}.svc.{{ . }}{{ end }}
{{- end }}

{{/* The names of the ports for clients, with spaces between them. */}}
{{- define "paddock.clientPorts" -}}
{{- $names := list (ternary "" "client" .Values.service.disableBaseClientPort) (ternary "tls" "" .Values.tls.client.enabled) -}}
{{- compact $names | join " " | required "service.disableBaseClientPort leaves no port for clients: set tls.client.enabled" -}}
{{- end }}

{{/* The name of a container's port; takes the context and a key of containerPorts. In a takeover a service has pods of both charts. */}}
{{- define "paddock.portName" -}}
{{- if and (first .).Values.fromBitnami (eq (last .) "tls") }}client-tls{{ else }}{{ last . }}{{ end }}
{{- end }}

{{/* Takes the same arguments. SRV records and Istio's protocol selection depend on a service's port names. */}}
{{- define "paddock.servicePortName" -}}
{{- if (first .).Values.keepBitnamiSettings }}tcp-{{ include "paddock.portName" . }}{{ else }}{{ last . }}{{ end }}
{{- end }}

{{- define "paddock.dataDir" -}}
/data{{ if .Values.fromBitnami }}/data{{ end }}
{{- end }}

{{- define "paddock.configuration" -}}
{{- $ports := .Values.containerPorts -}}
dataDir={{ include "paddock.dataDir" . }}
{{- if .Values.fromBitnami }}
db.autocreate=false
{{- end }}
{{- with .Values.dataLogDir }}
dataLogDir={{ . }}
{{- end }}
clientPort={{ $ports.client }}
{{- if .Values.service.disableBaseClientPort }}
clientPortAddress=127.0.0.1
{{- end }}
{{- range list "tickTime" "initLimit" "syncLimit" "maxClientCnxns" "maxSessionTimeout" "preAllocSize" }}
{{ . }}={{ get $.Values . | int64 }}
{{- end }}
{{- with .Values.snapCount }}
snapCount={{ int64 . }}
{{- end }}
autopurge.snapRetainCount={{ int64 .Values.autopurge.snapRetainCount }}
autopurge.purgeInterval={{ int64 .Values.autopurge.purgeInterval }}
4lw.commands.whitelist={{ .Values.fourlwCommandsWhitelist }}
admin.serverAddress={{ ternary "0.0.0.0" "127.0.0.1" .Values.adminServer.expose }}
admin.serverPort={{ $ports.adminServer }}
{{- if include "paddock.archives" . }}
paddock.archive.port={{ include "paddock.archivePort" . }}
{{- if not .Values.archive.readOnly }}
admin.changes.enabled=true
{{- end }}
{{- end }}
standaloneEnabled=false
quorumListenOnAllIPs={{ .Values.listenOnAllIPs }}
electionPortBindRetry=0
{{- range until (int .Values.replicaCount) }}
server.{{ add . $.Values.minServerId }}={{ include "paddock.name" $ }}-{{ . }}.{{ include "paddock.domain" $ }}:{{ $ports.follower }}:{{ $ports.election }}
{{- end }}
{{- if .Values.metrics.enabled }}
metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
metricsProvider.httpHost=0.0.0.0
metricsProvider.httpPort={{ $ports.metrics }}
{{- end }}
{{- if .Values.tls.client.enabled }}
secureClientPort={{ $ports.tls }}
{{- end }}
{{- if .Values.tls.quorum.enabled }}
sslQuorum=true
{{- end }}
{{- range $kind, $tls := .Values.tls }}
{{- if $tls.enabled }}
{{- $prefix := ternary "ssl" "ssl.quorum" (eq $kind "client") }}
{{- if $tls.existingSecretKeystoreKey }}
{{ $prefix }}.keyStore.location=/tls/{{ $kind }}/{{ $tls.existingSecretKeystoreKey }}
{{ $prefix }}.keyStore.passwordPath=/passwords/{{ $kind }}/{{ default "keystore-password" $tls.passwordsSecretKeystoreKey }}
{{ $prefix }}.trustStore.location=/tls/{{ $kind }}/{{ default "zookeeper.truststore.jks" $tls.existingSecretTruststoreKey }}
{{ $prefix }}.trustStore.passwordPath=/passwords/{{ $kind }}/{{ default "truststore-password" $tls.passwordsSecretTruststoreKey }}
{{- else }}
{{ $prefix }}.keyStore.location=/tls/{{ $kind }}/tls.crt
{{ $prefix }}.keyStore.keyLocation=/tls/{{ $kind }}/tls.key
{{ $prefix }}.trustStore.location=/tls/{{ $kind }}/ca.crt
{{- end }}
{{- if $tls.existingClientSecret }}
{{ $prefix }}.client.keyStore.location=/tls/{{ $kind }}-client/tls.crt
{{ $prefix }}.client.keyStore.keyLocation=/tls/{{ $kind }}-client/tls.key
{{ $prefix }}.server.trustStore.location=/tls/{{ $kind }}-client/ca.crt
{{- end }}
{{ $prefix }}.clientAuth={{ $tls.auth }}
{{- end }}
{{- end }}
{{- if include "paddock.logins" . }}
java.security.auth.login.config=/tmp/jaas.conf
{{- if dig "client" "enabled" false .Values.auth }}
authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
sessionRequireClientSASLAuth={{ dig "required" true .Values.auth.client }}
{{- end }}
{{- if dig "quorum" "enabled" false .Values.auth }}
quorum.auth.enableSasl=true
quorum.auth.learnerRequireSasl=true
quorum.auth.serverRequireSasl=true
{{- end }}
{{- end }}
{{- with .Values.extraConfiguration }}
{{ . }}
{{- end }}
{{- end }}
