# docs/operating/kubernetes.md explains how to install the chart and found the cluster.
# After a change of these defaults or of the templates, render the plain manifest again, in node/packaging/:
#   helm template keepstone helm > kubernetes.yaml

# `cluster`: you found the store with commands that Helm prints. `single`: one pod that sets itself up, and cannot grow to more.
# A release cannot change its mode.
mode: cluster

# The default target of node/packaging/Containerfile, not `server`.
image: registry.example.com/keepstone:0.6.0
# Names of Secrets.
imagePullSecrets: []

# Only for the mode `cluster`, as is `partitions`.
# One zone with one node, or at least three zones. Each is a StatefulSet. No two pods share a machine.
zones:
  - {name: a, nodeSelector: {topology.kubernetes.io/zone: zone-a}}
  - {name: b, nodeSelector: {topology.kubernetes.io/zone: zone-b}}
  - {name: c, nodeSelector: {topology.kubernetes.io/zone: zone-c}}
nodesPerZone: 1
# Pods that may vanish from the values above, because `keepstone node remove` has taken them out of the cluster.
removedPods: []

# The volumes of each pod. The first also holds the node's files and secrets. Use ext4, XFS, btrfs or ZFS.
drives:
  count: 1
  size: 100Gi
  # Empty: the default class.
  storageClass: ""
# The group that gets the volumes. With false, the platform must choose one, as OpenShift does.
fsGroup: 10001

# Neither can change once the cluster is founded. Partitions split by themselves. Give 16 if there will be 12 nodes or more.
region: us-east-1
partitions: 4
# Set it to 10 together with the new image, to keep the way back to release 0.5.0 open. With 0, the level rises by itself.
holdLevel: 0

# A Secret of type kubernetes.io/tls. With it, the S3 port serves only HTTPS.
tlsSecret: ""
# Set it when you remove tlsSecret. Without it, a pod keeps its S3 port closed while others still have a certificate.
plainHttp: false
# Base domains for requests to BUCKET.DOMAIN.
domains: []
# Addresses or networks whose X-Forwarded-For and X-Forwarded-Proto count, such as those of the ingress controller.
trustedProxies: []

service:
  type: ClusterIP
  annotations: {}

ingress:
  # Empty: no Ingress. If the host is one of `domains`, the Ingress also serves *.HOST.
  host: ""
  className: ""
  # A Secret with the certificate that the controller serves.
  tlsSecret: ""
  annotations: {}

# Needs the Prometheus Operator.
serviceMonitor:
  enabled: false
  labels: {}

resources:
  requests: {cpu: "1", memory: 2Gi}
tolerations: []

# The rest is only for the mode `single`.

# The root key: either both keys, or a Secret that has them in these two fields.
root:
  accessKey: ""
  secretKey: ""
  existingSecret: ""
  accessKeyField: rootUser
  secretKeyField: rootPassword
# A volume claim in place of `drives`. It may hold a store, or MinIO's data.
existingClaim: ""
# The owner of the files on that claim. With 0, the pod runs as the image's user, 10001.
runAsUser: 0
# Each has the keys of a [[bucket]] in docs/operating/apply.md, such as {name: photos, versioning: true}.
buckets: []
# Each has a `name` and a `document`, as YAML or as JSON text.
policies: []
# Each has a `name`, which is also its access key, and `policies`. Give either its `secretKey`, or an `existingSecret` that has the key in
# the field `secretKey`, or in the one that `secretKeyField` names.
users: []
nodeSelector: {}
# More variables, in the form of Kubernetes, and more flags for `keepstone server`.
extraEnv: []
extraArgs: []
