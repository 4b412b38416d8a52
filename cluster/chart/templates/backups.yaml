{{- if .Values.backups.enabled }}
{{- /* An upgrade with --reuse-values lacks the values that the previous chart did not have. */}}
{{- $account := .Values.backups.serviceAccount | default dict }}
{{- $accountName := $account.name }}
{{- if $account.create }}
{{- $accountName = $accountName | default (print (include "catena.name" .) "-backup") }}
{{- if eq $accountName (include "catena.name" .) }}
{{- fail "backups.serviceAccount.name is the account of the members: choose another name, or turn off backups.serviceAccount.create" }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ toJson $accountName }}
  namespace: '{{ .Release.Namespace }}'
  {{- with $account.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: false
---
{{- else if $account.annotations }}
{{- fail "backups.serviceAccount.annotations needs backups.serviceAccount.create: the chart does not change an existing account" }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata: {name: '{{ include "catena.name" . }}-backup', namespace: '{{ .Release.Namespace }}'}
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
          {{- with $accountName }}
          serviceAccountName: {{ toJson . }}
          {{- end }}
          # The job does not call the API server. IRSA and EKS Pod Identity mount tokens of their own.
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
                - {name: CATENA_CTL_BUCKET, valueFrom: {secretKeyRef: {name: '{{ include "catena.name" . }}-backups', key: backup-bucket}}}
                - {name: ENCRYPT_TO, valueFrom: {secretKeyRef: {name: '{{ include "catena.name" . }}-backups', key: backup-encrypt-to}}}
              volumeMounts:
                {{- include "catena.mounts" . | nindent 16 }}
{{- end }}
