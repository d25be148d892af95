# Values of the chart; values.schema.json refuses everything else.

nameOverride: ""
fullnameOverride: ""

image:
  repository: quorum
  # Empty = cpu, or torch for a learner with that backend.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

run:
  # Directory of the run below /var/lib/quorum. Another name begins another run on the same volume.
  name: run
  # Settings, key: value, as `coordinator --set`; `coordinator config` prints all of them.
  settings: {}
  # A whole configuration file (TOML); settings are stronger.
  config: ""
  # Filter of the logs.
  log: info

# Environment variables of the coordinator, the learner and the workers, written as in a container, e.g.
#   - { name: QUORUM_CACHE_DIR, value: /tmp/cache }
#   - { name: HF_TOKEN, valueFrom: { secretKeyRef: { name: hub, key: token } } }
# The images keep their cache in /var/lib/quorum/.cache: on the run's volume, or for a worker in an emptyDir.
env: []

# StatefulSet: coordinator and learner stay up after the run, with their pages, also if the sentinel has stopped it.
# JobSet (jobset.sigs.k8s.io, 0.6 or later): they end with it. A run that the sentinel stops fails the JobSet for good.
controlPlane:
  kind: StatefulSet
  # Restarts of the whole JobSet.
  maxRestarts: 20

coordinator:
  resources:
    requests: { cpu: "1", memory: 2Gi }
    limits: { memory: 4Gi }
  nodeSelector: {}
  tolerations: []

learner:
  # native, or torch for PyTorch's FSDP2, which GPUs imply. Only the NetworkPolicy protects the traffic between ranks.
  backend: native
  # Ranks of all pods together. More than one needs torch.
  ranks: 1
  # GPUs of each pod, with one rank each; 0 = one rank on the processor.
  # Give a pod all that it may use of a node: between pods there is only TCP.
  gpus: 0
  # Of each pod.
  resources:
    requests: { cpu: "2", memory: 4Gi }
    limits: { memory: 8Gi }
  nodeSelector: {}
  tolerations: []

workers:
  replicas: 2
  # GPUs of each worker's vLLM; 0 = the processor.
  gpus: 0
  # vLLM in each worker's pod, which samples in its place on all of its GPUs together: their number must divide the
  # model's heads (deploy/README.md).
  engine:
    # E.g. vllm/vllm-openai:v0.32.0; empty = the worker's own engine.
    image: ""
    # The run's model: a directory below /data.
    model: ""
    # Further arguments of `vllm serve`, e.g. [--max-model-len=4096]. Unless they are given here, the chart adds the
    # flags for train.lora.rank, data.min_pixels and data.max_pixels. It reads those from run.settings and, with Helm
    # 3.17 or later, from run.config and its recipe. Add the flags for data.tiles and --max-num-seqs yourself
    # (deploy/README.md).
    args: []
    # The run's train.lora.rank if the chart cannot read it, as when QUORUM_SET sets it; 0 = read it.
    loraRank: 0
    # Environment variables of vLLM, written as in `env`.
    env: []
    resources:
      requests: { cpu: "4", memory: 32Gi }
      limits: { memory: 64Gi }
  # Hand weights on from worker to worker.
  relay: true
  # Seconds a worker that is told to stop (SIGTERM) may take to finish and submit what it holds; as long as a lease.
  drainSeconds: 120
  resources:
    requests: { cpu: "2", memory: 2Gi }
    limits: { memory: 4Gi }
  nodeSelector: {}
  tolerations: []

autoscaling:
  # none, hpa (needs an adapter that serves quorum_coordinator_prompts as external metric) or keda.
  kind: none
  minReplicas: 1
  maxReplicas: 16
  # Prompts that wait or are worked on, per worker.
  promptsPerWorker: 16
  # Prometheus that KEDA asks, e.g. http://prometheus-operated.monitoring:9090.
  prometheus: ""

# The run directory: ledger, checkpoints, metrics. Coordinator and learner share it.
storage:
  existingClaim: ""
  storageClass: ""
  # ReadWriteOnce puts the learner on the coordinator's node.
  accessMode: ReadWriteMany
  size: 100Gi

# A volume with models and data, seen by coordinator and learner at /data, read-only.
data:
  existingClaim: ""

# Certificates and token. Everything between pods is TLS with client certificates.
tls:
  # secret: two Secrets made from `coordinator certs DIR --host NAME` (NOTES.txt shows the commands);
  # certManager: certificates of cert-manager, and a Secret with the token; none: nothing is protected (--insecure).
  source: secret
  coordinatorSecret: quorum-coordinator
  memberSecret: quorum-member
  # With certManager.
  tokenSecret: quorum-token
  issuerRef: { name: "", kind: Issuer, group: cert-manager.io }

monitoring:
  # The dashboards' rates need an interval no longer than the scrape interval of Grafana's data source.
  podMonitor: { enabled: true, interval: 5s, labels: {} }
  prometheusRule: { enabled: true, labels: {} }
  # ConfigMaps for Grafana's sidecar.
  dashboards: { enabled: true, labels: { grafana_dashboard: "1" } }

podDisruptionBudget:
  enabled: true
  # Share of the workers that may go at once.
  workersMaxUnavailable: 25%

networkPolicy:
  enabled: true
  # Who may scrape: labels of its namespace.
  monitoringNamespaceLabels: { kubernetes.io/metadata.name: monitoring }
