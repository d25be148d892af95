"""Writes SmolVLM as the two GGUF files that llama-server reads. Usage: llama_files.py MODEL_DIR OUT_DIR"""

import json
import sys
from pathlib import Path

import gguf
import numpy as np

source, out = Path(sys.argv[1]), Path(sys.argv[2])
config, tokenizer = (json.loads((source / name).read_text()) for name in ("config.json", "tokenizer.json"))
text, vision = config["text_config"], config["vision_config"]


def tensors():
    """As f32, from bf16."""
    data = (source / "model.safetensors").read_bytes()
    start = 8 + int.from_bytes(data[:8], "little")
    for name, entry in json.loads(data[8:start]).items():
        if name != "__metadata__":
            bits = np.frombuffer(data[start + entry["data_offsets"][0] : start + entry["data_offsets"][1]], "<u2")
            yield name, (bits.astype("<u4") << 16).view("<f4").reshape(entry["shape"])


decoder = gguf.GGUFWriter(out / "model.gguf", "llama")
decoder.add_block_count(text["num_hidden_layers"])
decoder.add_context_length(text["max_position_embeddings"])
decoder.add_embedding_length(text["hidden_size"])
decoder.add_feed_forward_length(text["intermediate_size"])
decoder.add_head_count(text["num_attention_heads"])
decoder.add_head_count_kv(text["num_key_value_heads"])
decoder.add_rope_freq_base(text["rope_theta"])
decoder.add_layer_norm_rms_eps(text["rms_norm_eps"])
added = {token["content"]: token["id"] for token in tokenizer["added_tokens"]}
ids = tokenizer["model"]["vocab"] | added
decoder.add_tokenizer_model("gpt2")
decoder.add_tokenizer_pre("smollm")
decoder.add_token_list(tokens := sorted(ids, key=ids.get))
decoder.add_token_types([gguf.TokenType.CONTROL if token in added else gguf.TokenType.NORMAL for token in tokens])
decoder.add_token_merges([merge if isinstance(merge, str) else " ".join(merge) for merge in tokenizer["model"]["merges"]])
decoder.add_bos_token_id(ids["<|im_start|>"])
decoder.add_eos_token_id(ids["<end_of_utterance>"])
decoder.add_add_bos_token(False)
decoder.add_chat_template(json.loads((source / "chat_template.json").read_text())["chat_template"])

tower = gguf.GGUFWriter(out / "tower.gguf", "clip")
tower.add_clip_has_vision_encoder(True)
tower.add_clip_projector_type("idefics3")
tower.add_vision_projection_dim(text["hidden_size"])
tower.add_vision_projector_scale_factor(config["scale_factor"])
tower.add_vision_image_size(vision["image_size"])
tower.add_vision_preproc_image_size(vision["image_size"])
tower.add_vision_patch_size(vision["patch_size"])
tower.add_vision_embedding_length(vision["hidden_size"])
tower.add_vision_feed_forward_length(4 * vision["hidden_size"])
tower.add_vision_block_count(12)
tower.add_vision_head_count(vision["num_attention_heads"])
tower.add_vision_attention_layernorm_eps(1e-6)
tower.add_vision_image_mean([0.5] * 3)
tower.add_vision_image_std([0.5] * 3)
tower.add_vision_use_gelu(True)

names = {decoder: gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, text["num_hidden_layers"])}
names[tower] = gguf.get_tensor_name_map(gguf.MODEL_ARCH.MMPROJ, 12)
for name, values in tensors():
    to = tower if "vision_model" in name or "connector" in name else decoder
    if to is decoder and name.endswith(("q_proj.weight", "k_proj.weight")):
        # llama.cpp rotates neighbouring elements, where transformers rotates halves.
        values = values.reshape(-1, 2, text["head_dim"] // 2, values.shape[1]).swapaxes(1, 2).reshape(values.shape)
    to.add_tensor(names[to].get_name(name.replace("text_model.", ""), (".weight", ".bias")), values)
for file in names:
    file.write_header_to_file()
    file.write_kv_data_to_file()
    file.write_tensors_to_file()
    file.close()
