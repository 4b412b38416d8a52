---
# The pods create their ConfigMap, and note there that their cluster exists. As a part of the release, Helm or Argo CD could reset it.
apiVersion: v1
kind: ServiceAccount
metadata: {name: '{{ include "catena.name" . }}', namespace: '{{ .Release.Namespace }}'}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: '{{ include "catena.name" . }}', namespace: '{{ .Release.Namespace }}'}
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: ['{{ include "catena.name" . }}'], verbs: [get]}
  - {apiGroups: [''], resources: [configmaps], resourceNames: ['{{ include "catena.name" . }}'], verbs: [get, create, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: '{{ include "catena.name" . }}', namespace: '{{ .Release.Namespace }}'}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: '{{ include "catena.name" . }}'}
subjects:
  - {kind: ServiceAccount, name: '{{ include "catena.name" . }}', namespace: '{{ .Release.Namespace }}'}
