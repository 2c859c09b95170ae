# An ensemble of three: docs/operating/kubernetes.md.
# Generated from the Helm chart by packaging/kubernetes/render.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: paddock
  labels:
    app.kubernetes.io/name: "paddock"
    app.kubernetes.io/instance: "paddock"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: "paddock"
      app.kubernetes.io/instance: "paddock"
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: "paddock"
              app.kubernetes.io/instance: "paddock"
    - ports:
        - port: 2181
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: paddock
  labels:
    app.kubernetes.io/name: "paddock"
    app.kubernetes.io/instance: "paddock"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: "paddock"
      app.kubernetes.io/instance: "paddock"
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: paddock
  labels:
    app.kubernetes.io/name: "paddock"
    app.kubernetes.io/instance: "paddock"
data:
  members: "3"
  zoo.cfg: |
    dataDir=/data
    clientPort=2181
    tickTime=2000
    initLimit=10
    syncLimit=5
    maxClientCnxns=60
    maxSessionTimeout=40000
    preAllocSize=65536
    autopurge.snapRetainCount=3
    autopurge.purgeInterval=1
    4lw.commands.whitelist=srvr, mntr, ruok
    admin.serverAddress=127.0.0.1
    admin.serverPort=8080
    standaloneEnabled=false
    quorumListenOnAllIPs=true
    electionPortBindRetry=0
    server.1=paddock-0.paddock-headless:2888:3888
    server.2=paddock-1.paddock-headless:2888:3888
    server.3=paddock-2.paddock-headless:2888:3888
---
apiVersion: v1
kind: Service
metadata:
  name: paddock-headless
  labels:
    app.kubernetes.io/name: "paddock"
    app.kubernetes.io/instance: "paddock"
spec:
  clusterIP: None
  # No member is ready before it has found the others.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: "paddock"
    app.kubernetes.io/instance: "paddock"
  ports:
    - {name: client, port: 2181, targetPort: client}
    - {name: follower, port: 2888, targetPort: follower}
    - {name: election, port: 3888, targetPort: election}
---
apiVersion: v1
kind: Service
metadata:
  name: paddock
  labels:
    app.kubernetes.io/name: "paddock"
    app.kubernetes.io/instance: "paddock"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: "paddock"
    app.kubernetes.io/instance: "paddock"
  ports:
    - {name: client, port: 2181, targetPort: client}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: paddock
  labels:
    app.kubernetes.io/name: "paddock"
    app.kubernetes.io/instance: "paddock"
spec:
  serviceName: paddock-headless
  replicas: 3
  # The first pod is not ready without a second one.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: "paddock"
      app.kubernetes.io/instance: "paddock"
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: paddock
        app.kubernetes.io/name: paddock
      annotations:
        checksum/configuration: d7463e7959f7595792c1fc766033b7a14554d773970eb93cdbd18dbd64a9821b
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsUser: 1000
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - podAffinityTerm:
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/instance: paddock
                    app.kubernetes.io/name: paddock
                topologyKey: kubernetes.io/hostname
              weight: 100
      containers:
        - name: paddock
          image: "paddock:0.9.0"
          imagePullPolicy: IfNotPresent
          command:
            - sh
            - -c
            - export ZOO_MY_ID=$((${POD_NAME##*-} + 1)); exec /docker-entrypoint.sh zkServer.sh start-foreground
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PADDOCK_SERVER, value: "127.0.0.1:2181"}
            - {name: RUST_LOG, value: "info"}
          ports:
            - {name: client, containerPort: 2181}
            - {name: follower, containerPort: 2888}
            - {name: election, containerPort: 3888}
            - {name: admin, containerPort: 8080}
          # Probes ask from inside, so the AdminServer need not listen on the pod's address.
          livenessProbe:
            exec:
              command: [wget, -q, -Y, "off", -O, "-", "http://127.0.0.1:8080/health/live"]
            failureThreshold: 6
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            exec:
              command: [wget, -q, -Y, "off", -O, "-", "http://127.0.0.1:8080/health/ready"]
            failureThreshold: 2
            periodSeconds: 5
            timeoutSeconds: 5
          startupProbe:
            exec:
              command: [wget, -q, -Y, "off", -O, "-", "http://127.0.0.1:8080/health/live"]
            failureThreshold: 300
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
            runAsNonRoot: true
            seccompProfile:
              type: RuntimeDefault
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: configuration, mountPath: /conf, readOnly: true}
            - {name: data, mountPath: /data}
            - {name: logs, mountPath: /logs}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: configuration, configMap: {name: paddock}}
        - {name: logs, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: "8Gi"
