# Four learner pods of one GPU, and workers on the processor.
run:
  settings: { model.path: /data/model, train.precision: bf16 }
learner:
  ranks: 4
  gpus: 1
  nodeSelector: { nvidia.com/gpu.present: "true" }
  tolerations: [{ key: nvidia.com/gpu, operator: Exists, effect: NoSchedule }]
data: { existingClaim: models }
