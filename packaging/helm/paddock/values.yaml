# Values of the chart. Where Bitnami's ZooKeeper chart has the same setting, it has the same name.

image:
  registry: ""
  repository: paddock
  tag: ""                 # the chart's appVersion
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []         # names

nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local   # empty: members use short names, which are the same in every namespace
commonLabels: {}

replicaCount: 3           # change it by one at a time
minServerId: 1            # the myid of pod 0

tickTime: 2000
initLimit: 10
syncLimit: 5
maxClientCnxns: 60
maxSessionTimeout: 40000
preAllocSize: 65536
snapCount: ""
fourlwCommandsWhitelist: srvr, mntr, ruok
listenOnAllIPs: true      # a pod's own name may not resolve yet when it starts
autopurge:
  snapRetainCount: 3
  purgeInterval: 1
extraConfiguration: ""    # further lines of zoo.cfg; with paddock.store=disk set paddock.storeCache or a memory limit
jvmFlags: ""              # only -D counts
heapSize: ""              # no effect
logLevel: info
dataLogDir: ""            # a path such as /datalog gives the transaction log a volume of its own

containerPorts:
  client: 2181
  tls: 3181
  follower: 2888
  election: 3888
  adminServer: 8080
  metrics: 9141

service:
  type: ClusterIP
  annotations: {}
  disableBaseClientPort: false   # clients must use TLS
  ports:
    client: 2181
    tls: 3181

adminServer:
  expose: false           # true: a service NAME-admin; else only `kubectl port-forward` reaches it

# A secret has tls.crt, tls.key and ca.crt, as cert-manager writes them.
tls:
  client:
    enabled: false
    auth: need            # a certificate of the client: need, want or none
    existingSecret: ""
  quorum:
    enabled: false
    auth: need
    existingSecret: ""

metrics:
  enabled: false
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}

# Runs `paddock archive` in a pod of its own. The AdminServers then listen on their pods' addresses.
archive:
  enabled: false
  target: ""              # s3://BUCKET/PREFIX, or a folder in /archive
  existingClaim: ""       # a volume to mount as /archive
  existingSecret: ""      # has SUPER_DIGEST, PADDOCK_ADMIN_AUTHORIZATION and, for S3, the AWS_ variables
  interval: 10s
  keep: 7d
  extraEnvVars: []
  extraVolumes: []
  extraVolumeMounts: []
  resources:
    requests:
      cpu: 50m
      memory: 128Mi

persistence:
  enabled: true
  storageClass: ""        # "-" for none
  accessModes: [ReadWriteOnce]
  size: 8Gi
  annotations: {}
  dataLogDir:
    size: 8Gi

pdb:
  create: true
  maxUnavailable: 1

# Only members reach the quorum and election ports.
networkPolicy:
  enabled: true
  allowExternal: true     # false: clients need the label NAME-client: "true"

# With limits.memory the server keeps its tree and its buffers within it. Without, it counts on the memory of the node.
resources:
  requests:
    cpu: 100m
    memory: 256Mi

startupProbe:
  enabled: true
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 300
livenessProbe:
  enabled: true
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  enabled: true
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: 2

podSecurityContext:
  enabled: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
containerSecurityContext:
  enabled: true
  runAsNonRoot: true
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities:
    drop: [ALL]
  seccompProfile:
    type: RuntimeDefault

updateStrategy:
  type: RollingUpdate
terminationGracePeriodSeconds: 30    # a member hands over, and closes its connections within paddock.drainTimeMs (3 s)
podAntiAffinityPreset: soft    # hard: never two members on a node; no effect beside `affinity`
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
serviceAccount:
  name: ""
podLabels: {}
podAnnotations: {}
extraEnvVars: []
extraVolumes: []
extraVolumeMounts: []
initContainers: []
sidecars: []
