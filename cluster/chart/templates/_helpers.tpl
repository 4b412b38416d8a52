{{- /* Not empty if Helm can read the cluster. Argo CD and `helm template` cannot. */}}
{{- define "catena.isConnected" }}{{ if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}true{{ end }}{{ end }}

{{- /* The name of the store, its volumes and most of its objects. The values cache it, because lookups are slow. */}}
{{- define "catena.name" }}
{{- if not .Values.resolvedName }}{{ $_ := set .Values "resolvedName" (include "catena.findName" .) }}{{ end }}
{{- .Values.resolvedName }}
{{- end }}

{{- define "catena.findName" }}
{{- if .Values.fullnameOverride }}
  {{- .Values.fullnameOverride }}
{{- else if not (contains "/charts/" .Template.BasePath) }}
  {{- .Release.Name }}
{{- else if not (include "catena.isConnected" .) }}
  {{- fail (printf "set %s.fullnameOverride: to %s if the chart 0.5.0 has installed this store, and otherwise to %s-%s" .Chart.Name .Release.Name .Release.Name (lower .Chart.Name)) }}
{{- else }}
  {{- /* In 0.5.0, a dependency had the name of its parent's release. */}}
  {{- $old := list (lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name) (lookup "v1" "ConfigMap" .Release.Namespace .Release.Name) }}
  {{- $owner := dig "metadata" "annotations" "catena/chart" .Chart.Name (first $old) }}
  {{- if and (eq $owner .Chart.Name) (regexMatch "--stateful-set=|catena/founded" (toJson $old)) }}
    {{- .Release.Name }}
  {{- else }}
    {{- .Release.Name }}-{{ lower .Chart.Name }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "catena.scheme" }}{{ ternary "https" "http" .Values.tls.enabled }}{{ end }}

{{- define "catena.domain" }}{{ include "catena.name" . }}.{{ .Release.Namespace }}.svc{{ end }}

{{- define "catena.endpoint" }}{{ include "catena.scheme" . }}://{{ include "catena.name" . }}-client.{{ .Release.Namespace }}.svc:2379{{ end }}

{{- define "catena.tlsSecret" }}{{ .Values.tls.existingSecret | default (print (include "catena.name" .) "-tls") }}{{ end }}

{{- define "catena.rootSecret" }}{{ .Values.auth.existingSecret | default (print (include "catena.name" .) "-root") }}{{ end }}

{{- /* The flags of a member. Its init container needs the same. */}}
{{- define "catena.flags" }}
{{- $scheme := include "catena.scheme" . }}
{{- $domain := include "catena.domain" . -}}
- --name=$(POD)
- --data-dir=/data/store
- --audit-log-dir=/data/audit
- --listen-client-urls={{ $scheme }}://0.0.0.0:2379
- --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
- --advertise-client-urls={{ $scheme }}://$(POD).{{ $domain }}:2379
- --initial-advertise-peer-urls={{ $scheme }}://$(POD).{{ $domain }}:2380
- --auto-heal
- --stateful-set={{ include "catena.name" . }}
- --initial-cluster-token={{ include "catena.name" . }}.{{ .Release.Namespace }}
- --auto-compaction-retention=1h
- --auto-defrag
- --listen-metrics-urls=http://0.0.0.0:2381
{{- if .Values.tls.enabled }}
- --cert-file=/etc/catena/tls/tls.crt
- --key-file=/etc/catena/tls/tls.key
- --peer-cert-file=/etc/catena/tls/tls.crt
- --peer-key-file=/etc/catena/tls/tls.key
- --peer-trusted-ca-file=/etc/catena/tls/ca.crt
- --peer-client-cert-auth
{{- /* The CA may also sign for others. DNS learns of a new pod too late to check its address. */}}
- --peer-cert-allowed-hostname={{ include "catena.name" . }}-0.{{ $domain }}
- --peer-skip-client-san-verification
{{- end }}
{{- if .Values.auth.enabled }}
- --root-password-file=/etc/catena/root/password
{{- end }}
{{- range .Values.extraArgs }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "catena.pod" -}}
# The variables for Services could begin with CATENA_ or ETCD_, as settings do.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
  {{- if not .Values.assignedIds }}
  runAsUser: 65532
  fsGroup: 65532
  {{- end }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "catena.container" -}}
image: {{ required "set image to the image that cluster/Dockerfile builds" .Values.image | toJson }}
securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
resources: {{ toJson .Values.resources }}
{{- end }}

{{- define "catena.mounts" -}}
- {name: data, mountPath: /data}
{{- if .Values.tls.enabled }}
- {name: tls, mountPath: /etc/catena/tls}
{{- end }}
{{- if .Values.auth.enabled }}
- {name: root, mountPath: /etc/catena/root}
{{- end }}
{{- end }}
