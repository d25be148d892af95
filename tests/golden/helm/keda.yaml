apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: quorum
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
  name: quorum-control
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
  name: quorum-worker
spec:
  maxUnavailable: 50%
  selector:
    matchLabels:
      app.kubernetes.io/component: worker
      app.kubernetes.io/instance: quorum
      app.kubernetes.io/name: quorum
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
  name: quorum-dashboard-data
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
  name: quorum-dashboard-fleet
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
  name: quorum-dashboard-throughput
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
  name: quorum-dashboard-training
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
  name: quorum-run
spec:
  accessModes:
  - ReadWriteOnce
  resources:
    requests:
      storage: 20Gi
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
  name: quorum-coordinator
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
  name: quorum-learner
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
  name: quorum-worker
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
        - --log=info
        command:
        - rollout-worker
        env:
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: QUORUM_COORDINATOR
          value: https://quorum-coordinator:7070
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
        image: quorum:cpu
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
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 130
      volumes:
      - emptyDir: {}
        name: cache
      - emptyDir: {}
        name: tmp
      - name: certs
        secret:
          defaultMode: 288
          secretName: quorum-member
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
  name: quorum-coordinator
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: coordinator
      app.kubernetes.io/instance: quorum
      app.kubernetes.io/name: quorum
  serviceName: quorum-coordinator
  template:
    metadata:
      annotations:
        checksum/config: 01ba4719c80b6fe911b091a7c05124b64eeece964e09c058ef8f9805daca546b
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
        - --log=info
        - --set=cluster.join_seconds=1800
        - --set=run.dir=/var/lib/quorum/run
        - --set=learner.ranks=1
        - --set=cluster.listen=0.0.0.0:7070
        - --set=cluster.http=0.0.0.0:7071
        - --set=cluster.tls_cert=/etc/quorum/coordinator/cert.pem
        - --set=cluster.tls_key=/etc/quorum/coordinator/key.pem
        - --set=cluster.tls_client_ca=/etc/quorum/coordinator/ca.pem
        - --set=cluster.token_file=/etc/quorum/coordinator/token
        command:
        - coordinator
        image: quorum:cpu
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
        - mountPath: /etc/quorum/coordinator
          name: certs
          readOnly: true
      enableServiceLinks: false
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
          claimName: quorum-run
      - emptyDir: {}
        name: tmp
      - name: certs
        secret:
          defaultMode: 288
          secretName: quorum-coordinator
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
  name: quorum-learner
spec:
  podManagementPolicy: Parallel
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: learner
      app.kubernetes.io/instance: quorum
      app.kubernetes.io/name: quorum
  serviceName: quorum-learner
  template:
    metadata:
      annotations:
        checksum/config: 01ba4719c80b6fe911b091a7c05124b64eeece964e09c058ef8f9805daca546b
      labels:
        app.kubernetes.io/component: learner
        app.kubernetes.io/instance: quorum
        app.kubernetes.io/name: quorum
    spec:
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: coordinator
                app.kubernetes.io/instance: quorum
                app.kubernetes.io/name: quorum
            topologyKey: kubernetes.io/hostname
      automountServiceAccountToken: false
      containers:
      - args:
        - --rank=$(RANK)
        - --world=1
        - --metrics=0.0.0.0:7072
        - --join-seconds=1800
        - --log=info
        - --stay
        command:
        - learner
        env:
        - name: RANK
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
        - name: QUORUM_COORDINATOR
          value: https://quorum-coordinator:7070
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
        image: quorum:cpu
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
        - mountPath: /etc/quorum/member
          name: certs
          readOnly: true
      enableServiceLinks: false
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
          claimName: quorum-run
      - emptyDir: {}
        name: tmp
      - name: certs
        secret:
          defaultMode: 288
          secretName: quorum-member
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
  name: quorum-coordinator
spec:
  podMetricsEndpoints:
  - authorization:
      credentials:
        key: token
        name: quorum-member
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
      replacement: quorum
      targetLabel: job
    - action: replace
      sourceLabels:
      - __meta_kubernetes_pod_label_app_kubernetes_io_component
      targetLabel: role
    scheme: https
    tlsConfig:
      ca:
        secret:
          key: ca.pem
          name: quorum-member
      serverName: quorum-coordinator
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
  name: quorum-member
spec:
  podMetricsEndpoints:
  - authorization:
      credentials:
        key: token
        name: quorum-member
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
      replacement: quorum
      targetLabel: job
    - action: replace
      sourceLabels:
      - __meta_kubernetes_pod_label_app_kubernetes_io_component
      targetLabel: role
    scheme: https
    tlsConfig:
      ca:
        secret:
          key: ca.pem
          name: quorum-member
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
  name: quorum
spec: as deploy/prometheus/alerts.yml
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: quorum-worker
spec:
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown:
          stabilizationWindowSeconds: 600
  cooldownPeriod: 600
  maxReplicaCount: 64
  minReplicaCount: 0
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: quorum-worker
  triggers:
  - metadata:
      query: sum(quorum_coordinator_prompts{job="quorum",namespace="training",state=~"ready|leased"})
      serverAddress: http://prometheus-operated.monitoring:9090
      threshold: '16'
    type: prometheus
