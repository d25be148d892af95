# Two FSDP2 ranks on CPUs. With `gpus: 1`, each takes a GPU.
learner:
  backend: torch
  ranks: 2
