"""Label images by the vote of several models, and train a vision-language model on those labels.

Each function runs the `quorum` command of the same name, and returns plain lists and dictionaries.
"""

from ._commands import compare, export, label, train
from ._process import QuorumError

__all__ = ["QuorumError", "compare", "export", "label", "train"]
