# Takes the branches of the chart's templates that the default values do not.
image: {registry: registry.example.com, tag: 7, pullSecrets: [registry]}
commonLabels: {team: storage}
replicaCount: 5
minServerId: 11
snapCount: 10000000
maxSessionTimeout: 3600000
fourlwCommandsWhitelist: "*"
extraConfiguration: |
  # with: "quotes"
  globalOutstandingLimit=500
jvmFlags: -Djute.maxbuffer=4194304
heapSize: 1024
logLevel: ERROR
dataLogDir: /datalog
containerPorts: {client: 12181}
service: {type: LoadBalancer, annotations: {a: b}}
adminServer: {expose: true}
metrics: {enabled: true, serviceMonitor: {enabled: true, labels: {release: prometheus}}}
archive:
  enabled: true
  target: /archive/shop
  existingClaim: archive
  existingSecret: archive
  readOnly: true
  keep: 30d
  takeOver: line-000001
  serviceAccount: {annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::1:role/archive"}}
  podLabels: {azure.workload.identity/use: "true"}
  extraEnvVars: [{name: A, value: b}]
  extraVolumes: [{name: more, emptyDir: {}}]
  extraVolumeMounts: [{name: more, mountPath: /more}]
persistence: {storageClass: "-", annotations: {a: b}, labels: {a: b}, selector: {matchLabels: {a: b}}}
auth:
  client: {enabled: true, serverUsers: "alice, bob", serverPasswords: 'one, t"w\o*', clientUser: alice, clientPassword: one}
  quorum: {enabled: true, serverUsers: member, serverPasswords: three, learnerUser: member, learnerPassword: three}
networkPolicy: {allowExternal: false}
livenessProbe: {enabled: false}
podAntiAffinityPreset: hard
nodeSelector: {disk: ssd}
tolerations: [{key: storage, operator: Exists}]
topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]
priorityClassName: high
serviceAccount: {create: true, name: paddock, annotations: {a: b}}
podLabels: {a: b}
podAnnotations: {a: b}
extraEnvVars: [{name: A, value: b}]
extraVolumes: [{name: more, emptyDir: {}}]
extraVolumeMounts: [{name: more, mountPath: /more}]
initContainers: [{name: first, image: paddock}]
sidecars: [{name: beside, image: paddock}]
