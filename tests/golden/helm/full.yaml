apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote
spec:
  egress:
  - to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/instance: quorum
          app.kubernetes.io/name: quorum
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    to:
    - namespaceSelector: {}
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/instance: quorum
          app.kubernetes.io/name: quorum
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
    ports:
    - port: 7071
      protocol: TCP
    - port: 7072
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: quorum
      app.kubernetes.io/name: quorum
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote-control
spec:
  maxUnavailable: 0
  selector:
    matchExpressions:
    - key: app.kubernetes.io/component
      operator: In
      values:
      - coordinator
      - learner
    matchLabels:
      app.kubernetes.io/instance: quorum
      app.kubernetes.io/name: quorum
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote-worker
spec:
  maxUnavailable: 25%
  selector:
    matchLabels:
      app.kubernetes.io/component: worker
      app.kubernetes.io/instance: quorum
      app.kubernetes.io/name: quorum
---
apiVersion: v1
data:
  run.toml: '[rollout]

    group_size = 16

    [checkpoint]

    every = 5

    '
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote-run
---
apiVersion: v1
data:
  quorum-data.json: as deploy/grafana/dashboards/data.json
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    grafana_dashboard: '1'
    helm.sh/chart: quorum-0.6.0
  name: vote-dashboard-data
---
apiVersion: v1
data:
  quorum-fleet.json: as deploy/grafana/dashboards/fleet.json
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    grafana_dashboard: '1'
    helm.sh/chart: quorum-0.6.0
  name: vote-dashboard-fleet
---
apiVersion: v1
data:
  quorum-throughput.json: as deploy/grafana/dashboards/throughput.json
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    grafana_dashboard: '1'
    helm.sh/chart: quorum-0.6.0
  name: vote-dashboard-throughput
