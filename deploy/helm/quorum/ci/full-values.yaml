# Everything that can be on at once.
fullnameOverride: vote
image: { repository: registry.example/quorum, tag: "0.1.0", pullSecrets: [{ name: registry }] }
run:
  name: geometry-1
  settings: { run.steps: 200, run.seed: 7, objective.beta: 0.02, model.path: /data/model, data.train: /data/train.parquet, eval.enabled: false }
  config: |
    [rollout]
    group_size = 16
    [checkpoint]
    every = 5
  log: debug
env:
  - { name: QUORUM_CACHE_DIR, value: /tmp/cache }
  - { name: HF_TOKEN, valueFrom: { secretKeyRef: { name: hub, key: token } } }
coordinator: { nodeSelector: { pool: control } }
learner: { tolerations: [{ key: dedicated, operator: Equal, value: learner, effect: NoSchedule }] }
workers: { replicas: 6, drainSeconds: 300 }
autoscaling: { kind: hpa, minReplicas: 2, maxReplicas: 32, promptsPerWorker: 8 }
storage: { storageClass: nfs, size: 1Ti }
data: { existingClaim: models }
tls:
  source: certManager
  tokenSecret: vote-token
  issuerRef: { name: cluster-authority, kind: ClusterIssuer, group: cert-manager.io }
monitoring:
  podMonitor: { labels: { release: prometheus } }
  prometheusRule: { labels: { release: prometheus } }
