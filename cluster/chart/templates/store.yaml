apiVersion: apps/v1
kind: StatefulSet
metadata: {name: '{{ include "catena.name" . }}', namespace: '{{ .Release.Namespace }}', annotations: {catena/chart: '{{ .Chart.Name }}'}}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: '{{ include "catena.name" . }}'
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: '{{ include "catena.name" . }}'}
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
      labels: {app.kubernetes.io/name: '{{ include "catena.name" . }}'}
      annotations: {prometheus.io/scrape: 'true', prometheus.io/port: '2381'}
    spec:
      {{- include "catena.pod" . | nindent 6 }}
      serviceAccountName: '{{ include "catena.name" . }}'
      terminationGracePeriodSeconds: 60
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: '{{ include "catena.name" . }}'}
      volumes:
        - name: backups
          secret: {secretName: '{{ include "catena.name" . }}-backups', optional: true}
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
            - {name: CATENA_CTL_BUCKET, valueFrom: {secretKeyRef: {name: '{{ include "catena.name" . }}-backups', key: backup-bucket, optional: true}}}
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
metadata: {name: '{{ include "catena.name" . }}', namespace: '{{ .Release.Namespace }}'}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: '{{ include "catena.name" . }}'}
