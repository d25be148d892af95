"""The small jobs that the tests train. They leave every timeout at its default."""

STEPS = 12

# The preset saves a checkpoint only after the last of these steps, so a learner that reloads must repeat all others.
NATIVE = (
    f"--preset digits-grpo --set run.steps={STEPS} --set rollout.prompts_per_step=8"
    " --set eval.enabled=false --set learner.threads=1"
)
TORCH = f"{NATIVE} --set learner.backend=torch --ranks 2"
# For tests that look at a running cluster, and need no result.
ENDLESS = f"{NATIVE} --set run.steps=5000 --set sentinel.on_trip=note"
