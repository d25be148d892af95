# vLLM samples on two GPUs of each worker's pod; the learner has one of its own and trains adapters.
run:
  settings: { model.path: /data/model, train.precision: bf16, train.lora.rank: 12 }
learner:
  gpus: 1
  nodeSelector: { nvidia.com/gpu.present: "true" }
workers:
  gpus: 2
  engine:
    image: "vllm/vllm-openai:v0.32.0"
    model: /data/model
    args: [--max-model-len=4096]
    env: [{ name: VLLM_LOGGING_LEVEL, value: WARNING }]
  nodeSelector: { nvidia.com/gpu.present: "true" }
data: { existingClaim: models }
