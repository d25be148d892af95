{{- $name := include "quorum.fullname" . -}}
{{- if eq .Values.autoscaling.kind "hpa" -}}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}-worker
  labels: {{- include "quorum.labels" . | nindent 4 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: {{ $name }}-worker }
  minReplicas: {{ .Values.autoscaling.minReplicas }}
  maxReplicas: {{ .Values.autoscaling.maxReplicas }}
  metrics:
    - type: External
      external:
        metric:
          name: quorum_coordinator_prompts
          selector:
            matchLabels: { job: {{ $name }} }
            matchExpressions:
              - { key: state, operator: In, values: [ready, leased] }
        target: { type: AverageValue, averageValue: {{ .Values.autoscaling.promptsPerWorker | quote }} }
  behavior:
    # Between two steps the queue is empty for a moment.
    scaleDown: { stabilizationWindowSeconds: 600 }
{{- else if eq .Values.autoscaling.kind "keda" -}}
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ $name }}-worker
  labels: {{- include "quorum.labels" . | nindent 4 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: {{ $name }}-worker }
  minReplicaCount: {{ .Values.autoscaling.minReplicas }}
  maxReplicaCount: {{ .Values.autoscaling.maxReplicas }}
  # The queue is empty while the learner updates. The cooldown delays only scaling to zero; the window delays the rest.
  cooldownPeriod: 600
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown: { stabilizationWindowSeconds: 600 }
  triggers:
    - type: prometheus
      metadata:
        serverAddress: {{ .Values.autoscaling.prometheus }}
        query: sum(quorum_coordinator_prompts{job={{ $name | quote }},namespace={{ .Release.Namespace | quote }},state=~"ready|leased"})
        threshold: {{ .Values.autoscaling.promptsPerWorker | quote }}
{{- end }}
