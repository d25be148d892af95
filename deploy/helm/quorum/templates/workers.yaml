{{- $name := include "quorum.fullname" . -}}
{{- $engine := .Values.workers.engine -}}
{{- $all := int .Values.workers.gpus -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-worker
  labels: {{- include "quorum.labels" . | nindent 4 }}
spec:
  {{- if eq .Values.autoscaling.kind "none" }}
  replicas: {{ .Values.workers.replicas }}
  {{- end }}
  # Workers hold nothing that another cannot do again.
  strategy:
    type: RollingUpdate
    rollingUpdate: { maxSurge: 25%, maxUnavailable: 25% }
  selector:
    matchLabels:
      {{- include "quorum.selector" . | nindent 6 }}
      app.kubernetes.io/component: worker
  template:
    metadata:
      labels:
        {{- include "quorum.selector" . | nindent 8 }}
        app.kubernetes.io/component: worker
    spec:
      {{- include "quorum.podSecurity" . | nindent 6 }}
      # SIGTERM is the drain: the worker leases nothing more, submits what it holds and leaves. A hook that sent it
      # earlier would make the kubelet's own signal the second one, at which leases are given back unfinished.
      terminationGracePeriodSeconds: {{ add .Values.workers.drainSeconds 10 }}
      {{- with .Values.workers.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.workers.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $engine.image }}
      # Started before the worker and ended after it.
      # Its routes ask for no password, so it listens inside the pod alone.
      initContainers:
        - name: engine
          restartPolicy: Always
          image: {{ $engine.image }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [vllm, serve, {{ $engine.model | quote }}]
          args:
            - --host=127.0.0.1
            - --port=8000
            - --enable-scale-out
            - --logprobs-mode=processed_logprobs
            {{- if gt $all 1 }}
            - --tensor-parallel-size={{ $all }}
            {{- end }}
            {{- range concat (include "quorum.engineFlags" . | fromJsonArray) ($engine.args | default list) }}
            - {{ . | quote }}
            {{- end }}
          env:
            - { name: VLLM_SERVER_DEV_MODE, value: "1" }
            - { name: VLLM_ALLOW_RUNTIME_LORA_UPDATING, value: "1" }
            - { name: VLLM_NO_USAGE_STATS, value: "1" }
            # Caches and compiled kernels; its user has no name in the image.
            - { name: HOME, value: /tmp }
            - { name: USER, value: quorum }
            {{- with $engine.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          # From inside, as it listens there.
          startupProbe:
            exec: { command: [python3, -c, "import urllib.request; urllib.request.urlopen('http://127.0.0.1:8000/health', timeout=5)"] }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 360
          {{- include "quorum.containerSecurity" . | nindent 10 }}
          resources:
            {{- toYaml (mergeOverwrite (deepCopy $engine.resources) (dict "limits" (merge (dict "nvidia.com/gpu" $all) (default dict $engine.resources.limits)))) | nindent 12 }}
          volumeMounts:
            - { name: engine-tmp, mountPath: /tmp }
            - { name: engine, mountPath: /engine, readOnly: true }
            - { name: shm, mountPath: /dev/shm }
            {{- if .Values.data.existingClaim }}
            - { name: data, mountPath: /data, readOnly: true }
            {{- end }}
      {{- end }}
      containers:
        - name: worker
          image: {{ include "quorum.image" (dict "root" .) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [rollout-worker]
          args:
            {{- if $engine.image }}
            - --engine-url=http://127.0.0.1:8000
            - --engine-dir=/engine
            {{- end }}
            - --metrics=0.0.0.0:7072
            {{- if .Values.workers.relay }}
            - --relay=$(POD_IP):7073
            {{- else }}
            - --relay=off
            {{- end }}
            - --join-seconds=1800
            - --stay
            - --log={{ .Values.run.log }}
            {{- if eq .Values.tls.source "none" }}
            - --insecure
            {{- end }}
          env:
            {{- if .Values.workers.relay }}
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            {{- end }}
            {{- include "quorum.memberEnv" . | nindent 12 }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - { name: metrics, containerPort: 7072 }
            {{- if .Values.workers.relay }}
            - { name: relay, containerPort: 7073 }
            {{- end }}
          {{- include "quorum.probes" (dict "root" . "port" "metrics" "ready" "/readyz") | nindent 10 }}
          {{- include "quorum.containerSecurity" . | nindent 10 }}
          resources:
            {{- toYaml .Values.workers.resources | nindent 12 }}
          volumeMounts:
            - { name: cache, mountPath: /var/lib/quorum }
            - { name: tmp, mountPath: /tmp }
            {{- if $engine.image }}
            - { name: engine, mountPath: /engine }
            {{- end }}
            {{- if ne .Values.tls.source "none" }}
            - { name: certs, mountPath: /etc/quorum/member, readOnly: true }
            {{- end }}
      volumes:
        # For the image's QUORUM_CACHE_DIR, which the other pods have on the run's volume.
        - name: cache
          emptyDir: {}
        - name: tmp
          emptyDir: {}
        {{- if $engine.image }}
        # Each version of the weights, from the worker to vLLM.
        - name: engine
          emptyDir: {}
        - name: engine-tmp
          emptyDir: {}
        - name: shm
          emptyDir: { medium: Memory, sizeLimit: 8Gi }
        {{- with .Values.data.existingClaim }}
        - name: data
          persistentVolumeClaim: { claimName: {{ . }}, readOnly: true }
        {{- end }}
        {{- end }}
        {{- if ne .Values.tls.source "none" }}
        {{- include "quorum.certs" (dict "root" . "side" "member") | nindent 8 }}
        {{- end }}
