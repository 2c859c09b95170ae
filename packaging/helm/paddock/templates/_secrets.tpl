{{/* Passwords and certificates: the secrets of the release, the volumes that mount them, and the JAAS file. */}}

{{/* The secrets of the release by the ends of their names, which are Bitnami's. They have the passwords of the values.
What Bitnami's chart has generated stays in them, since Helm deletes an object that the new chart does not have. */}}
{{- define "paddock.secrets" -}}
{{- $values := .Values.AsMap }}
{{- $secrets := dict }}
{{- range $suffix, $from := dict
  "client-auth" (list "auth" "client" (dict "client-password" "clientPassword" "server-password" "serverPasswords"))
  "quorum-auth" (list "auth" "quorum" (dict "quorum-learner-password" "learnerPassword" "quorum-server-password" "serverPasswords"))
  "client-tls-pass" (list "tls" "client" (dict "keystore-password" "keystorePassword" "truststore-password" "truststorePassword"))
  "quorum-tls-pass" (list "tls" "quorum" (dict "keystore-password" "keystorePassword" "truststore-password" "truststorePassword"))
  "client-crt" (list "tls" "client" dict)
  "quorum-crt" (list "tls" "quorum" dict) }}
{{- $secret := dict "type" "Opaque" "data" dict }}
{{- if $.Values.fromBitnami }}
{{- $live := lookup "v1" "Secret" $.Release.Namespace (printf "%s-%s" (include "paddock.name" $) $suffix) }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $live) $.Release.Name }}{{ $secret = merge (pick $live "type" "data") $secret }}{{ end }}
{{- end }}
{{- range $key, $value := last $from }}
{{- with dig (first $from) (index $from 1) $value "" $values }}{{ $_ := set $secret.data $key (b64enc .) }}{{ end }}
{{- end }}
{{- if $secret.data }}{{ $_ := set $secrets $suffix $secret }}{{ end }}
{{- end }}
{{- toYaml $secrets }}
{{- end }}

{{/* The secrets that a member mounts, by their folders. */}}
{{- define "paddock.secretFolders" -}}
{{- $own := dict }}
{{- range $suffix, $_ := include "paddock.secrets" . | fromYaml }}{{ $_ := set $own $suffix (printf "%s-%s" (include "paddock.name" $) $suffix) }}{{ end }}
{{- range $kind, $tls := .Values.tls }}
{{- if $tls.enabled }}
{{- $message := printf "tls.%s.existingSecret must name a secret with tls.crt, tls.key and ca.crt" $kind }}
tls/{{ $kind }}: {{ $tls.existingSecret | default (get $own (printf "%s-crt" $kind)) | required $message | quote }}
{{- with $tls.existingClientSecret }}
tls/{{ $kind }}-client: {{ quote . }}
{{- end }}
{{- if $tls.existingSecretKeystoreKey }}
{{- $message := printf "a key store needs tls.%s.passwordsSecretName, or keystorePassword and truststorePassword" $kind }}
passwords/{{ $kind }}: {{ $tls.passwordsSecretName | default (get $own (printf "%s-tls-pass" $kind)) | required $message | quote }}
{{- end }}
{{- end }}
{{- end }}
{{- range $kind, $auth := .Values.auth }}
{{- if $auth.enabled }}
{{- $message := printf "auth.%s needs serverPasswords or existingSecret" $kind }}
logins/{{ $kind }}: {{ $auth.existingSecret | default (get $own (printf "%s-auth" $kind)) | required $message | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* A script that prints the JAAS file, or nothing without logins. The schema allows no quote in the name of a user. */}}
{{- define "paddock.logins" -}}
{{- $client := dig "auth" "client" dict .Values.AsMap }}
{{- $quorum := dig "auth" "quorum" dict .Values.AsMap }}
{{- if or $client.enabled $quorum.enabled }}
{{- .Files.Get "files/logins.sh" }}
{{- if $client.enabled }}
accounts Server '{{ required "auth.client.serverUsers must name the users" $client.serverUsers }}' /logins/client/server-password
{{- with $client.clientUser }}
login Client '{{ . }}' /logins/client/client-password
{{- end }}
{{- end }}
{{- if $quorum.enabled }}
accounts QuorumServer '{{ required "auth.quorum.serverUsers must name the users" $quorum.serverUsers }}' /logins/quorum/quorum-server-password
login QuorumLearner '{{ required "auth.quorum.learnerUser must name a user" $quorum.learnerUser }}' /logins/quorum/quorum-learner-password
{{- end }}
{{- end }}
{{- end }}
