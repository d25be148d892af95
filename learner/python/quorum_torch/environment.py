"""Whether this Python can serve as a rank: package versions, and a kernel on its GPU."""

import sys
from importlib import metadata

from . import PROTOCOL, SetupError

# This package comes with Quorum's wheel, or on its own beside executables that Cargo has built.
if any(metadata.distributions(name="quorum-vlm")):
    DISTRIBUTION = "quorum-vlm"
    INSTALL = "install Quorum's wheel or git URL again with the extra [torch] or [gpu], as docs/clusters/gpus.md shows"
else:
    DISTRIBUTION = "quorum-torch"
    INSTALL = f"in Quorum's source directory, run: {sys.executable} -m pip install ./learner/python"


def check(protocol: int, device: str) -> str:
    """Returns the versions in use."""
    if protocol != PROTOCOL:
        raise SetupError(f"the installed {DISTRIBUTION} belongs to another version of Quorum; {INSTALL}")
    try:
        from packaging.requirements import Requirement

        listed = [Requirement(line) for line in metadata.requires(DISTRIBUTION) or []]
        needs = [need for need in listed if not need.marker or need.marker.evaluate({"extra": "torch"})]
        versions = {need.name: metadata.version(need.name) for need in needs}
    except ModuleNotFoundError as error:
        raise SetupError(f"the Python package {error.name} is not installed; {INSTALL}") from error
    for need in needs:
        if not need.specifier.contains(versions[need.name], prereleases=True):
            raise SetupError(f"{need.name} {versions[need.name]} is installed, but {need} is needed; {INSTALL}")
    if device != "cpu":
        _run_kernel(device)
    return ", ".join(f"{name} {versions[name]}" for name in ("torch", "transformers", "peft"))


def _run_kernel(device: str) -> None:
    import torch

    if torch.version.cuda is None:
        raise SetupError(f"torch {torch.__version__} is a build without CUDA; install a CUDA build of torch")
    count = torch.cuda.device_count() if torch.cuda.is_available() else 0
    if torch.device(device).index >= count:
        raise SetupError(
            f"torch sees {count} usable GPUs, so there is no {device}; check CUDA_VISIBLE_DEVICES, and that nvidia-smi "
            f"shows a driver for CUDA {torch.version.cuda}"
        )
    try:
        ones = torch.ones(8, 8, device=device)
        total = (ones @ ones).sum().item()
    except RuntimeError as error:
        reason = str(error).splitlines()[0]
        raise SetupError(f"a kernel failed on {device} ({reason}); free it, or install a torch built for it") from error
    if total != 512:
        raise SetupError(f"a matrix product on {device} gave {total} instead of 512; do not use this GPU")
