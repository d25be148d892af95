"""Two steps of DPO and of SFT by TRL's trainers and torch's AdamW, against tests/golden/learner.json, to which learner/tests/golden.rs holds the learner.

    python -m venv V && V/bin/pip install torch trl && V/bin/python bench/peers/check_trl_losses.py
"""
import json, tempfile
from pathlib import Path

import datasets, torch, transformers, trl

TESTS = Path(__file__).parents[2] / "tests"
MODEL = TESTS / "fixtures/llama_text"
GOLDEN = json.loads((TESTS / "golden/learner.json").read_text())


def policy(temperature):
    """Quorum's distribution: at a temperature, and without control tokens."""
    model = transformers.AutoModelForCausalLM.from_pretrained(MODEL, dtype=torch.float32)
    model.config.logit_scale = 1 / temperature
    # This model pads with the token that ends a turn; torch would give its embedding no gradient from the prompt, Quorum does.
    model.get_input_embeddings().padding_idx = None
    bias = torch.zeros(model.config.vocab_size).index_fill(0, torch.tensor(GOLDEN["forbidden"]), -1e4)
    model.lm_head.bias = torch.nn.Parameter(bias, requires_grad=False)
    return model


def common(scratch):
    return {"output_dir": scratch, "use_cpu": True, "bf16": False, "gradient_checkpointing": False, "report_to": "none"}


def preferences(case, scratch):
    o, temperature = case["objective"], case["rollout"]["temperature"]
    # TRL's "sigmoid" has no label smoothing; of one pair, "aot" is that loss with it. Its "sft" is a mean over all tokens of a batch, so pairs go one by one.
    config = trl.DPOConfig(**common(scratch), beta=o["beta"], label_smoothing=o["label_smoothing"], loss_type=["aot", "sft"], loss_weights=[1, o["sft_weight"]])
    unused = datasets.Dataset.from_list([{"prompt": "a", "chosen": " b", "rejected": " c"}])
    trainer = trl.DPOTrainer(policy(temperature), policy(temperature), config, train_dataset=unused)

    def pair(slot):
        paid = list(zip(GOLDEN["rewards"][slot], (c["tokens"] for c in GOLDEN["groups"][slot])))
        chosen, rejected = (min(tokens for reward, tokens in paid if reward == end(paid)[0]) for end in (max, min))
        return trainer.data_collator([{"prompt_ids": GOLDEN["ids"], "chosen_ids": chosen, "rejected_ids": rejected}])

    return trainer, lambda slots: [pair(slot) for slot in slots if len(set(GOLDEN["rewards"][slot])) > 1]


def supervised(case, scratch):
    ids = [GOLDEN["ids"] + group[0]["tokens"] for group in GOLDEN["groups"]]
    rows = [{"input_ids": row, "labels": [-100] * len(GOLDEN["ids"]) + row[len(GOLDEN["ids"]) :]} for row in ids]
    trainer = trl.SFTTrainer(policy(1.0), trl.SFTConfig(**common(scratch)), train_dataset=datasets.Dataset.from_list(rows))
    return trainer, lambda slots: [trainer.data_collator([rows[slot] for slot in slots])]


def compare(case, trainer, batches):
    model, o, slots = trainer.model.train(), case["optim"], len(GOLDEN["groups"])
    learned = {name: weights for name, weights in model.named_parameters() if weights.requires_grad}
    start = {name: weights.detach().clone() for name, weights in learned.items()}
    adam = torch.optim.AdamW(learned.values(), betas=(o["beta1"], o["beta2"]), eps=o["epsilon"], weight_decay=o["weight_decay"])
    for step, ours in enumerate(case["steps"], 1):
        adam.param_groups[0]["lr"], figures = ours["learning_rate"], []
        for part in torch.arange(slots).chunk(o["gradient_batches"]):
            adam.zero_grad()
            loss = torch.stack([trainer.compute_loss(model, batch) for batch in batches(part.tolist())]).mean()
            loss.backward()
            figures.append([loss.item(), torch.nn.utils.clip_grad_norm_(learned.values(), o["grad_clip"]).item()])
            adam.step()
        loss, norm = torch.tensor(figures, dtype=torch.float64).mean(0).tolist()
        apart = abs(loss - ours["loss"]), abs(norm / ours["grad_norm"] - 1)
        print(f"{case['name']}, step {step}: loss {loss:.6f}, {apart[0]:.0e} apart; gradient norm {norm:.5f}, {apart[1]:.0e} of it apart")
        assert max(apart) < 2e-5
    apart = max(abs((learned[name] - start[name]).norm().item() / moved["norm"] - 1) for name, moved in case["moved"].items())
    print(f"{case['name']}: how far each tensor moved is at most {apart:.0e} of it apart")
    assert apart < 1e-3


if __name__ == "__main__":
    print(f"TRL {trl.__version__}, torch {torch.__version__}")
    for make in (preferences, supervised):
        case = next(case for case in GOLDEN["cases"] if case["name"] == make.__name__)
        with tempfile.TemporaryDirectory() as scratch:
            compare(case, *make(case, scratch))
