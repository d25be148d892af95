"""Lets vLLM's CUDA wheel start on a machine without a GPU. Import this before vLLM.

NVML reports an H100, and the compiled modules are mocks. What needs no kernel then works on the CPU: the parser, the
image processor, the model loader and the manager of adapters.
"""

import sys
from types import SimpleNamespace
from unittest.mock import MagicMock

import torch

MEMORY = 80 << 30
CAPABILITY = (9, 0)
COMPILED = ["_C_stable_libtorch", "_moe_C_stable_libtorch", "cumem_allocator"]
COMPILED += ["vllm_flash_attn._vllm_fa2_C", "vllm_flash_attn._vllm_fa3_C"]


def returning(value):
    return lambda *_args, **_kwargs: value


class Kernels:
    """Stands for `torch.ops._C`. Modules may name a kernel, but asking for one with `hasattr` finds none."""

    def __getattr__(self, name):
        caller = sys._getframe(1)
        if "hasattr" in caller.f_code.co_names and name in caller.f_code.co_consts:
            raise AttributeError(name)
        return returning(False) if "support" in name else MagicMock()


def replace_kernels():
    sys.modules.update({f"vllm.{name}": MagicMock() for name in COMPILED})
    torch.ops._C = Kernels()
    torch.Tensor.pin_memory = lambda tensor, *_: tensor


def replace_driver():
    from vllm.third_party import pynvml

    for name in ("Init", "Shutdown", "DeviceGetHandleByIndex", "DeviceGetHandleByUUID", "DeviceGetIndex"):
        setattr(pynvml, f"nvml{name}", returning(0))
    pynvml.nvmlDeviceGetCount = returning(1)
    pynvml.nvmlDeviceGetName = returning("NVIDIA H100 80GB HBM3")
    pynvml.nvmlDeviceGetCudaComputeCapability = returning(CAPABILITY)
    pynvml.nvmlDeviceGetMemoryInfo = returning(SimpleNamespace(total=MEMORY, free=MEMORY, used=0))


def replace_device():
    from vllm.distributed import parallel_state
    from vllm.lora import model_manager
    from vllm.model_executor.models import registry
    from vllm.platforms import current_platform

    assert current_platform.is_cuda()
    type(current_platform).is_cumem_allocator_available = returning(True)
    type(current_platform).is_pin_memory_available = returning(False)
    # Another process would lack these replacements.
    registry._run_in_subprocess = lambda function: function()
    model_manager.get_punica_wrapper = returning(MagicMock())

    alone = MagicMock(world_size=1, rank=0, rank_in_group=0, local_rank=0, is_first_rank=True, is_last_rank=True)
    for group in ("_WORLD", "_TP", "_PP", "_DP", "_DCP", "_PCP"):
        setattr(parallel_state, group, alone)
    torch.cuda.get_device_capability = returning(CAPABILITY)
    torch.cuda.current_device = returning(0)
    torch.cuda.Event = torch.cuda.Stream = MagicMock
    torch.cuda.synchronize = torch.accelerator.synchronize = torch.accelerator.empty_cache = returning(None)


replace_kernels()
replace_driver()
replace_device()
