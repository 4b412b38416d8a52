{{- /*
Both Secrets are created once, and outlive the release, as its volumes do. Under Helm they are hooks, which no rollback touches.
Argo CD and `helm template` draw new values each time, so there they are immutable.
*/}}
{{- define "catena.createdOnce" }}
  namespace: '{{ .Release.Namespace }}'
{{- if include "catena.isConnected" . }}
  annotations: {helm.sh/hook: 'pre-install,pre-upgrade'}
{{- else }}
  annotations: {helm.sh/resource-policy: keep, argocd.argoproj.io/sync-options: Prune=false}
immutable: true
{{- end }}
{{- end }}

{{- $name := include "catena.name" . }}
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) (not (lookup "v1" "Secret" .Release.Namespace (print $name "-tls"))) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-tls
  {{- include "catena.createdOnce" . }}
type: kubernetes.io/tls
{{- $names := list "localhost" $name (print $name "-client") }}
{{- range $host := list $name (print "*." $name) (print $name "-client") }}
{{- $long := printf "%s.%s" $host $.Release.Namespace }}
{{- $names = concat $names (list $long (print $long ".svc") (print $long ".svc." $.Values.tls.clusterDomain)) }}
{{- end }}
{{- $ca := genCA "Catena store CA" 10950 }}
{{- $certificate := genSignedCert "catena:member" (list "127.0.0.1") $names 10950 $ca }}
data: {ca.crt: {{ b64enc $ca.Cert }}, tls.crt: {{ b64enc $certificate.Cert }}, tls.key: {{ b64enc $certificate.Key }}}
{{- end }}

{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) (not (lookup "v1" "Secret" .Release.Namespace (print $name "-root"))) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-root
  {{- include "catena.createdOnce" . }}
data: {password: {{ randAlphaNum 32 | b64enc | quote }}}
{{- end }}
