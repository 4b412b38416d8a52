{{- if not (regexMatch "^[a-z][-a-z0-9]{0,44}$" .Release.Name) }}
{{- fail "the name of the release must have up to 45 small letters, digits and hyphens, and begin with a letter" }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- if ne (contains "--listen-peer-urls=https:" (toJson .spec)) $.Values.tls.enabled }}
{{- fail "tls.enabled cannot change, because the members know each other by their URLs: restore a backup in a new release" }}
{{- end }}
{{- if and (contains "--root-password-file" (toJson .spec)) (not $.Values.auth.enabled) }}
{{- fail "auth.enabled cannot be turned off: authentication would stay on in the store, and the backups would lose their password" }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: '{{ .Release.Name }}', namespace: '{{ .Release.Namespace }}'}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: '{{ .Release.Name }}'
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: '{{ .Release.Name }}'}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: {{ toJson .Values.storage.size }}}
        {{- with .Values.storage.className }}
        storageClassName: {{ toJson . }}
        {{- end }}
  template:
    metadata:
      labels: {app.kubernetes.io/name: '{{ .Release.Name }}'}
      annotations: {prometheus.io/scrape: 'true', prometheus.io/port: '2381'}
    spec:
      {{- include "catena.pod" . | nindent 6 }}
      serviceAccountName: '{{ .Release.Name }}'
      terminationGracePeriodSeconds: 60
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: '{{ .Release.Name }}'}
      volumes:
        - name: backups
          secret: {secretName: '{{ .Release.Name }}-backups', optional: true}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret: {secretName: {{ include "catena.tlsSecret" . | toJson }}}
        {{- end }}
        {{- if .Values.auth.enabled }}
        - name: root
          secret: {secretName: {{ include "catena.rootSecret" . | toJson }}}
        {{- end }}
      initContainers:
        - name: restore
          {{- include "catena.container" . | nindent 10 }}
          command: [/usr/local/bin/catena, backup, restore-pod, --identity=/etc/catena/backups/identity, --]
          args:
            {{- include "catena.flags" . | nindent 12 }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: CATENA_CTL_BUCKET, valueFrom: {secretKeyRef: {name: '{{ .Release.Name }}-backups', key: backup-bucket, optional: true}}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: backups, mountPath: /etc/catena/backups}
      containers:
        - name: catena
          {{- include "catena.container" . | nindent 10 }}
          command: [/usr/local/bin/catena]
          args:
            - server
            {{- include "catena.flags" . | nindent 12 }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ETCDCTL_ENDPOINTS, value: '{{ include "catena.scheme" . }}://$(POD).{{ include "catena.domain" . }}:2379'}
            {{- if .Values.tls.enabled }}
            - {name: ETCDCTL_CACERT, value: /etc/catena/tls/ca.crt}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          volumeMounts:
            {{- include "catena.mounts" . | nindent 12 }}
          startupProbe: {httpGet: {path: /livez, port: 2381}, timeoutSeconds: 5, periodSeconds: 2, failureThreshold: 300}
          livenessProbe: {httpGet: {path: /livez, port: 2381}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: 2381}, timeoutSeconds: 5, periodSeconds: 2}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: '{{ .Release.Name }}', namespace: '{{ .Release.Namespace }}'}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: '{{ .Release.Name }}'}
