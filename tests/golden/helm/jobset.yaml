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
  maxUnavailable: 25%
  selector:
    matchLabels:
      app.kubernetes.io/component: worker
      app.kubernetes.io/instance: quorum
      app.kubernetes.io/name: quorum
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
  - ReadWriteMany
  resources:
    requests:
      storage: 100Gi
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
  replicas: 2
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
        - --insecure
        command:
        - rollout-worker
        env:
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: QUORUM_COORDINATOR
          value: http://quorum-coordinator:7070
        - name: QUORUM_ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        image: quorum:cpu
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /healthz
            port: metrics
            scheme: HTTP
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
            scheme: HTTP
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
            scheme: HTTP
          periodSeconds: 5
        volumeMounts:
        - mountPath: /var/lib/quorum
          name: cache
        - mountPath: /tmp
          name: tmp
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
---
apiVersion: jobset.x-k8s.io/v1alpha2
kind: JobSet
metadata:
  labels:
    app.kubernetes.io/instance: quorum
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: quorum
    app.kubernetes.io/version: 0.6.0
    helm.sh/chart: quorum-0.6.0
  name: quorum
spec:
  failurePolicy:
    maxRestarts: 3
    rules:
    - action: FailJobSet
      name: stoppedBySentinel
      onJobFailureReasons:
      - PodFailurePolicy
      targetReplicatedJobs:
      - coordinator
  replicatedJobs:
  - name: coordinator
    replicas: 1
    template:
      spec:
        backoffLimit: 3
        completions: 1
        parallelism: 1
        podFailurePolicy:
          rules:
          - action: FailJob
            onExitCodes:
              containerName: coordinator
              operator: In
              values:
              - 3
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
              - --progress=json
              - --log=info
              - --set=cluster.join_seconds=1800
              - --set=run.dir=/var/lib/quorum/run
              - --set=learner.ranks=1
              - --set=cluster.listen=0.0.0.0:7070
              - --set=cluster.http=0.0.0.0:7071
              - --insecure
              command:
              - coordinator
              image: quorum:cpu
              imagePullPolicy: IfNotPresent
              livenessProbe:
                failureThreshold: 6
                httpGet:
                  path: /healthz
                  port: http
                  scheme: HTTP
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
                  scheme: HTTP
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
                  scheme: HTTP
                periodSeconds: 5
              volumeMounts:
              - mountPath: /var/lib/quorum
                name: run
              - mountPath: /tmp
                name: tmp
            enableServiceLinks: false
            restartPolicy: Never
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
  - name: learner
    replicas: 1
    template:
      spec:
        backoffLimit: 3
        completionMode: Indexed
        completions: 1
        parallelism: 1
        template:
          metadata:
            annotations:
              checksum/config: 01ba4719c80b6fe911b091a7c05124b64eeece964e09c058ef8f9805daca546b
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
              - --log=info
              - --insecure
              command:
              - learner
              env:
              - name: RANK
                valueFrom:
                  fieldRef:
                    fieldPath: metadata.labels['batch.kubernetes.io/job-completion-index']
              - name: QUORUM_COORDINATOR
                value: http://quorum-coordinator:7070
              - name: QUORUM_ID
                valueFrom:
                  fieldRef:
                    fieldPath: metadata.name
              image: quorum:cpu
              imagePullPolicy: IfNotPresent
              livenessProbe:
                failureThreshold: 6
                httpGet:
                  path: /healthz
                  port: metrics
                  scheme: HTTP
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
                  scheme: HTTP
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
                  scheme: HTTP
                periodSeconds: 5
              volumeMounts:
              - mountPath: /var/lib/quorum
                name: run
              - mountPath: /tmp
                name: tmp
            enableServiceLinks: false
            restartPolicy: OnFailure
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
  successPolicy:
    operator: All
    targetReplicatedJobs:
    - coordinator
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
  - honorLabels: true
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
  - honorLabels: true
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
