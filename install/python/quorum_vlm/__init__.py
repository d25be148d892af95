"""Train a vision-language model without labels, and label images by the vote of several models.

Each function runs the `quorum` command of the same name, and returns plain lists and dictionaries or a data frame.
"""

from importlib import metadata

from ._commands import answer, compare, export, label, review
from ._process import QuorumError
from ._training import eval, plan, probe, train

try:
    __version__ = metadata.version("quorum-vlm")
except metadata.PackageNotFoundError:
    # The package was imported from a checkout.
    __version__ = "0+unknown"

__all__ = [
    "QuorumError",
    "__version__",
    "answer",
    "compare",
    "eval",
    "export",
    "label",
    "plan",
    "probe",
    "review",
    "train",
]
