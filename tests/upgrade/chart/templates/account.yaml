---
# The members note in its annotations that their cluster exists, and find requests for a restore there. It lasts as long as the volumes.
apiVersion: v1
kind: ConfigMap
metadata: {name: '{{ .Release.Name }}', namespace: '{{ .Release.Namespace }}', annotations: {helm.sh/resource-policy: keep}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: '{{ .Release.Name }}', namespace: '{{ .Release.Namespace }}'}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: '{{ .Release.Name }}', namespace: '{{ .Release.Namespace }}'}
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: ['{{ .Release.Name }}'], verbs: [get]}
  - {apiGroups: [''], resources: [configmaps], resourceNames: ['{{ .Release.Name }}'], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: '{{ .Release.Name }}', namespace: '{{ .Release.Namespace }}'}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: '{{ .Release.Name }}'}
subjects:
  - {kind: ServiceAccount, name: '{{ .Release.Name }}', namespace: '{{ .Release.Namespace }}'}
