"""Runs the Python of an export's model card."""

import contextlib
import io
import re


def run_example(export, file):
    """What the card's example for transformers prints about a file, and its variables."""
    code = re.search(r"```python\n(.*?)\n```", (export / "README.md").read_text(), re.DOTALL)[1]
    code = code.replace("THIS_DIRECTORY", str(export)).replace("IMAGE.png", str(file))
    variables = {}
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        exec(code, variables)  # noqa: S102
    return printed.getvalue().strip(), variables
