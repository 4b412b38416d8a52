{{- /* An upgrade keeps both Secrets. They also outlive the release, as its volumes do. */}}
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) }}
---
apiVersion: v1
kind: Secret
metadata: {name: '{{ .Release.Name }}-tls', namespace: '{{ .Release.Namespace }}', annotations: {helm.sh/resource-policy: keep}}
type: kubernetes.io/tls
{{- with lookup "v1" "Secret" .Release.Namespace (include "catena.tlsSecret" .) }}
data: {{ toJson .data }}
{{- else }}
{{- $names := list "localhost" }}
{{- range $host := list .Release.Name (print "*." .Release.Name) (print .Release.Name "-client") }}
{{- $long := printf "%s.%s" $host $.Release.Namespace }}
{{- $names = concat $names (list $long (print $long ".svc") (print $long ".svc." $.Values.tls.clusterDomain)) }}
{{- end }}
{{- $names = concat $names (list .Release.Name (print .Release.Name "-client")) }}
{{- $ca := genCA "Catena store CA" 10950 }}
{{- $certificate := genSignedCert "catena:member" (list "127.0.0.1") $names 10950 $ca }}
data: {ca.crt: {{ b64enc $ca.Cert }}, tls.crt: {{ b64enc $certificate.Cert }}, tls.key: {{ b64enc $certificate.Key }}}
{{- end }}
{{- end }}
{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) }}
---
apiVersion: v1
kind: Secret
metadata: {name: '{{ .Release.Name }}-root', namespace: '{{ .Release.Namespace }}', annotations: {helm.sh/resource-policy: keep}}
{{- with lookup "v1" "Secret" .Release.Namespace (include "catena.rootSecret" .) }}
data: {{ toJson .data }}
{{- else }}
data: {password: {{ randAlphaNum 32 | b64enc | quote }}}
{{- end }}
{{- end }}
