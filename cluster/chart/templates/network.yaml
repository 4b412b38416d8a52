# Members must find each other before they are ready.
apiVersion: v1
kind: Service
metadata: {name: '{{ include "catena.name" . }}', namespace: '{{ .Release.Namespace }}'}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: '{{ include "catena.name" . }}'}
  ports: [{name: tcp-2379, port: 2379}, {name: tcp-2380, port: 2380}]
---
apiVersion: v1
kind: Service
metadata: {name: '{{ include "catena.name" . }}-client', namespace: '{{ .Release.Namespace }}'}
spec:
  selector: {app.kubernetes.io/name: '{{ include "catena.name" . }}'}
  ports: [{name: tcp-2379, port: 2379}]
---
# Only members may reach the peer port. Without authentication, only this namespace may reach the client port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: '{{ include "catena.name" . }}', namespace: '{{ .Release.Namespace }}'}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: '{{ include "catena.name" . }}'}
  ingress:
    - ports: [port: 2381]
    - ports: [port: 2380]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: '{{ include "catena.name" . }}'}
    - ports: [port: 2379]
      {{- if not .Values.auth.enabled }}
      from: [podSelector: {}]
      {{- end }}
{{- if .Values.metrics.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: '{{ include "catena.name" . }}', namespace: '{{ .Release.Namespace }}', labels: {{ toJson .Values.metrics.labels }}}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: '{{ include "catena.name" . }}'}
  podMetricsEndpoints: [port: metrics]
{{- end }}
