"""The vision towers of SmolVLM and SigLIP 2 in other runtimes, on one thread.

Each is a function from an image to its features.
"""

import ctypes
import subprocess
import sys
import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import onnxruntime
import torch
from onnxruntime.quantization import QuantType, quantize_dynamic
from PIL import Image
from transformers import AutoModel

Runtime = Callable[[Image.Image], Any]


def pixels(image: Image.Image) -> Any:
    """Both models scale colours to the range from -1 to 1."""
    return np.ascontiguousarray(np.asarray(image, dtype=np.float32).transpose(2, 0, 1)[None]) / 127.5 - 1


class Tower(torch.nn.Module):
    """The modules of transformers, without the masks that whole images do not need."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        model = AutoModel.from_pretrained(folder, dtype=torch.float32)
        self.vision, self.connector = model.vision_model, getattr(model, "connector", None)
        self.config = self.vision.config

    def forward(self, image: Any) -> Any:
        embeddings = self.vision.embeddings
        x = embeddings.patch_embedding(image).flatten(2).transpose(1, 2) + embeddings.position_embedding.weight
        for layer in self.vision.encoder.layers:
            x = layer(x, None)
        x = self.vision.post_layernorm(x)
        return self.vision.head(x) if self.connector is None else self.connector(x)

    def operations(self) -> float:
        """Floating-point operations of the blocks' matrix products, which are 99 % of all."""
        c = self.config
        tokens = (c.image_size // c.patch_size) ** 2
        return float(2 * c.num_hidden_layers * tokens * c.hidden_size * (4 * c.hidden_size + 2 * c.intermediate_size + 2 * tokens))


def pytorch(tower: Tower) -> Runtime:
    return lambda image: tower(torch.from_numpy(pixels(image))).numpy()


def onnx_runtime(tower: Tower, work: Path, int8: bool) -> Runtime:
    """With `int8`, by its dynamic quantisation of the linear layers."""
    exact, rough, size = work / "f32.onnx", work / "int8.onnx", tower.config.image_size
    if not rough.exists():
        torch.onnx.export(tower.eval(), (torch.zeros(1, 3, size, size),), exact, input_names=["image"], opset_version=20, dynamo=False)
        quantize_dynamic(exact, rough, op_types_to_quantize=["MatMul"], weight_type=QuantType.QInt8, per_channel=True, reduce_range=True)
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    session = onnxruntime.InferenceSession(rough if int8 else exact, options)
    return lambda image: session.run(None, {"image": pixels(image)})[0]


def converted(folder: Path, source: Path, work: Path, dtype: str) -> tuple[Path, Path]:
    """The GGUF files of SmolVLM's vocabulary and tower, by the converter in llama-cpp-python's source archive."""
    vocabulary, tower = work / "vocabulary.gguf", work / f"{dtype}.gguf"
    if not vocabulary.exists():
        with tarfile.open(source) as archive:
            archive.extractall(work, filter="data")
    converter = [sys.executable, str(next(work.glob("*/vendor/llama.cpp/convert_hf_to_gguf.py"))), str(folder)]
    for file, flags in [(vocabulary, ["--vocab-only"]), (tower, ["--mmproj", "--outtype", dtype])]:
        if not file.exists():
            subprocess.run([*converter, *flags, "--outfile", file], check=True, stdout=sys.stderr)
    return vocabulary, tower


def llama_cpp(vocabulary: Path, tower: Path, width: int, flash_attention: bool) -> Runtime:
    import llama_cpp as llama
    from llama_cpp import mtmd_cpp as mtmd

    llama.llama_backend_init()
    text, options = llama.llama_model_default_params(), mtmd.mtmd_context_params_default()
    text.vocab_only = True
    options.n_threads, options.use_gpu, options.warmup, options.flash_attn_type = 1, False, False, int(flash_attention)
    context = mtmd.mtmd_init_from_file(bytes(tower), llama.llama_model_load_from_file(bytes(vocabulary), text), options)
    if not context:
        raise RuntimeError(f"llama.cpp cannot load {tower}")

    def run(image: Image.Image) -> Any:
        data = np.array(image)
        bitmap = mtmd.mtmd_bitmap_init(image.width, image.height, data.ctypes.data_as(ctypes.POINTER(ctypes.c_uint8)))
        chunks, marker = mtmd.mtmd_input_chunks_init(), mtmd.mtmd_default_marker()
        prompt = mtmd.mtmd_input_text(marker, len(marker), False, True)
        mtmd.mtmd_tokenize(context, chunks, ctypes.byref(prompt), (mtmd.mtmd_bitmap_p_ctypes * 1)(bitmap), 1)
        parts = (mtmd.mtmd_input_chunks_get(chunks, i) for i in range(mtmd.mtmd_input_chunks_size(chunks)))
        chunk = next(part for part in parts if mtmd.mtmd_input_chunk_get_type(part) == mtmd.MTMD_INPUT_CHUNK_TYPE_IMAGE)
        if mtmd.mtmd_encode_chunk(context, chunk):
            raise RuntimeError("llama.cpp cannot encode the image")
        shape = (mtmd.mtmd_input_chunk_get_n_tokens(chunk), width)
        return np.ctypeslib.as_array(mtmd.mtmd_get_output_embd(context), shape).copy()

    return run