---
apiVersion: v1
data:
  quorum-training.json: as deploy/grafana/dashboards/training.json
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    grafana_dashboard: '1'
    helm.sh/chart: quorum-0.6.0
  name: vote-dashboard-training
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote-run
spec:
  accessModes:
  - ReadWriteMany
  resources:
    requests:
      storage: 1Ti
  storageClassName: nfs
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote-coordinator
spec:
  clusterIP: None
  ports:
  - appProtocol: grpc
    name: grpc
    port: 7070
    targetPort: grpc
  - name: http
    port: 7071
    targetPort: http
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: coordinator
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/name: quorum
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote-learner
spec:
  clusterIP: None
  ports:
  - name: metrics
    port: 7072
    targetPort: metrics
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: learner
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/name: quorum
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote-worker
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: worker
      app.kubernetes.io/instance: quorum
      app.kubernetes.io/name: quorum
  strategy:
    rollingUpdate:
      maxSurge: 25%
      maxUnavailable: 25%
    type: RollingUpdate
  template:
    metadata:
      labels:
        app.kubernetes.io/component: worker
        app.kubernetes.io/instance: quorum
        app.kubernetes.io/name: quorum
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - --metrics=0.0.0.0:7072
        - --relay=$(POD_IP):7073
        - --join-seconds=1800
        - --stay
        - --log=debug
        command:
        - rollout-worker
        env:
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: QUORUM_COORDINATOR
          value: https://vote-coordinator:7070
        - name: QUORUM_ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: QUORUM_TLS_CA
          value: /etc/quorum/member/ca.pem
        - name: QUORUM_TLS_CERT
          value: /etc/quorum/member/cert.pem
        - name: QUORUM_TLS_KEY
          value: /etc/quorum/member/key.pem
        - name: QUORUM_TOKEN_FILE
          value: /etc/quorum/member/token
        - name: QUORUM_CACHE_DIR
          value: /tmp/cache
        - name: HF_TOKEN
          valueFrom:
            secretKeyRef:
              key: token
              name: hub
        image: registry.example/quorum:0.1.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: metrics
            scheme: HTTPS
          periodSeconds: 10
          timeoutSeconds: 5
        name: worker
        ports:
        - containerPort: 7072
          name: metrics
        - containerPort: 7073
          name: relay
        readinessProbe:
          failureThreshold: 6
          httpGet:
            path: /readyz
            port: metrics
            scheme: HTTPS
          periodSeconds: 5
        resources:
          limits:
            memory: 4Gi
          requests:
            cpu: '2'
            memory: 2Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 720
          httpGet:
            path: /healthz
            port: metrics
            scheme: HTTPS
          periodSeconds: 5
        volumeMounts:
        - mountPath: /var/lib/quorum
          name: cache
        - mountPath: /tmp
          name: tmp
        - mountPath: /etc/quorum/member
          name: certs
          readOnly: true
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 310
      volumes:
      - emptyDir: {}
        name: cache
      - emptyDir: {}
        name: tmp
      - name: certs
        projected:
          defaultMode: 288
          sources:
          - secret:
              items:
              - key: ca.crt
                path: ca.pem
              - key: tls.crt
                path: cert.pem
              - key: tls.key
                path: key.pem
              name: vote-member-tls
          - secret:
              items:
              - key: token
                path: token
              name: vote-token
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote-worker
spec:
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 600
  maxReplicas: 32
  metrics:
  - external:
      metric:
        name: quorum_coordinator_prompts
        selector:
          matchExpressions:
          - key: state
            operator: In
            values:
            - ready
            - leased
          matchLabels:
            job: vote
      target:
        averageValue: '8'
        type: AverageValue
    type: External
  minReplicas: 2
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: vote-worker
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote-coordinator
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: coordinator
      app.kubernetes.io/instance: quorum
      app.kubernetes.io/name: quorum
  serviceName: vote-coordinator
  template:
    metadata:
      annotations:
        checksum/config: c147ee1e927902da35e97a9e81ea17b88992f25cc19e91421f31bbf18c00a8e8
      labels:
        app.kubernetes.io/component: coordinator
        app.kubernetes.io/instance: quorum
        app.kubernetes.io/name: quorum
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - --continue
        - --stay
        - --progress=json
        - --log=debug
        - --config=/etc/quorum/run/run.toml
        - --set=cluster.join_seconds=1800
        - --set=data.train=/data/train.parquet
        - --set=eval.enabled=false
        - --set=model.path=/data/model
        - --set=objective.beta=0.02
        - --set=run.seed=7
        - --set=run.steps=200
        - --set=run.dir=/var/lib/quorum/geometry-1
        - --set=learner.ranks=1
        - --set=cluster.listen=0.0.0.0:7070
        - --set=cluster.http=0.0.0.0:7071
        - --set=cluster.tls_cert=/etc/quorum/coordinator/cert.pem
        - --set=cluster.tls_key=/etc/quorum/coordinator/key.pem
        - --set=cluster.tls_client_ca=/etc/quorum/coordinator/ca.pem
        - --set=cluster.token_file=/etc/quorum/coordinator/token
        command:
        - coordinator
        env:
        - name: QUORUM_CACHE_DIR
          value: /tmp/cache
        - name: HF_TOKEN
          valueFrom:
            secretKeyRef:
              key: token
              name: hub
        image: registry.example/quorum:0.1.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: http
            scheme: HTTPS
          periodSeconds: 10
          timeoutSeconds: 5
        name: coordinator
        ports:
        - containerPort: 7070
          name: grpc
        - containerPort: 7071
          name: http
        readinessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: http
            scheme: HTTPS
          periodSeconds: 5
        resources:
          limits:
            memory: 4Gi
          requests:
            cpu: '1'
            memory: 2Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 720
          httpGet:
            path: /healthz
            port: http
            scheme: HTTPS
          periodSeconds: 5
        volumeMounts:
        - mountPath: /var/lib/quorum
          name: run
        - mountPath: /tmp
          name: tmp
        - mountPath: /data
          name: data
          readOnly: true
        - mountPath: /etc/quorum/coordinator
          name: certs
          readOnly: true
        - mountPath: /etc/quorum/run
          name: config
          readOnly: true
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      nodeSelector:
        pool: control
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 60
      volumes:
      - name: run
        persistentVolumeClaim:
          claimName: vote-run
      - emptyDir: {}
        name: tmp
      - name: data
        persistentVolumeClaim:
          claimName: models
          readOnly: true
      - name: certs
        projected:
          defaultMode: 288
          sources:
          - secret:
              items:
              - key: ca.crt
                path: ca.pem
              - key: tls.crt
                path: cert.pem
              - key: tls.key
                path: key.pem
              name: vote-coordinator-tls
          - secret:
              items:
              - key: token
                path: token
              name: vote-token
      - configMap:
          name: vote-run
        name: config
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote-learner
spec:
  podManagementPolicy: Parallel
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: learner
      app.kubernetes.io/instance: quorum
      app.kubernetes.io/name: quorum
  serviceName: vote-learner
  template:
    metadata:
      annotations:
        checksum/config: c147ee1e927902da35e97a9e81ea17b88992f25cc19e91421f31bbf18c00a8e8
      labels:
        app.kubernetes.io/component: learner
        app.kubernetes.io/instance: quorum
        app.kubernetes.io/name: quorum
    spec:
      automountServiceAccountToken: false
      containers:
      - args:
        - --rank=$(RANK)
        - --world=1
        - --metrics=0.0.0.0:7072
        - --join-seconds=1800
        - --log=debug
        - --stay
        command:
        - learner
        env:
        - name: RANK
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
        - name: QUORUM_COORDINATOR
          value: https://vote-coordinator:7070
        - name: QUORUM_ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: QUORUM_TLS_CA
          value: /etc/quorum/member/ca.pem
        - name: QUORUM_TLS_CERT
          value: /etc/quorum/member/cert.pem
        - name: QUORUM_TLS_KEY
          value: /etc/quorum/member/key.pem
        - name: QUORUM_TOKEN_FILE
          value: /etc/quorum/member/token
        - name: QUORUM_CACHE_DIR
          value: /tmp/cache
        - name: HF_TOKEN
          valueFrom:
            secretKeyRef:
              key: token
              name: hub
        image: registry.example/quorum:0.1.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: metrics
            scheme: HTTPS
          periodSeconds: 10
          timeoutSeconds: 5
        name: learner
        ports:
        - containerPort: 7072
          name: metrics
        readinessProbe:
          failureThreshold: 6
          httpGet:
            path: /readyz
            port: metrics
            scheme: HTTPS
          periodSeconds: 5
        resources:
          limits:
            memory: 8Gi
          requests:
            cpu: '2'
            memory: 4Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 720
          httpGet:
            path: /healthz
            port: metrics
            scheme: HTTPS
          periodSeconds: 5
        volumeMounts:
        - mountPath: /var/lib/quorum
          name: run
        - mountPath: /tmp
          name: tmp
        - mountPath: /data
          name: data
          readOnly: true
        - mountPath: /etc/quorum/member
          name: certs
          readOnly: true
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 60
      tolerations:
      - effect: NoSchedule
        key: dedicated
        operator: Equal
        value: learner
      volumes:
      - name: run
        persistentVolumeClaim:
          claimName: vote-run
      - emptyDir: {}
        name: tmp
      - name: data
        persistentVolumeClaim:
          claimName: models
          readOnly: true
      - name: certs
        projected:
          defaultMode: 288
          sources:
          - secret:
              items:
              - key: ca.crt
                path: ca.pem
              - key: tls.crt
                path: cert.pem
              - key: tls.key
                path: key.pem
              name: vote-member-tls
          - secret:
              items:
              - key: token
                path: token
              name: vote-token
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote-coordinator
spec:
  commonName: vote-coordinator
  dnsNames:
  - localhost
  - vote-coordinator
  - vote-coordinator.training
  - vote-coordinator.training.svc
  issuerRef:
    group: cert-manager.io
    kind: ClusterIssuer
    name: cluster-authority
  privateKey:
    algorithm: ECDSA
    encoding: PKCS8
    size: 256
  secretName: vote-coordinator-tls
  usages:
  - digital signature
  - server auth
  - client auth
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: vote-member
spec:
  commonName: quorum-member
  dnsNames:
  - localhost
  - quorum-member
  issuerRef:
    group: cert-manager.io
    kind: ClusterIssuer
    name: cluster-authority
  privateKey:
    algorithm: ECDSA
    encoding: PKCS8
    size: 256
  secretName: vote-member-tls
  usages:
  - digital signature
  - server auth
  - client auth
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
    release: prometheus
  name: vote-coordinator
