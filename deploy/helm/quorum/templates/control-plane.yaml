{{- $name := include "quorum.fullname" . -}}
{{- $pods := int (include "quorum.learnerPods" .) -}}
{{- if eq .Values.controlPlane.kind "StatefulSet" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-coordinator
  labels: {{- include "quorum.labels" . | nindent 4 }}
spec:
  # Never two: the run directory is locked, and the ledger fences by epoch.
  replicas: 1
  serviceName: {{ $name }}-coordinator
  selector:
    matchLabels:
      {{- include "quorum.selector" . | nindent 6 }}
      app.kubernetes.io/component: coordinator
  template:
    {{- include "quorum.coordinatorPod" . | nindent 4 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-learner
  labels: {{- include "quorum.labels" . | nindent 4 }}
spec:
  replicas: {{ $pods }}
  serviceName: {{ $name }}-learner
  # Ranks meet: none may wait for the one before it.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "quorum.selector" . | nindent 6 }}
      app.kubernetes.io/component: learner
  template:
    {{- include "quorum.learnerPod" (dict "root" . "rank" "metadata.labels['apps.kubernetes.io/pod-index']") | nindent 4 }}
{{- else -}}
apiVersion: jobset.x-k8s.io/v1alpha2
kind: JobSet
metadata:
  name: {{ $name }}
  labels: {{- include "quorum.labels" . | nindent 4 }}
spec:
  # The run is over when the coordinator is.
  successPolicy:
    operator: All
    targetReplicatedJobs: [coordinator]
  failurePolicy:
    maxRestarts: {{ .Values.controlPlane.maxRestarts }}
    rules:
      # This also ends the learner's pods.
      - name: stoppedBySentinel
        action: FailJobSet
        targetReplicatedJobs: [coordinator]
        onJobFailureReasons: [PodFailurePolicy]
  replicatedJobs:
    - name: coordinator
      replicas: 1
      template:
        spec:
          parallelism: 1
          completions: 1
          # A restarted coordinator goes on with the run; the others join again.
          backoffLimit: {{ .Values.controlPlane.maxRestarts }}
          # Status 3 is final: the sentinel has stopped the run. This policy needs restartPolicy Never.
          podFailurePolicy:
            rules:
              - action: FailJob
                onExitCodes: { containerName: coordinator, operator: In, values: [3] }
          template:
            {{- $pod := include "quorum.coordinatorPod" . | fromYaml }}
            {{- $_ := set $pod.spec "restartPolicy" "Never" }}
            {{- toYaml $pod | nindent 12 }}
    - name: learner
      replicas: 1
      template:
        spec:
          completionMode: Indexed
          parallelism: {{ $pods }}
          completions: {{ $pods }}
          backoffLimit: {{ mul .Values.controlPlane.maxRestarts $pods }}
          template:
            {{- $pod := include "quorum.learnerPod" (dict "root" . "rank" "metadata.labels['batch.kubernetes.io/job-completion-index']") | fromYaml }}
            {{- $_ := set $pod.spec "restartPolicy" "OnFailure" }}
            {{- toYaml $pod | nindent 12 }}
{{- end }}
