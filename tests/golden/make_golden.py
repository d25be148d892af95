"""Makes the golden values of this directory, independently of Quorum: `pip install numpy blake3`, then `python make_golden.py`. Takes a minute.

keys.json      numbers of sample and named streams            core/tests/golden.rs
learner.json   two steps of the learner, several settings     learner/tests/golden.rs
worker.json    tokens and log-probs of leases                 rollout-worker/tests/golden.rs
"""

import json
from pathlib import Path

import numpy as np

from counter_rng import PURPOSES, Stream
from llama import Llama, load
from objective import AdamW, advantages, divisor, dpo, grpo, learning_rate

HERE = Path(__file__).parent
MODEL = HERE.parent / "fixtures/llama_text"
FORBIDDEN = [0, 1]  # the control tokens <|endoftext|> and <|im_start|>; the stop token 2 and the markup <repo_name> may be drawn
STOP = 2
QUESTION = json.loads((MODEL / "expected.json").read_text())["cases"][0]


def keys():
    base = {"seed": 1, "purpose": "train", "step": 2, "prompt": 3, "sample": 4, "view": 5}
    other = [{}, {"seed": 2**40 + 7}, {"step": 99}, {"prompt": 2**33}, {"sample": 7}, {"view": 1}, {"step": 3, "prompt": 2}]
    other += [{"purpose": p} for p in PURPOSES if p != "train"]
    samples = []
    for change in other:
        key = base | change
        stream = Stream.of_sample(**key)
        samples.append(key | {"uniforms": [stream.uniform(c) for c in (0, 1, 2, 3, 17, 5000)]})
    named = []
    for name, numbers in (("data order", [1, 0]), ("data order", [1, 1]), ("random reward", [1, 5, 9]), ("views of step", [1, 5])):
        stream = Stream.named(name, numbers)
        named.append({"name": name, "numbers": numbers, "bits": [str(stream.bits(c)) for c in (0, 1, 8)], "permutation": stream.permutation(12)})
    return {"samples": samples, "named": named}


OBJECTIVE = {"kind": "grpo", "epsilon_low": 0.2, "epsilon_high": 0.3, "dual_clip": 3.0, "beta": 0.01, "kl_estimator": "k3_clamped", "loss_mean": "sequence"}
OBJECTIVE |= {"teacher_rate": 0.0, "entropy_bonus": 0.0, "label_smoothing": 0.0, "sft_weight": 0.0}
OBJECTIVE |= {"correction": "none", "correction_cap": 2.0, "correction_floor": 0.0}
OBJECTIVE |= {"ratio": "token", "clip": "ratio", "baseline": "mean", "advantage_epsilon": 1e-6, "scale_advantages": True, "skip_flat_groups": False}
OPTIM = {"learning_rate": 2e-3, "schedule": "constant", "warmup_steps": 0, "beta1": 0.9, "beta2": 0.999, "epsilon": 1e-3, "weight_decay": 0.01}
OPTIM |= {"grad_clip": 1.0, "gradient_batches": 1}
ROLLOUT = {"group_size": 4, "train_size": 0, "temperature": 1.0, "truncated": "as_voted", "max_new_tokens": 9}
SAMPLER = -10.0  # the log-prob that whoever sampled reports of every token
REWARDS = [[1, 0, 0, 1], [0, 0.5, 1, 0], [1, 1, 1, 1], [0, 0, 1, 0]]

