{{- if .Values.backups.enabled }}
apiVersion: batch/v1
kind: CronJob
metadata: {name: '{{ .Release.Name }}-backup', namespace: '{{ .Release.Namespace }}'}
spec:
  schedule: {{ toJson .Values.backups.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A job that cannot start, such as one without its Secret, must fail and let the next one run.
      activeDeadlineSeconds: 3000
      template:
        spec:
          {{- include "catena.pod" . | nindent 10 }}
          automountServiceAccountToken: false
          restartPolicy: Never
          volumes:
            - {name: data, emptyDir: {}}
            {{- if .Values.tls.enabled }}
            - name: tls
              secret: {secretName: {{ include "catena.tlsSecret" . | toJson }}, items: [{key: ca.crt, path: ca.crt}]}
            {{- end }}
            {{- if .Values.auth.enabled }}
            - name: root
              secret: {secretName: {{ include "catena.rootSecret" . | toJson }}}
            {{- end }}
          containers:
            - name: backup
              {{- include "catena.container" . | nindent 14 }}
              command: [/usr/local/bin/catena, backup, upload]
              args:
                - --endpoints={{ include "catena.endpoint" . }}
                - --encrypt-to=$(ENCRYPT_TO)
                - --keep={{ int .Values.backups.keep }}
                {{- if .Values.tls.enabled }}
                - --cacert=/etc/catena/tls/ca.crt
                {{- end }}
                {{- if .Values.auth.enabled }}
                - --root-password-file=/etc/catena/root/password
                {{- end }}
              env:
                - {name: TMPDIR, value: /data}
                - {name: CATENA_CTL_BUCKET, valueFrom: {secretKeyRef: {name: '{{ .Release.Name }}-backups', key: backup-bucket}}}
                - {name: ENCRYPT_TO, valueFrom: {secretKeyRef: {name: '{{ .Release.Name }}-backups', key: backup-encrypt-to}}}
              volumeMounts:
                {{- include "catena.mounts" . | nindent 16 }}
{{- end }}