spec:
  podMetricsEndpoints:
  - authorization:
      credentials:
        key: token
        name: vote-token
    honorLabels: true
    interval: 5s
    path: /metrics
    port: http
    relabelings:
    - action: keep
      regex: Running
      sourceLabels:
      - __meta_kubernetes_pod_phase
    - action: replace
      replacement: vote
      targetLabel: job
    - action: replace
      sourceLabels:
      - __meta_kubernetes_pod_label_app_kubernetes_io_component
      targetLabel: role
    scheme: https
    tlsConfig:
      ca:
        secret:
          key: ca.crt
          name: vote-member-tls
      serverName: vote-coordinator
  selector:
    matchExpressions:
    - key: app.kubernetes.io/component
      operator: In
      values:
      - coordinator
    matchLabels:
      app.kubernetes.io/instance: quorum
      app.kubernetes.io/name: quorum
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
    release: prometheus
  name: vote-member
spec:
  podMetricsEndpoints:
  - authorization:
      credentials:
        key: token
        name: vote-token
    honorLabels: true
    interval: 5s
    path: /metrics
    port: metrics
    relabelings:
    - action: keep
      regex: Running
      sourceLabels:
      - __meta_kubernetes_pod_phase
    - action: replace
      replacement: vote
      targetLabel: job
    - action: replace
      sourceLabels:
      - __meta_kubernetes_pod_label_app_kubernetes_io_component
      targetLabel: role
    scheme: https
    tlsConfig:
      ca:
        secret:
          key: ca.crt
          name: vote-member-tls
      serverName: quorum-member
  selector:
    matchExpressions:
    - key: app.kubernetes.io/component
      operator: In
      values:
      - learner
      - worker
    matchLabels:
      app.kubernetes.io/instance: quorum
      app.kubernetes.io/name: quorum
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
    release: prometheus
  name: vote
spec: as deploy/prometheus/alerts.yml
