{{- $name := include "quorum.fullname" . -}}
{{- $root := . -}}
{{- $tls := ne .Values.tls.source "none" -}}
{{- $certManager := eq .Values.tls.source "certManager" -}}
{{- $monitors := and .Values.monitoring.podMonitor.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor") -}}
{{- if $monitors }}
{{- range $side, $ports := dict "coordinator" (list "http") "member" (include "quorum.metricsPorts" . | fromJsonArray) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}-{{ $side }}
  labels:
    {{- include "quorum.labels" $root | nindent 4 }}
    {{- with $root.Values.monitoring.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels: {{- include "quorum.selector" $root | nindent 6 }}
    matchExpressions:
      - { key: app.kubernetes.io/component, operator: In, values: {{ ternary "[coordinator]" "[learner, worker]" (eq $side "coordinator") }} }
  podMetricsEndpoints:
    {{- range $port := $ports }}
    - port: {{ $port }}
      path: /metrics
      interval: {{ $root.Values.monitoring.podMonitor.interval }}
      # quorum_coordinator_workers keeps its own `role`.
      honorLabels: true
      {{- if $tls }}
      scheme: https
      authorization:
        credentials: { name: {{ ternary $root.Values.tls.tokenSecret $root.Values.tls.memberSecret $certManager }}, key: token }
      tlsConfig:
        # Pods are scraped by address; their certificates carry names.
        serverName: {{ ternary (printf "%s-coordinator" $name) "quorum-member" (eq $side "coordinator") }}
        ca:
          {{- if $certManager }}
          secret: { name: {{ $name }}-member-tls, key: ca.crt }
          {{- else }}
          secret: { name: {{ $root.Values.tls.memberSecret }}, key: ca.pem }
          {{- end }}
      {{- end }}
      relabelings:
        # A pod that is still waiting for its vLLM is not a target that is down.
        - { action: keep, sourceLabels: [__meta_kubernetes_pod_phase], regex: Running }
        # Dashboards and alerts see one job a release.
        - { action: replace, targetLabel: job, replacement: {{ $name }} }
        - { action: replace, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component], targetLabel: role }
    {{- end }}
{{- end }}
{{- end }}
{{- if and .Values.monitoring.prometheusRule.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule") }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "quorum.labels" . | nindent 4 }}
    {{- with .Values.monitoring.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboards.enabled }}
{{- range $path, $_ := .Files.Glob "files/dashboards/*.json" }}
{{- $dashboard := base $path | trimSuffix ".json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard-{{ $dashboard }}
  labels:
    {{- include "quorum.labels" $root | nindent 4 }}
    {{- with $root.Values.monitoring.dashboards.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
data:
  quorum-{{ $dashboard }}.json: |
    {{- $root.Files.Get $path | nindent 4 }}
{{- end }}
{{- end }}