# Every key of [objective] and [optim] and what [rollout] says to the learner stand at another value than the default in some case, and each case is told
# apart from the one without by the numbers.
CASES = [
    ("clips", {"epsilon_low": 0.03, "epsilon_high": 0.11, "dual_clip": 1.3, "beta": 0.07, "kl_estimator": "k3", "loss_mean": "token"},
     {"learning_rate": 2e-3, "schedule": "linear", "warmup_steps": 1, "beta1": 0.7, "beta2": 0.9, "weight_decay": 0.4, "grad_clip": 0.2, "gradient_batches": 4},
     {"temperature": 0.8, "train_size": 3}),
    ("sequence ratio", {"epsilon_low": 0.02, "epsilon_high": 0.05, "dual_clip": 0.0, "beta": 0.2, "kl_estimator": "k3_corrected", "loss_mean": "constant",
                        "ratio": "sequence", "scale_advantages": False, "skip_flat_groups": True},
     {"learning_rate": 1e-3, "schedule": "cosine", "weight_decay": 0.0, "grad_clip": 0.0, "gradient_batches": 2}, {"temperature": 1.3}),
    ("mask", {"advantage_epsilon": 0.25, "beta": 0.0, "skip_flat_groups": True}, {"warmup_steps": 4, "epsilon": 2e-2}, {"truncated": "mask"}),
    ("flat groups count", {"beta": 0.5}, {"learning_rate": 5e-3, "grad_clip": 0.01}, {"train_size": 2}),
    ("leave one out", {"baseline": "leave_one_out", "scale_advantages": False, "beta": 0.1}, {"learning_rate": 2e-3, "grad_clip": 0.0}, {}),
    ("clipped weights", {"clip": "weight", "epsilon_high": 0.04, "beta": 0.05, "loss_mean": "token"}, {"learning_rate": 2e-3, "gradient_batches": 4}, {}),
    ("entropy bonus", {"entropy_bonus": 0.06, "beta": 0.0}, {"learning_rate": 2e-3, "gradient_batches": 4}, {}),
    ("truncated importance", {"correction": "truncated", "correction_cap": 1.5, "beta": 0.0}, {"learning_rate": 2e-3, "gradient_batches": 4}, {}),
    ("masked importance", {"correction": "masked", "correction_cap": 5.0, "correction_floor": 0.1, "beta": 0.02, "entropy_bonus": 0.05}, {"learning_rate": 2e-3}, {"temperature": 0.8}),
    ("masked responses", {"correction": "masked", "correction_cap": 1.1, "ratio": "sequence", "beta": 0.0}, {"learning_rate": 2e-3, "gradient_batches": 2}, {}),
    ("distillation", {"kind": "distillation", "teacher_rate": 0.4, "loss_mean": "token"}, {"learning_rate": 1e-3, "gradient_batches": 2}, {"temperature": 0.8}),
    ("preferences", {"kind": "dpo", "beta": 0.3, "label_smoothing": 0.1, "sft_weight": 0.2}, {"learning_rate": 1e-3, "gradient_batches": 2}, {"temperature": 0.8}),
    ("supervised", {"kind": "sft", "loss_mean": "token"}, {"learning_rate": 3e-3, "schedule": "linear"}, {"temperature": 0.5}),
]


# Questions are put in these words to a policy that a teacher listens to; the teacher reads them as they are. "Hi" and a new line are tokens of their own.
PARAPHRASE, GREETING = "Hi\n{question}", [43, 76, 202]


def paraphrased(prompt):
    """The prompt with the greeting behind `user` and its new line, where the question begins."""
    user = max(i for i, token in enumerate(prompt) if token == 372)
    return prompt[: user + 2] + GREETING + prompt[user + 2 :]


def completions():
    """Responses of four prompts, drawn at random; whether a response stopped or was cut off."""
    stream = Stream.named("golden completions", [])
    groups, at = [], 0
    for slot in range(4):
        group = []
        for sample in range(4):
            cut = (slot + sample) % 3 == 0
            tokens = [3 + stream.below(381, at + i) for i in range(9 if cut else 3 + sample)]
            at += len(tokens)
            group.append({"tokens": tokens if cut else [*tokens, STOP], "cut": cut})
        groups.append(group)
    return groups


def pair(group, rewards):
    """The best and the worst paid response with their signs. All are equally likely to the sampler: of equally paid ones that with the smallest ids is taken."""
    if min(rewards) == max(rewards):
        return []
    first = lambda paid: min((c["tokens"] for c, r in zip(group, rewards) if r == paid))
    return [(first(max(rewards)), 1.0), (first(min(rewards)), -1.0)]


