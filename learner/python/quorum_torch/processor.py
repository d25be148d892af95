"""Micro-batches through the checkpoint's own processor: one row for each response, and the model's own attention."""

from collections import defaultdict
from itertools import groupby

import torch
from PIL import Image
from torch import Tensor
from torch.nn.utils.rnn import pad_sequence
from transformers import AutoProcessor

from . import SetupError
from .batch import MicroBatch, Pack


class Processor:
    def __init__(self, model_dir: str) -> None:
        self._process = AutoProcessor.from_pretrained(model_dir, trust_remote_code=False)
        self._decode = self._process.tokenizer.decode
        self._mark: int = self._process.tokenizer.convert_tokens_to_ids(self._process.image_token)
        # The input that tells image tokens from text, if the model has one.
        self._types: list[str] = []

    def collate(self, packs: list[Pack], rgb: bytes, tower: bool, device: torch.device) -> MicroBatch:
        """As `batch.collate`, from the bytes of the images."""
        prompts, rest = [], memoryview(rgb)
        for pack in packs:
            images = []
            for width, height in pack["sizes"]:
                images.append(Image.frombytes("RGB", (width, height), rest[: 3 * width * height]))
                rest = rest[3 * width * height :]
            prompts.append((pack["ids"], images, pack["responses"]))
        if tower and not rgb:
            prompts.append(([self._mark], [Image.new("RGB", (64, 64), "white")], []))
        pixels: dict[str, list[Tensor]] = defaultdict(list)
        rows, types, predicting, seen = [], [], [], 0
        shown: list[int] = []
        for marked, images, responses in prompts or [([0], [], [])]:
            ids, kinds = self._expand(marked, images, pixels)
            for response in responses or [[]]:
                rows.append(ids + response)
                types.append(kinds + [0] * len(response))
                predicting.append([0] * (len(ids) - 1) + [1] * len(response) + [0])
                shown += range(seen, seen + len(images))
            seen += len(images)

        def padded(lines: list[list[int]]) -> Tensor:
            # At the end, where no real token sees it.
            return pad_sequence([torch.tensor(line) for line in lines], batch_first=True).to(device)

        inputs = {"input_ids": padded(rows)} | {name: padded(types) for name in self._types if seen}
        predictors = padded(predicting).flatten().nonzero().squeeze(1)
        stacked = {name: torch.cat(parts).to(device) for name, parts in pixels.items()}
        targets = inputs["input_ids"].flatten()[predictors + 1]
        return MicroBatch(inputs, predictors, targets, (stacked, shown) if seen else None)

    def _expand(
        self, marked: list[int], images: list[Image.Image], pixels: dict[str, list[Tensor]]
    ) -> tuple[list[int], list[int]]:
        """The ids and token types of a prompt. Adds its images' inputs to `pixels`.

        Only marks and the line breaks beside them, which may merge with the processor's own, are tokenised again. So
        control tokens that a question spells out stay text.
        """
        if marked.count(self._mark) != len(images):
            raise SetupError(f"the chat template must write one {self._process.image_token} for each image")
        ids: list[int] = []
        types: list[int] = []
        for _, tokens in groupby(marked, lambda token: token == self._mark or set(self._decode([token])) == {"\n"}):
            run = list(tokens)
            kinds = [0] * len(run)
            if n := run.count(self._mark):
                text, own, images = self._decode(run), images[:n], images[n:]
                made = self._process(text=[text], images=[own], add_special_tokens=False, return_tensors="pt")
                self._types = [name for name in made if name.endswith("token_type_ids")]
                run = made["input_ids"][0].tolist()
                kinds = made[self._types[0]][0].tolist() if self._types else [0] * len(run)
                for name in made.keys() - {"input_ids", "attention_mask", *self._types}:
                    pixels[name].append(made[name])
            ids += run
            types += kinds
        return ids, types
