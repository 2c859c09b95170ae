# An ensemble of three with metrics, and TLS from the secret paddock-tls: docs/operating/kubernetes.md.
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
        - port: 3181
    - ports:
        - port: 9141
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
    clientPortAddress=127.0.0.1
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
    metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
    metricsProvider.httpHost=0.0.0.0
    metricsProvider.httpPort=9141
    secureClientPort=3181
    sslQuorum=true
    ssl.keyStore.location=/tls/client/tls.crt
    ssl.keyStore.keyLocation=/tls/client/tls.key
    ssl.trustStore.location=/tls/client/ca.crt
    ssl.clientAuth=need
    ssl.quorum.keyStore.location=/tls/quorum/tls.crt
    ssl.quorum.keyStore.keyLocation=/tls/quorum/tls.key
    ssl.quorum.trustStore.location=/tls/quorum/ca.crt
    ssl.quorum.clientAuth=need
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
    - {name: tls, port: 3181, targetPort: tls}
    - {name: follower, port: 2888, targetPort: follower}
    - {name: election, port: 3888, targetPort: election}
    - {name: metrics, port: 9141, targetPort: metrics}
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
    - {name: tls, port: 3181, targetPort: tls}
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
        checksum/configuration: 92a5d98f2bb41b91ffab405de00a3f5e8524168416a936276fad1bd6a5054179
        prometheus.io/port: "9141"
        prometheus.io/scrape: "true"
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
            - {name: tls, containerPort: 3181}
            - {name: follower, containerPort: 2888}
            - {name: election, containerPort: 3888}
            - {name: admin, containerPort: 8080}
            - {name: metrics, containerPort: 9141}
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
            - {name: tls-client, mountPath: /tls/client, readOnly: true}
            - {name: tls-quorum, mountPath: /tls/quorum, readOnly: true}
      volumes:
        - {name: configuration, configMap: {name: paddock}}
        - {name: logs, emptyDir: {}}
        - {name: tmp, emptyDir: {}}
        - {name: tls-client, secret: {secretName: "paddock-tls"}}
        - {name: tls-quorum, secret: {secretName: "paddock-tls"}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: "8Gi"