def run(objective, optim, rollout, groups, prompt):
    """Two steps of four."""
    config, w = load(MODEL)
    supervised, distils = objective["kind"] == "sft", objective["kind"] == "distillation"
    read = paraphrased(prompt) if distils else prompt
    model = Llama(config, 1.0 if supervised else rollout["temperature"], [] if supervised else FORBIDDEN)
    start, adam, steps = {k: v.copy() for k, v in w.items()}, AdamW(optim, w), []
    teacher = {k: v.copy() for k, v in w.items()}
    for step in range(2):
        rate = learning_rate(optim, 4, step)
        items, counts = [], {"groups_used": 0, "groups_zero_variance": 0, "groups_dropped": 0}
        for slot, group in enumerate(groups):
            group = group[:1] if supervised else group[: rollout["train_size"] or len(group)]
            gains = [1.0] * len(group) if supervised or distils else advantages(REWARDS[slot][: len(group)], objective["advantage_epsilon"], objective["scale_advantages"], objective["baseline"])
            kept = [(c["tokens"], a) for c, a in zip(group, gains) if supervised or not (rollout["truncated"] == "mask" and c["cut"])]
            if objective["kind"] == "dpo":
                kept = pair(group, REWARDS[slot])
            flat = all(a == 0 for _, a in kept)
            counts["groups_dropped" if not kept and objective["kind"] != "dpo" else "groups_zero_variance" if flat else "groups_used"] += 1
            if not (flat and objective["skip_flat_groups"]):
                items.append((slot, kept))
        score = lambda weights, tokens: model.score(weights, read, tokens)
        old = {(slot, k): score(w, t)[0] for slot, kept in items for k, (t, _) in enumerate(kept)}
        told = []
        parts = optim["gradient_batches"]
        for part in range(parts):
            slots = range(part * len(groups) // parts, (part + 1) * len(groups) // parts)
            mine = [(slot, kept) for slot, kept in items if slot in slots]
            if objective["kind"] == "dpo":
                mine = [item for item in mine if item[1]]
            pulled = [item for item in mine if any(a != 0 for _, a in item[1]) or objective["beta"] > 0 or objective["entropy_bonus"] > 0]
            if not pulled:
                continue
            by = divisor(objective, [len(t) for _, kept in mine for t, _ in kept], rollout["max_new_tokens"])
            grads = {k: np.zeros_like(v) for k, v in w.items()}
            sums = {"policy": 0.0, "kl": 0.0, "k3": 0.0, "entropy": 0.0, "tokens": 0, "clips": np.zeros(3), "ratios": [], "mismatch": 0.0, "apart": 0.0, "gaps": [], "margin": 9.0}
            for slot, kept in pulled:
                if objective["kind"] == "dpo":
                    better, worse = (score(w, tokens)[0] for tokens, _ in kept)
                    references = [score(start, tokens)[0] for tokens, _ in kept]
                    loss, gradients = dpo(objective, better, worse, *references, len(mine))
                for k, (tokens, gain) in enumerate(kept):
                    logp, entropy, tape = score(w, tokens)
                    if supervised:
                        scale = by * (len(tokens) if objective["loss_mean"] == "sequence" else 1)
                        policy, pull, grad, clips, ratio = -logp.sum() / scale, 0.0, np.full(len(tokens), -1 / scale), (0, 0, 0), np.ones(len(tokens))
                    else:
                        before = old[slot, k] if parts > 1 else logp
                        reference = model.score(teacher, prompt, tokens)[0] if distils else score(start, tokens)[0]
                        if distils:
                            gain = np.clip(reference - before, -5, 5)
                        if objective["kind"] == "dpo":
                            policy, pull, grad, clips, ratio, margin = (loss, 0)[k], 0.0, gradients[k], (0, 0, 0), np.ones(len(tokens)), 9.0
                        else:
                            policy, pull, grad, clips, ratio, margin = grpo(objective | ({"beta": 0} if distils else {}), logp, before, reference, gain, by, SAMPLER)
                        sums["margin"] = min(sums["margin"], margin)
                        if objective["beta"] > 0:
                            d = reference - logp
                            sums["k3"] += (np.exp(d) - d - 1).sum()
                        sums["mismatch"] = max(sums["mismatch"], np.abs(SAMPLER - old[slot, k]).max())
                        sums["apart"] += np.abs(SAMPLER - old[slot, k]).sum()
                        sums["gaps"].extend(old[slot, k] - SAMPLER)
                    model.pull(w, tokens, tape, grad, grads)
                    sums["policy"], sums["kl"], sums["entropy"] = sums["policy"] + policy, sums["kl"] + pull, sums["entropy"] + entropy.sum()
                    sums["tokens"], sums["clips"] = sums["tokens"] + len(tokens), sums["clips"] + clips
                    sums["ratios"].extend(ratio)
            norm, clipped = adam.step(w, grads, rate)
            told.append(sums | {"norm": norm, "clipped": clipped})
        for k in w:
            teacher[k] += objective["teacher_rate"] * (w[k] - teacher[k])
        total = lambda name: sum(t[name] for t in told)
        ratios = [r for t in told for r in t["ratios"]]
        steps.append({
            "loss": (total("policy") + total("kl")) / len(told), "policy_loss": total("policy") / len(told), "kl_loss": total("kl") / len(told),
            "kl": total("k3") / total("tokens"), "entropy": total("entropy") / total("tokens"), "grad_norm": total("norm") / len(told),
            "grad_clipped": total("clipped") / len(told), "clip_low": total("clips")[0] / total("tokens"),
            "clip_high": (total("clips")[1] + total("clips")[2]) / total("tokens"), "ratio_max": max(ratios), "ratio_mean": float(np.mean(ratios)),
            "mismatch_nats": max(t["mismatch"] for t in told), "mismatch_nats_mean": total("apart") / total("tokens"), "learning_rate": rate, "nonfinite": 0, **counts,
        })
        gaps = np.array([d for t in told for d in t["gaps"]])
        if len(gaps):
            p99 = 2 ** np.ceil(np.log2(np.quantile(np.abs(gaps), 0.99, method="inverted_cdf")))
            steps[-1] |= {"mismatch_nats_p99": min(p99, np.abs(gaps).max()), "mismatch_kl": (np.exp(gaps) - 1 - gaps).mean()}
        # What a step has nothing of is no figure.
        absent = ["kl", "kl_loss", "mismatch_nats", "mismatch_nats_mean", "mismatch_nats_p99", "mismatch_kl"] if supervised else [] if objective["beta"] > 0 else ["kl", "kl_loss"]
        steps[-1] |= dict.fromkeys(absent)
        assert min(t["margin"] for t in told) > 1e-4, "a ratio lies on the edge of a clip: other rounding would decide"
        print("   ", {k: round(float(v), 5) for k, v in steps[-1].items() if v is not None}, "clips", total("clips"))
    moved = {}
    for name, weights in w.items():
        change = (weights - start[name]).ravel()
        places = [0, len(change) // 3, len(change) - 1]
        moved[name] = {"sum": change.sum(), "norm": float(np.sqrt((change**2).sum())), "places": places, "values": change[places].tolist()}
    return {"steps": steps, "moved": moved}


def check_gradient(prompt):
    """The backward pass against differences of the forward pass."""
    config, w = load(MODEL)
    model, tokens, slope = Llama(config, 0.8, FORBIDDEN), [50, 60, 70, STOP], np.array([1.0, -2.0, 0.5, 3.0])
    grads = {k: np.zeros_like(v) for k, v in w.items()}
    model.pull(w, tokens, model.score(w, prompt, tokens)[2], slope, grads)
    for name, g in grads.items():
        place = np.unravel_index(np.abs(g).argmax(), g.shape)
        both = []
        for h in (1e-5, -1e-5):
            moved = w | {name: w[name].copy()}
            moved[name][place] += h
            both.append((model.score(moved, prompt, tokens)[0] * slope).sum())
        assert abs((both[0] - both[1]) / 2e-5 - g[place]) < 1e-6 * max(1, abs(g[place])), name


def learner():
    prompt, groups, cases = QUESTION["input_ids"], completions(), []
    check_gradient(prompt)
    for name, objective, optim, rollout in CASES:
        print(name)
        sections = OBJECTIVE | objective, OPTIM | optim, ROLLOUT | rollout
        cases.append({"name": name, "objective": sections[0], "optim": sections[1], "rollout": sections[2], **run(*sections, groups, prompt)})
    text = QUESTION["messages"][0]["content"]
    return {"text": text, "ids": prompt, "paraphrase": PARAPHRASE, "paraphrased": paraphrased(prompt), "forbidden": FORBIDDEN, "stop": STOP, "sampler": SAMPLER, "rewards": REWARDS, "groups": groups, "cases": cases}


def draw(logp, temperature, policy, top_p, top_k, u):
    """One token, and by how much another number would have given another."""
    if temperature == 0:
        order = np.sort(logp)
        return int(logp.argmax()), order[-1] - order[-2]
    p = np.exp(logp * policy / temperature)
    order = np.argsort(-p, kind="stable")
    kept, margin = len(order), 9.0
    if top_k:
        margin, kept = min(margin, 1 - p[order[top_k]] / p[order[top_k - 1]]), top_k
    if top_p < 1:
        tail = np.cumsum(p[order[:kept]][::-1]) / p[order[:kept]].sum()
        margin = min(margin, np.abs(tail - (1 - top_p)).min())
        kept = max(1, kept - int((tail <= 1 - top_p).sum()))
    q = np.zeros_like(p)
    q[order[:kept]] = p[order[:kept]]
    edges = np.cumsum(q) / q.sum()
    token = int((edges > u).argmax())
    return token, min(margin, edges[token] - u, u - edges[token - 1] if token else 9.0)


LEASES = [
    {"purpose": "train", "step": 3, "row": 5, "sampling": {"temperature": 0.7, "top_p": 0.85, "top_k": 0}},
    {"purpose": "train", "step": 4, "row": 5, "sampling": {"temperature": 0.7, "top_p": 1.0, "top_k": 20}},
    {"purpose": "train", "step": 4, "row": 6, "sampling": {"temperature": 1.2, "top_p": 1.0, "top_k": 0}},
    {"purpose": "eval_greedy", "step": 4, "row": 6, "sampling": {"temperature": 0.0, "top_p": 1.0, "top_k": 0}},
    {"purpose": "eval_sampled", "step": 4, "row": 6, "sampling": {"temperature": 1.0, "top_p": 1.0, "top_k": 0}},
    {"purpose": "eval_cool", "step": 4, "row": 6, "sampling": {"temperature": 0.3, "top_p": 1.0, "top_k": 0}},
]


def worker():
    config, w = load(MODEL)
    leases = []
    for lease in LEASES:
        s, answers = lease["sampling"], []
        policy = s["temperature"] or 1.0
        model = Llama(config, policy, FORBIDDEN)
        for sample in range(1 if s["temperature"] == 0 else 3):
            stream = Stream.of_sample(9, lease["purpose"], lease["step"], lease["row"], sample, 0)
            tokens, logps = [], []
            while len(tokens) < 8 and tokens[-1:] != [STOP]:
                logits, _ = model.forward(w, QUESTION["input_ids"] + tokens)
                logp = model.distribution(logits[-1].copy())
                token, margin = draw(logp, s["temperature"], policy, s["top_p"], s["top_k"], stream.uniform(len(tokens)))
                assert margin > 1e-6, "two tokens are as good as tied: other rounding would decide"
                tokens.append(token)
                logps.append(float(logp[token]))
            answers.append({"tokens": tokens, "logprobs": logps})
        leases.append(lease | {"answers": answers})
    return {"text": QUESTION["messages"][0]["content"], "seed": 9, "max_new_tokens": 8, "leases": leases}


def plain(x):
    return x.item() if hasattr(x, "item") else x


for name, make in (("keys", keys), ("learner", learner), ("worker", worker)):
    (HERE / f"{name}.json").write_text(json.dumps(make(), indent=1, default=plain) + "\n")
