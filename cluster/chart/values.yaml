# The image that cluster/Dockerfile builds, in your registry. It is required.
image: ""
imagePullSecrets: []

# The NAME of the store and its volumes, which cannot change later. The default is that of the release, or RELEASE-catena-store as a
# dependency of another chart.
fullnameOverride: ""

# Leaves the user and group ids to the cluster, as OpenShift requires.
assignedIds: false

# The number of members. It can change while the store runs. 0 stops the store, and keeps its members.
replicas: 3

# Kubernetes cannot change these later. To enlarge a volume, edit its PersistentVolumeClaim.
storage:
  size: 8Gi
  # Empty for the default class.
  className: ""

tls:
  enabled: true
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager creates it. The certificate needs the names
  # *.NAME.NAMESPACE.svc and NAME-client.NAMESPACE.svc, and the usages "server auth" and "client auth".
  # Without it, the chart creates the Secret NAME-tls, which is valid for 30 years.
  existingSecret: ""
  clusterDomain: cluster.local

auth:
  enabled: true
  # A Secret whose key `password` is the first password of root. Without it, the chart creates the Secret NAME-root.
  existingSecret: ""

backups:
  # The backups need a Secret NAME-backups with the keys `backup-bucket` and `backup-encrypt-to`.
  enabled: false
  schedule: "17 * * * *"
  keep: 168
  # The service account of the backup jobs, for a bucket that is reached with a role instead of keys.
  serviceAccount:
    create: false
    # With `create`, the default is NAME-backup. Without `create`, this names an existing account.
    name: ""
    # For the created account, such as eks.amazonaws.com/role-arn.
    annotations: {}

metrics:
  # Creates a PodMonitor for the Prometheus Operator. The pods always have the annotations prometheus.io/*.
  podMonitor: false
  labels: {}

# Further flags of `catena server`, such as --quota-backend-bytes=4294967296.
extraArgs: []

resources:
  requests: {cpu: 250m, memory: 128Mi}
nodeSelector: {}
tolerations: []
affinity: {}
